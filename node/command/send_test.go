package command_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
)

func switchToStandby(w *world) {
	w.EditSpec(func(s *fsm.ClusterSpec) { s.Standby = "east" })
	w.Write(&fsm.SwitchStandby{Cluster: "west", On: true, IfVersion: w.Topology().Cluster("west").Version})
}

func TestDestinationOfACommand(t *testing.T) {
	channel := startChannel(t)
	for _, c := range []struct {
		name, want string
		arrange    func(*world)
	}{
		{"offline", "west/w1 absent", func(*world) {}},
		{"a gateway is silent", "west/w1 unknown", func(w *world) { w.found.Complete = false }},
		{"pinned", "west/w3 absent", func(w *world) {
			w.ChangeDevice(fsm.DeviceChange{Key: "valve", Pin: new(fsm.NodeName("w3"))})
		}},
		{"reassigned since the API looked", "east/e1 absent", func(w *world) { w.Assign("valve", "east") }},
		{"on standby", "east/e1 absent", switchToStandby},
		{"on standby, still connected at home", "west/w1 connected", func(w *world) {
			switchToStandby(w)
			w.connect("valve", "west/w1")
		}},
		{"connected elsewhere", "east/e1 connected", func(w *world) { w.connect("valve", "east/e1") }},
		{"connected elsewhere, a gateway is silent", "west/w2 connected", func(w *world) {
			w.connect("valve", "west/w2")
			w.found.Complete = false
		}},
		{"connected to a cluster that is gone", "west/w1 unknown", func(w *world) {
			w.found.At = []fleet.Location{{Cluster: 99, Node: 99, ClientID: "valve"}}
		}},
		{"reconnected before the old session ended", "west/w2 connected", func(w *world) {
			w.connect("valve", "west/w1")
			w.connect("valve", "west/w2")
		}},
		{"a shared key, one device at home", "west/w1 connected", func(w *world) {
			w.connect("valve", "west/w1")
			w.connect("twin", "west/w2")
		}},
		{"a shared key, no device at home", "west/w2 connected", func(w *world) {
			w.connect("valve", "west/w3")
			w.connect("twin", "west/w2")
		}},
		{"moved, the session has not followed", "west/w1 absent", func(w *world) {
			w.carrySession("west/w1", false)
			w.Assign("valve", "east")
		}},
		{"moved, a gateway is silent", "west/w1 unknown", func(w *world) {
			w.carrySession("west/w1", false)
			w.Assign("valve", "east")
			w.found.Complete = false
		}},
		{"moved, the session was clean", "east/e1 absent", func(w *world) {
			w.carrySession("west/w1", true)
			w.Assign("valve", "east")
		}},
		{"connected before the session has followed", "west/w1 unknown", func(w *world) {
			w.carrySession("west/w1", false)
			w.connect("valve", "east/e1")
		}},
		{"connected, the session has followed", "east/e1 connected", func(w *world) {
			w.carrySession("east/e1", false)
			w.connect("valve", "east/e1")
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, channel)
			c.arrange(w)
			place, presence, _ := strings.Cut(c.want, " ")
			plan, sent := w.service.PlanCommand(w.target("valve"), api.Command{ID: "1"}), w.send("valve", "1")
			w.wantCommands("valve", c.want)
			for _, r := range []client.CommandResult{plan, sent} {
				if r.Cluster+"/"+r.Node != place || (r.Outcome == client.OutcomeOffline) != (presence == "absent") {
					t.Errorf("result %+v, want %s", r, c.want)
				}
			}
		})
	}
}

func TestCommandSaysThatItGuessed(t *testing.T) {
	w := newWorld(t, startChannel(t))
	w.found.Complete = false
	if r := w.send("valve", "1"); r.Outcome != client.OutcomeAccepted || !strings.Contains(r.Detail, "a gateway did not answer") {
		t.Errorf("a guess: %+v", r)
	}
	w.connect("valve", "east/e1")
	if r := w.send("valve", "2"); r.Outcome != client.OutcomeAccepted || strings.Contains(r.Detail, "gateway") {
		t.Errorf("a device that was found: %+v", r)
	}
}

// isFenceBusy sends the order with which another gateway confirms a switch of the valve's session.
func (w *world) isFenceBusy() bool {
	ctx, cancel := context.WithCancel(w.t.Context())
	cancel() // the fence then answers without waiting
	order, _ := cbor.Marshal(map[int]any{2: []map[int]string{{1: "valve"}}})
	body, err := w.fence.Answer(ctx, order)
	var reply map[int][]int
	if err != nil || cbor.Unmarshal(body, &reply) != nil {
		w.t.Errorf("the fence answered %x, %v", body, err)
	}
	return len(reply[1]) > 0
}

func TestCommandInFlightDelaysASwitch(t *testing.T) {
	w := newWorld(t, startChannel(t))
	w.carrySession("west/w1", false)
	var during atomic.Bool
	w.channel.onCommand = func() { during.Store(w.isFenceBusy()) }
	w.send("valve", "1")
	if after := w.isFenceBusy(); !during.Load() || after {
		t.Errorf("the fence is busy before the broker's answer: %v, and after it: %v", during.Load(), after)
	}
}

func TestCommandSeesASwitchDuringItsSearch(t *testing.T) {
	w := newWorld(t, startChannel(t))
	w.carrySession("west/w1", false)
	w.locate = func([]fsm.DeviceKey) []fleet.Whereabouts {
		w.carrySession("east/e1", false)
		return []fleet.Whereabouts{w.found}
	}
	w.send("valve", "1")
	w.wantCommands("valve", "east/e1 absent")
}

func TestOnlyARealDeviceAddsTopicLevels(t *testing.T) {
	w := newWorld(t, startChannel(t))
	if r := w.send("valve/firmware", "1"); r.Outcome != client.OutcomeRejected {
		t.Errorf("an invented key: %+v", r)
	}
	w.connect("valve/firmware", "west/w2")
	w.send("valve/firmware", "1")
	w.wantCommands("valve/firmware", "west/w2 connected")
}

func TestEachDeviceGetsAnIDOnce(t *testing.T) {
	w := newWorld(t, startChannel(t))
	w.Assign("pump", "east")
	for _, repeated := range []bool{false, true} {
		for _, key := range []fsm.DeviceKey{"valve", "pump"} {
			if r := w.send(key, "1"); r.Repeated != repeated || r.ID != "1" {
				t.Errorf("%s: %+v, want repeated %v", key, r, repeated)
			}
		}
	}
	w.wantCommands("valve", "west/w1 absent")
	w.wantCommands("pump", "east/e1 absent")
}

func TestClosedServiceSendsNothing(t *testing.T) {
	w := newWorld(t, startChannel(t))
	w.service.Close()
	if r := w.send("valve", "1"); r.Outcome != client.OutcomeRejected {
		t.Errorf("%+v", r)
	}
	w.wantCommands("valve", "")
}

func TestCommandWaitsOnlyForAnUpgrade(t *testing.T) {
	channel := startChannel(t)
	for _, c := range []struct {
		upgrading bool
		silence   time.Duration // of the gateway that has the device
		want      string
	}{
		{true, 3 * time.Second, "west/w2 connected"},
		{true, time.Minute, "west/w1 unknown"},
		{false, time.Second, "west/w1 unknown"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, back := newWorld(t, channel), time.Now().Add(c.silence)
			w.connect("valve", "west/w2")
			w.upgrading = c.upgrading
			w.locate = func([]fsm.DeviceKey) []fleet.Whereabouts {
				if time.Now().Before(back) {
					return []fleet.Whereabouts{{}}
				}
				return []fleet.Whereabouts{w.found}
			}
			w.send("valve", "1")
			w.wantCommands("valve", c.want)
		})
	}
}

func TestSharedSearchesKeepDevicesApart(t *testing.T) {
	const devices = 3 * fleet.MaxLocateKeys
	channel, places := startChannel(t), []string{"west/w1", "west/w2", "west/w3", "east/e1"}
	synctest.Test(t, func(t *testing.T) {
		w, sessions := newWorld(t, channel), map[fsm.DeviceKey]string{}
		for i := range devices {
			sessions[fsm.DeviceKey(fmt.Sprint(i))] = places[i%len(places)]
		}
		var searches atomic.Int32
		w.locate = func(keys []fsm.DeviceKey) (found []fleet.Whereabouts) {
			if searches.Add(1) > 20 || len(keys) > fleet.MaxLocateKeys {
				t.Errorf("search %d has %d keys", searches.Load(), len(keys))
			}
			time.Sleep(time.Millisecond)
			for _, key := range keys {
				at := w.findPlace(sessions[key])
				found = append(found, fleet.Whereabouts{At: []fleet.Location{{Cluster: at.Cluster, Node: at.Node}}})
			}
			return found
		}
		var plans sync.WaitGroup
		for key, want := range sessions {
			plans.Go(func() {
				if r := w.service.PlanCommand(w.target(key), api.Command{}); r.Cluster+"/"+r.Node != want {
					t.Errorf("%s: %+v, want %s", key, r, want)
				}
			})
		}
		plans.Wait()
	})
}
