package locate

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/ledger"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// settleTime is enough for each gateway to renew its filter, and for a silent one to be noticed.
const settleTime = 4 * time.Second

// replaceRouter routes with other options from now on.
func (w *world) replaceRouter(edit func(*Options)) {
	own := w.gateways[0]
	o := Options{Tables: own.Tables.Tables, Strays: own.strays, Network: w, LocateAt: w.locateAt, Explain: w.explain}
	edit(&o)
	w.router.Close()
	w.router = NewRouter(o)
	w.Cleanup(w.router.Close)
	if _, done, _ := w.router.Route(w.Context(), "devices/a/cmd", false, w.lists); done != nil {
		done()
	}
	time.Sleep(settleTime)
}

// carrySession turns carrying on, and records that the session of "a" is at west/w1.
func (w *world) carrySession(clean bool) *ledger.Fence {
	w.writeAll(func(g *gateway) {
		g.EditSpec(func(s *fsm.ClusterSpec) { s.CarrySessions = true })
		at := fsm.Place{Cluster: g.Topology().Cluster("west").ID, Node: g.FindNode("west", "w1").ID}
		g.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{
			{Owner: fsm.SessionOwner{Key: "a", ClientID: "a"}, At: at, Connect: true, Clean: clean},
		}})
	})
	fence := ledger.NewFence(w.gateways[0].Tables.Tables)
	w.replaceRouter(func(o *Options) { o.Fence = fence })
	return fence
}

// orderFence sends an order about "a", as another gateway does: the switch of its session, or with an ID the hold
// of its retained messages. It reports whether a publish was still in flight.
func (w *world) orderFence(fence *ledger.Fence, hold uint64) (busy bool) {
	w.Helper()
	order, _ := cbor.Marshal(map[int]any{2: []map[int]any{{1: "a", 2: hold}}})
	body, err := fence.Answer(w.Context(), order)
	var reply map[int][]int
	if err != nil || cbor.Unmarshal(body, &reply) != nil {
		w.Fatalf("the fence answered %x, %v", body, err)
	}
	return len(reply[1]) > 0
}

func TestMessagesWaitAtACarriedSession(t *testing.T) {
	play(t, func(w *world) {
		w.carrySession(false)
		w.writeAll(moveToEast)
		w.expect("devices/a/cmd", "west/w1")
		s := w.connect(1, "a", "a", "east/e1") // the session has not followed yet
		w.expect("devices/a/cmd", "west/w1")
		s.NodeClosed(0)
		w.gateways[2].cut.Store(true)
		time.Sleep(settleTime)
		w.expect("devices/a/cmd", "west/w1")
	})
}

func TestOnlyRetainedMessagesFollowACleanSession(t *testing.T) {
	play(t, func(w *world) {
		w.carrySession(true)
		w.writeAll(moveToEast)
		w.expect("devices/a/cmd", "east/e1")
		legs, _, err := w.router.Route(w.Context(), "devices/a/cmd", true, w.lists)
		if len(legs) != 1 || w.gateways[0].Topology().LegName(legs[0]) != "west/w1" {
			w.Errorf("a retained message goes to %v (%v)", legs, err)
		}
	})
}

func TestMessageInFlightDelaysASwitch(t *testing.T) {
	play(t, func(w *world) {
		fence := w.carrySession(false)
		_, done, err := w.router.Route(w.Context(), "devices/a/cmd", false, w.lists)
		if err != nil || !w.orderFence(fence, 0) {
			w.Fatalf("the switch did not wait for the message (%v)", err)
		}
		done()
		w.lists = []fsm.ClusterName{"east"}
		w.expect("devices/a/cmd", fsm.ErrUnlistedCluster)
		if w.orderFence(fence, 0) {
			w.Error("a finished or refused message delays the switch")
		}
	})
}

func TestOnlyRetainedMessagesWaitForACopy(t *testing.T) {
	play(t, func(w *world) {
		w.orderFence(w.carrySession(false), 7)
		w.expect("devices/a/cmd", "west/w1")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		if legs, _, err := w.router.Route(ctx, "devices/a/cmd", true, w.lists); !errors.Is(err, fsm.ErrPlaceUncertain) {
			w.Errorf("a retained message goes to %v (%v)", legs, err)
		}
	})
}

func TestFailedSearchIsNoProofOfAbsence(t *testing.T) {
	play(t, func(w *world) {
		w.connect(1, "a", "a", "west/w2")
		w.gateways[1].cut.Store(true) // its filter is still fresh
		w.expect("devices/a/cmd", fsm.ErrPlaceUncertain)
		w.connect(2, "a", "a", "west/w1") // no filter lists a session at home
		w.expect("devices/a/cmd", "west/w1")
	})
}

func TestSessionInAClusterThatIsNotKnownYet(t *testing.T) {
	play(t, func(w *world) {
		add := func(g *gateway) { g.AddCluster("north", 1, tables.Up("n1", "h:5")) }
		add(w.gateways[1])
		w.connect(1, "a", "a", "north/n1")
		w.expect("devices/a/cmd", fsm.ErrPlaceUncertain)
		add(w.gateways[0])
		w.expect("devices/a/cmd", "north/n1")
	})
}

func TestSharedKeyReachesEachBrokerOnce(t *testing.T) {
	play(t, func(w *world) {
		w.connect(1, "a", "", "west/w2") // the broker names these two, so neither replaces the other
		w.connect(2, "a", "", "west/w3")
		w.connect(1, "a", "twin", "west/w3")
		w.expect("devices/a/cmd", "west/w3 west/w2")
	})
}

func TestMessagesFollowAPin(t *testing.T) {
	play(t, func(w *world) {
		w.writeAll(func(g *gateway) { g.ChangeDevice(fsm.DeviceChange{Key: "a", Pin: new(fsm.NodeName("w3"))}) })
		w.expect("devices/a/cmd", "west/w3")
	})
}

func TestBlockedDeviceWithoutANodeIsUnknown(t *testing.T) {
	play(t, func(w *world) {
		w.writeAll(func(g *gateway) {
			g.ChangeDevice(fsm.DeviceChange{Key: "b", Cluster: new(fsm.ClusterName("west")), Blocked: new(true)})
		})
		w.expect("devices/b/cmd", fsm.ErrUnknownDevice)
	})
}

func TestOtherTopicsFollowAStandby(t *testing.T) {
	play(t, func(w *world) {
		w.writeAll(func(g *gateway) {
			g.Write(&fsm.PutSettings{OtherTopics: &fsm.OtherTopics{Kind: fsm.OtherTopicsCluster, Cluster: "west"}})
			g.EditSpec(func(s *fsm.ClusterSpec) { s.Standby = "east" })
			g.Write(&fsm.SwitchStandby{Cluster: "west", On: true, IfVersion: g.Topology().Cluster("west").Version})
		})
		w.expect("news", "east/e1")
	})
}

func TestStraysOfALostGatewayAreGivenUp(t *testing.T) {
	play(t, func(w *world) {
		w.connect(2, "a", "a", "west/w2")
		w.gateways[2].cut.Store(true)
		w.gateways[2].lost.Store(true)
		for range 10 { // without messages the router would forget all filters
			w.expect("devices/a/cmd", fsm.ErrPlaceUncertain)
			time.Sleep(settleTime)
		}
		time.Sleep(5 * settleTime)
		w.expect("devices/a/cmd", "west/w1")
	})
}

func TestAbandonedSearchIsIncomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		batcher := NewBatcher(func(_ context.Context, keys []fsm.DeviceKey, _ []fsm.GatewayID) []fleet.Whereabouts {
			time.Sleep(time.Minute)
			return make([]fleet.Whereabouts, len(keys))
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var callers sync.WaitGroup
		for range 10 { // more than may search at a time
			callers.Go(func() {
				if _, complete := batcher.LocateAt(ctx, "a", []fsm.GatewayID{"id-001"}); complete {
					t.Error("no gateway answered, but the search is complete")
				}
			})
			synctest.Wait()
		}
		callers.Wait()
		time.Sleep(time.Hour) // lets the searches end
	})
}

func TestStrayIsKnownBeforeTheNextPoll(t *testing.T) {
	for _, phase := range []time.Duration{100 * time.Millisecond, 300 * time.Millisecond} {
		play(t, func(w *world) {
			time.Sleep(settleTime + phase)
			w.connect(1, "a", "a", "west/w2")
			w.expect("devices/a/cmd", "west/w2")
		})
	}
}

// The topic can also be read as one of the device "b/cmd", which the policy would accept.
func TestShortestKeyDecidesAmongUnrecordedDevices(t *testing.T) {
	play(t, func(w *world) {
		w.writeAll(func(g *gateway) {
			g.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
			g.EditSpec(func(s *fsm.ClusterSpec) { s.NotSticky = true })
			g.ChangeDevice(fsm.DeviceChange{Key: "b", Blocked: new(true)})
		})
		w.expect("devices/c/cmd/open", "west")
		w.expect("devices/b/cmd/open", fsm.ErrUnknownDevice)
	})
}

func TestSilentGatewayMayHaveASecondClientOfAKey(t *testing.T) {
	for _, tc := range []struct {
		name, identity    string
		silent, answering string // where the two gateways have a client of the key
		want              any
	}{
		{"a stray is hidden", "{username}", "west/w2", "west/w1", fsm.ErrPlaceUncertain},
		{"the one at home is hidden", "{username}", "west/w1", "west/w2", fsm.ErrPlaceUncertain},
		{"both are at home", "{username}", "west/w1", "west/w1", "west/w1"},
		{"a key has one client, which has reconnected", "{client_id}", "west/w2", "west/w1", "west/w1"},
	} {
		for _, silence := range []time.Duration{0, settleTime} { // before and after the router notices
			t.Run(tc.name, func(t *testing.T) {
				play(t, func(w *world) {
					w.writeAll(func(g *gateway) { g.Write(&fsm.PutSettings{Identity: &tc.identity, Force: true}) })
					w.connect(2, "a", "first", tc.silent)
					w.connect(1, "a", "second", tc.answering)
					time.Sleep(settleTime)
					w.gateways[2].cut.Store(true)
					time.Sleep(silence)
					w.expect("devices/a/cmd", tc.want)
				})
			})
		}
	}
}
