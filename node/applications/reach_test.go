package applications

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// reachRig is a gateway with the clusters west and east. A move has taken the device "moved" from west to east, and
// "native" has always been there.
type reachRig struct {
	rig
	mu           sync.Mutex
	devices      []ConnectedDevice
	applications []client.Application
	scans        int
}

func newReachRig(t *testing.T) *reachRig {
	r := &reachRig{}
	r.Tables, r.alive = tables.WithBudget(t, 0, 0, 1), true
	r.overview = Overview{Tables: r.Tables.Tables, Peer: &r.rig, Devices: r, ListLocal: func() []client.Application {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.applications
	}}
	r.AddCluster("east", 1, tables.Up("e1", "h:4"))
	r.Assign("moved", "west")
	r.Assign("native", "east")
	spec := fsm.MoveSpec{From: "west", To: "east", Rate: 1, Close: fsm.CloseNextConnect, Arrive: fsm.DefaultMoveArrive}
	r.Write(&fsm.StartMove{Spec: spec, Total: 1, Millis: 1})
	r.Write(&fsm.MoveDevices{Move: r.Moves()[0].ID, To: "moved", Keys: []fsm.DeviceKey{"moved"}, Live: []byte{1}, Millis: 2})
	return r
}

func (r *reachRig) CountByPlace() map[fsm.Place]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := map[fsm.Place]int{}
	for _, d := range r.devices {
		counts[d.Place]++
	}
	return counts
}

func (r *reachRig) ScanConnected(yield func(ConnectedDevice) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scans++
	for _, d := range r.devices {
		if !yield(d) {
			return
		}
	}
}

func (r *reachRig) connectAt(key fsm.DeviceKey, cluster fsm.ClusterName) ConnectedDevice {
	c := r.Topology().Cluster(cluster)
	return ConnectedDevice{Key: key, Place: fsm.Place{Cluster: c.ID, Node: c.Nodes[0].ID}}
}

// show connects devices and applications, and returns the text of an alarm some time later. An application is written
// as "client ID, clusters, filter".
func (r *reachRig) show(alarm string, devices []ConnectedDevice, applications ...string) string {
	r.mu.Lock()
	r.devices, r.applications = devices, nil
	for _, line := range applications {
		words := strings.Fields(line)
		r.applications = append(r.applications,
			client.Application{ClientID: words[0], Clusters: strings.Split(words[1], ","), Filters: words[2:]})
	}
	r.mu.Unlock()
	time.Sleep(3 * settleChecks * checkPause)
	synctest.Wait()
	text, _ := r.alarms.LoadOrStore(alarm, "")
	return text.(string)
}

func TestReachAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReachRig(t)
		go r.overview.WatchReach(t.Context())
		moved, native := []ConnectedDevice{r.connectAt("moved", "east")}, []ConnectedDevice{r.connectAt("native", "east")}
		if r.show(peer.AlarmApplicationReach, moved, "billing * devices/+/up"); r.scans > 0 {
			t.Error("the sessions were scanned although the application lists all clusters")
		}
		atStandby := []ConnectedDevice{{"other", moved[0].Place, r.Topology().Cluster("west").ID}}
		const billing = "billing west devices/+/up"
		const want = `application "billing" does not list cluster east, where 1 device is connected that came from west`
		for _, c := range []struct {
			what         string
			devices      []ConnectedDevice
			applications []string
			want         string
		}{
			{"moved away", moved, []string{billing}, want},
			{"another tenant", native, []string{billing}, ""},
			{"at the standby", atStandby, []string{billing}, want},
			{"not reconnected yet", []ConnectedDevice{r.connectAt("moved", "west")}, []string{billing}, ""},
			{"another consumer", moved, []string{billing, "archive * devices/+/up"}, want},
			{"an instance for each cluster", moved, []string{billing, "twin east devices/+/up"}, ""},
			{"an instance with other filters", moved, []string{billing, "twin east devices/+/log"}, want},
			{"a member of its group", moved, []string{"billing west $share/g/#", "twin * $share/g/#"}, ""},
			{"another group", moved, []string{"billing west $share/g/#", "twin * $share/h/#"}, want},
			{"no filter for a fleet", moved, []string{"billing west devices/one/# replies/billing"}, ""},
			{"it never heard them", moved, []string{"billing north devices/+/up"}, ""},
		} {
			if got := r.show(peer.AlarmApplicationReach, c.devices, c.applications...); got != c.want {
				t.Errorf("%s: %q, want %q", c.what, got, c.want)
			}
		}

		r.Write(&fsm.PutApplication{Application: fsm.Application{
			ID: fsm.ApplicationID{Listener: "apps", ClientID: "billing"}, Clusters: []fsm.ClusterName{"west"},
			Filters: []fsm.ApplicationFilter{{Filter: "#"}},
		}})
		if got := r.show(peer.AlarmApplicationReach, moved); got != want {
			t.Errorf("absent application: %q", got)
		}
		r.silent.Store(true)
		if got := r.show(peer.AlarmApplicationReach, moved); got != want {
			t.Errorf("silent gateway: %q", got)
		}
		r.silent.Store(false)
		r.Assign("moved", "east")
		if got := r.show(peer.AlarmApplicationReach, moved); got != "" {
			t.Errorf("after an operator has assigned the device: %q", got)
		}
	})
}

func TestReachAlarmAfterARule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReachRig(t)
		go r.overview.WatchReach(t.Context())
		r.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		r.EditSpec(func(s *fsm.ClusterSpec) { s.CarrySessions = true })
		r.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyWeighted}})
		r.Bind("led", "west", "w1")
		r.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "r", Action: fsm.RuleCluster, Cluster: "east"}})
		tenant := (&fsm.TenantFacts{Rule: "r"}).Tenant(r.Topology().Settings.Secret)
		for key, alarms := range map[fsm.DeviceKey]bool{"led": true, "new": false} {
			d := r.connectAt(key, "east")
			r.Write(&fsm.Bind{
				Bindings: []fsm.Binding{{Key: key, Cluster: d.Place.Cluster, Node: d.Place.Node}}, ByRule: true, Tenants: tenant[:],
			})
			arrival := fsm.SessionChange{Owner: fsm.SessionOwner{Key: key}, At: d.Place, Connect: true}
			r.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{arrival}})
			if got := r.show(peer.AlarmApplicationReach, []ConnectedDevice{d}, "billing west #"); (got != "") != alarms {
				t.Errorf("%s: %q", key, got)
			}
		}
	})
}

func TestRemovedNodeAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReachRig(t)
		go r.overview.WatchRemovedNodes(t.Context())
		devices := []ConnectedDevice{r.connectAt("native", "east"), r.connectAt("left", "west")}
		expect := func(devices []ConnectedDevice, want string) {
			t.Helper()
			if got := r.show(peer.AlarmRemovedNode, devices); got != want {
				t.Errorf("%q, want %q", got, want)
			}
		}
		const rest = " connected to brokers that the tables no longer have, such as "
		expect(devices, "")
		r.Write(&fsm.UpdateNodes{Cluster: "west", Remove: []fsm.NodeName{"w1"}})
		expect(devices, "1 device is"+rest+`"left" at a removed node of cluster west`)
		expect(append(devices[:0:0], ConnectedDevice{Key: "a", Place: fsm.Place{Cluster: 99}}, devices[1]),
			"2 devices are"+rest+`"a" at a removed cluster`)
		expect(devices[:1], "")
	})
}

func TestDesertedNeedsEveryAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		complete, questions := false, 0
		o := &Overview{ListOccupied: func(context.Context) ([]fsm.Place, bool) {
			questions++
			return []fsm.Place{{Cluster: 1, Node: 2}}, complete
		}}
		if o.IsDeserted(t.Context(), fsm.Leg{Cluster: 5}) {
			t.Error("deserted although a gateway is silent")
		}
		complete = true
		time.Sleep(checkPause)
		for leg, want := range map[fsm.Leg]bool{{Cluster: 1}: false, {Cluster: 1, Node: 2}: false, {Cluster: 1, Node: 3}: true} {
			if o.IsDeserted(t.Context(), leg) != want {
				t.Errorf("%v: want %t", leg, want)
			}
		}
		if questions != 2 {
			t.Errorf("%d questions", questions)
		}
	})
}
