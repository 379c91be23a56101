package proxy

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestNewBrokerHoldsDevicesForItsSubscribers(t *testing.T) {
	share := func(w *tables.Tables, _ fsm.Leg) { w.Write(&fsm.PutSharedTopic{Filter: "groups/#"}) }
	join := func(w *tables.Tables, leg fsm.Leg) {
		share(w, leg)
		w.Write(&fsm.NoteSharedTopic{ID: 1, Members: []fsm.ShareMember{{Leg: leg}}})
	}
	subscribe := func(left int64, done bool) func(*tables.Tables, fsm.Leg) {
		return func(w *tables.Tables, leg fsm.Leg) {
			w.Write(&fsm.PutApplication{Application: fsm.Application{
				ID: fsm.ApplicationID{Listener: "apps", ClientID: "billing"}, Clusters: []fsm.ClusterName{"west"}, Left: left,
				ExpirySeconds: 60, Filters: []fsm.ApplicationFilter{{Filter: "#"}}, Legs: []fsm.ApplicationLeg{{Leg: leg, Subscribed: done}},
			}})
		}
	}
	for name, tc := range map[string]struct {
		prepare            func(*tables.Tables, fsm.Leg)
		listener, replayed bool
		want               time.Duration
	}{
		"a shared topic":                   {prepare: share, want: maxSubscriberWait},
		"it has joined":                    {prepare: join},
		"applications could hear it twice": {prepare: join, listener: true, want: maxSubscriberWait},
		"the gateway starts":               {prepare: share, replayed: true},
		"an application":                   {prepare: subscribe(0, false), want: maxSubscriberWait},
		"it is away":                       {prepare: subscribe(1, false)},
		"it has subscribed":                {prepare: subscribe(0, true)},
		"clean sessions":                   {prepare: subscribe(0, true), listener: true, want: cleanSubscriberWait},
	} {
		w := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.AddCluster("west", 1, tables.Up("w1", "127.0.0.1:1"))
		b, now := &newBrokers{servesApplications: tc.listener}, time.Now()
		b.followTopology(now, w.Topology(), true)
		w.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{tables.Up("w2", "127.0.0.1:2")}})
		b.followTopology(now, w.Topology(), !tc.replayed)
		legs := w.Topology().Cluster("west").Legs()
		tc.prepare(w, legs[1])
		b.followTopology(now, w.Topology(), true)
		if b.holdsDevices(now, legs[0]) {
			t.Errorf("%s: the old broker holds devices", name)
		}
		if end := now.Add(tc.want); b.holdsDevices(end, legs[1]) || b.holdsDevices(end.Add(-1), legs[1]) != (tc.want > 0) {
			t.Errorf("%s: the wait is not %s", name, tc.want)
		}
	}
}

func TestHeldDeviceReachesNoBroker(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectTimeout = time.Minute
	w, b := oneCluster(t, cfg)
	leg := w.gw.views.complete().Topology.Cluster("west").Legs()[0]
	w.gw.newBrokers.until.Store(&map[fsm.Leg]time.Time{leg: time.Now().Add(time.Hour)})
	c := w.dial()
	if _, err := c.Write(packet3("a")); err != nil {
		t.Fatal(err)
	}
	if time.Sleep(4 * newBrokerPoll); len(b.seen()) > 0 {
		t.Fatal("the broker has the CONNECT")
	}
	w.gw.newBrokers.until.Store(nil)
	expect(t, c, accept3)
}
