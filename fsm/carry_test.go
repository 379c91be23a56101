package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// carrying is moving with independent brokers, of which the named clusters carry sessions.
func carrying(tb testing.TB, devices int, clusters ...ClusterName) *world {
	w := moving(tb, devices)
	w.must(&RaiseFeatures{Level: FeaturesFourth})
	w.separateBrokers(clusters...)
	return w
}

func (w *world) separateBrokers(carrying ...ClusterName) {
	for _, c := range w.Topology().Clusters {
		w.editSpec(c.Name, func(s *ClusterSpec) { s.CarrySessions = slices.Contains(carrying, c.Name) })
		for _, n := range c.Nodes {
			w.must(&UpdateNodes{Cluster: c.Name, Upsert: []NodeChange{{n.Name, string(n.Name) + ":1883", NodeUp}}})
		}
	}
}

func (w *world) editSpec(name ClusterName, edit func(*ClusterSpec)) {
	spec := w.Topology().Cluster(name).Spec
	edit(&spec)
	w.must(&PutCluster{Name: name, Spec: spec})
}

func (w *world) place(node NodeName) Place {
	cluster := map[byte]ClusterName{'w': "west", 'e': "east"}[node[0]]
	return Place{w.cluster(cluster), w.node(cluster, node).ID}
}

func note(changes ...SessionChange) *NoteSessions { return &NoteSessions{changes} }

// connect is the CONNECT of a device. With filters, it begins a new session.
func (w *world) connect(key DeviceKey, node NodeName, filters ...string) *NoteSessions {
	c := SessionChange{Owner: SessionOwner{Key: key}, At: w.place(node), Connect: true, Reset: len(filters) > 0}
	for _, filter := range filters {
		c.Subscribe = append(c.Subscribe, Subscription{Filter: filter, Options: 1})
	}
	return note(c)
}

func (w *world) finish(key DeviceKey, left NodeName, outcome CarryOutcome) {
	w.must(note(SessionChange{Owner: SessionOwner{Key: key}, Left: w.place(left), Outcome: outcome}))
}

// wantSources checks what a device that connects at a node has to fetch.
func (w *world) wantSources(key DeviceKey, at NodeName, nodes ...NodeName) {
	w.tb.Helper()
	var want []Place
	for _, n := range nodes {
		want = append(want, w.place(n))
	}
	if got := w.SessionSources(key, Tenant{}, w.place(at)); !slices.Equal(got, want) {
		w.tb.Fatalf("%s at %s fetches from %v, want %v", key, at, got, want)
	}
}

func (w *world) wantCarried(want string) {
	w.tb.Helper()
	sound(w.tb, w.Tables)
	for _, tables := range []*Tables{w.Tables, w.reborn().Tables} {
		var got []string
		for _, c := range tables.CountCarried(1) {
			got = append(got, fmt.Sprint(c.Devices, " ", c.Session))
		}
		if got := strings.Join(got, ", "); got != want {
			w.tb.Fatalf("the move counts %q, want %q", got, want)
		}
	}
}

func TestGoldenSessions(t *testing.T) {
	c := note(SessionChange{
		Owner: SessionOwner{"pump-7", Tenant{1, 2}, "c7"}, At: Place{2, 4}, Connect: true, Clean: true, Reset: true,
		Incomplete: true, Unsubscribe: []string{"all"}, Subscribe: []Subscription{{"to/pump-7", 5, 9}},
		Left: Place{1, 1}, Outcome: CarryDone, Retained: RetainedCopied,
	})
	goldenEntry(t, "entry-v1-35-NoteSessions.hex", c)
	for _, c := range []Command{c, &RemoveCluster{Force: true}, &PutCluster{Spec: ClusterSpec{CarrySessions: true}}} {
		if FeaturesOf(c) != FeaturesFourth {
			t.Errorf("%T is of level %d: older gateways would misread it", c, FeaturesOf(c))
		}
	}
	w := carrying(t, 2, "west", "east")
	w.must(w.connect("d0", "w1", "to/d0"), w.batch("d0", "d1"), w.connect("d0", "e1"))
	list, complete := goldenSnapshot(t, "snapshot-v3-sessions", w).Subscriptions(SessionOwner{Key: "d0"})
	if !complete || !slices.Equal(list, []Subscription{{"to/d0", 1, 0}}) {
		t.Fatalf("the golden tables hold %v, complete %v", list, complete)
	}
}

func TestSessionsFollowMoveAndRevert(t *testing.T) {
	w := carrying(t, 4, "west", "east")
	w.must(w.batch("d0+", "d1+", "d2+", "d3"))
	w.wantCarried("4 not_connected")
	e1 := w.place("e1")
	w.bind("d0", e1.Cluster, e1.Node) // bindings and switches come in either order
	w.wantSources("d0", "e1", "w1")
	w.must(w.connect("d0", "e1"), w.connect("d1", "e1"), w.connect("d2", "e1"))
	w.bind("d1", e1.Cluster, e1.Node)
	w.wantCarried("1 not_connected, 3 in_progress")
	w.finish("d0", "w1", CarryDone)
	w.finish("d1", "w1", CarryDone)
	w.finish("d1", "w1", CarryInterrupted)
	w.finish("d2", "w1", CarryRefused)
	w.wantCarried("1 not_connected, 1 refused, 2 carried")
	w.wantSources("d0", "e1")
	w.wantSources("d2", "e2", "w1", "e1")
	for key, want := range map[DeviceKey]Place{"d2": e1, "d3": w.place("w1")} {
		if at, ok := w.SessionPlace(key, false); !ok || at != want {
			t.Errorf("messages for %s go to %v (%v), want %v", key, at, ok, want)
		}
	}

	w.must(&ChangeMove{Move: 1, Action: MoveRevert})
	w.must(w.batch("d0", "d1", "d2", "d3"))
	w.wantCarried("3 not_connected, 1 not_needed")
	w.wantSources("d3", "w1")
	w.wantSources("d2", "w1", "e1")
	w.must(w.connect("d2", "w1"))
	w.finish("d2", "e1", CarryDone)
	w.finish("d2", "w1", CarryInterrupted) // late, and no former place any more
	w.wantCarried("2 not_connected, 1 carried, 1 not_needed")
}

func TestSessionStaysUntilItsDeviceConnects(t *testing.T) {
	for name, change := range map[string]func(*world){
		"assignment":      func(w *world) { w.must(assign("d0", "east")) },
		"two assignments": func(w *world) { w.must(assign("d0", "east"), assign("d0", "west")) },
		"pin": func(w *world) {
			w.must(&PutDevices{Changes: []DeviceChange{{Key: "d0", Pin: ptr(NodeName("w2"))}}})
		},
		"fallback": func(*world) {},
		"drain": func(w *world) {
			w.must(&SetNode{Cluster: "west", Node: "w1", Draining: true})
			w.bind("d0", w.cluster("west"), w.place("w2").Node)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := carrying(t, 1, "west")
			change(w)
			w.wantSources("d0", "w1")
			w.wantSources("d0", "w2", "w1")
			w.editSpec("west", func(s *ClusterSpec) { s.Sharing = SharingCluster })
			w.wantSources("d0", "w2")
			w.wantSources("d0", "e1", "w1")
			w.must(&UpdateNodes{Cluster: "east", Upsert: []NodeChange{{"e1", "w3:1883", NodeUp}}})
			w.wantSources("d0", "e1")
		})
	}
}

func TestSessionReturnsFromStandby(t *testing.T) {
	w := carrying(t, 1, "west")
	w.editSpec("west", func(s *ClusterSpec) { s.Standby = "east" })
	w.must(w.connect("d0", "e1", "to/d0"))
	w.wantSources("d0", "w1", "e1")
	w.unchanged(w.connect("b", "e1", "to/b")) // the standby's own device
}

func TestNothingIsStoredWithoutTheSetting(t *testing.T) {
	w := carrying(t, 1)
	w.unchanged(w.connect("d0", "w1", "to/d0"))
	w.must(w.batch("d0"))
	if r, _ := w.devices.get("d0"); r.sessions != "" || w.Topology().CarriesSessions() {
		t.Fatalf("sessions %q", r.sessions)
	}
}

func TestClusterWithWaitingSessionsStays(t *testing.T) {
	w := carrying(t, 0, "east")
	w.must(&ChangeMove{Move: 1, Action: MoveCancel}, w.connect("b", "e1", "to/b"), assign("b", "west"))
	w.refuse(&RemoveCluster{Name: "east"}, CodeInUse, "force", -1)
	w.must(w.connect("b", "w1"))
	w.refuse(&RemoveCluster{Name: "east"}, CodeInUse, "force", -1)

	forced := w.reborn()
	forced.must(&RemoveCluster{Name: "east", Force: true})
	forced.reborn().wantSources("b", "w1")

	w.finish("b", "e1", CarryDone)
	w.must(&RemoveCluster{Name: "east"})
}

func TestTenantsKeepTheirSessions(t *testing.T) {
	w := tenantWorld(t, toEast("b", RuleMatch{Username: "bob"}))
	w.separateBrokers("west", "east")
	ana, bob := TenantFacts{Username: "ana"}, TenantFacts{Username: "bob", Rule: "b"}
	w.must(w.bindTenant(ana, "w1"), w.connect("sensor", "w1", "ana"))
	if sources := w.SessionSources("sensor", bob.Tenant(nil), w.place("e1")); sources != nil {
		t.Fatalf("bob's credentials would go to %v", sources)
	}
	second := w.connect("sensor", "e1", "bob")
	second.Changes[0].Owner.Tenant = bob.Tenant(nil)
	w.unchanged(second)
	w.must(w.bindTenant(bob, "e1"), second)
	for node, f := range map[NodeName]TenantFacts{"w1": ana, "e1": bob} {
		list, _ := w.reborn().Subscriptions(SessionOwner{Key: "sensor", Tenant: f.Tenant(nil)})
		s := w.StoredSession("sensor", f.Tenant(nil))
		if s.At != w.place(node) || s.Left != nil || len(list) != 1 || list[0].Filter != f.Username {
			t.Errorf("%s has %+v with %v", f.Username, s, list)
		}
	}
}

func TestSimilarDevicesShareOneSet(t *testing.T) {
	w := carrying(t, 0, "west")
	keys := []DeviceKey{"1", "a/b", "{key}", "größe"}
	for _, key := range keys {
		filters := []string{"$share/g/{client_id}", "v1/" + string(key) + "/#", "x-" + string(key)}
		w.must(assign(key, "west"), w.connect(key, "w1", filters...))
		w.unchanged(w.connect(key, "w1", filters[2], filters[0], filters[1]))
		list, complete := w.Subscriptions(SessionOwner{Key: key})
		if !complete || !slices.EqualFunc(list, filters, func(s Subscription, f string) bool { return s.Filter == f }) {
			t.Errorf("%s has %v, complete %v", key, list, complete)
		}
	}
	wantSets := func(want int) {
		t.Helper()
		if sets, _ := w.CountSubscriptionSets(); sets != want {
			t.Fatalf("%d sets, want %d", sets, want)
		}
	}
	wantSets(1)
	drop := SessionChange{Owner: SessionOwner{Key: "1"}, At: w.place("w2"), Unsubscribe: []string{"x-1"}}
	w.unchanged(note(drop)) // by a connection that the session has left
	drop.At = w.place("w1")
	w.must(note(drop))
	wantSets(2)
	if n := testing.AllocsPerRun(10, func() { w.Lookup([]byte("1")) }); n > 0 {
		t.Errorf("a lookup allocates %v times", n)
	}
	w.must(&RemoveDevices{Keys: keys})
	wantSets(0)
}

func TestSubscriptionsAreBounded(t *testing.T) {
	w := carrying(t, 1, "west")
	fits := func(key DeviceKey, filters ...string) bool {
		res := w.must(assign(key, "west"), w.connect(key, "w1", filters...))
		if _, complete := w.Subscriptions(SessionOwner{Key: key}); complete != (res.Full == 0) {
			t.Fatalf("complete %v after %+v", complete, res)
		}
		return res.Full == 0
	}
	var many []string
	for i := range MaxSubscriptions + 1 {
		many = append(many, fmt.Sprint(i))
	}
	long := strings.Repeat("x", MaxSubscriptionBytes)
	if !fits("d0", many[1:]...) || fits("d0", many...) || fits("d0", long) {
		t.Fatal("the bounds of one device do not hold")
	}
	const room = MaxSubscriptionSetBytes / MaxSubscriptionBytes
	for i := range room + 1 {
		if fits(DeviceKey(fmt.Sprint("k", i)), fmt.Sprint(long[16:], i)) != (i < room) {
			t.Fatalf("set %d with room for %d", i, room)
		}
	}
	if !fits("d0", long[16:]+"0") {
		t.Fatal("a known set needs no room")
	}
}

func TestImportedDeviceIsPresumedAtItsOnlyBroker(t *testing.T) {
	w := learning(t, 0, "west")
	w.must(assign("many", "west"), assign("many", "east"))
	w.wantSources("many", "e1")
	for _, n := range w.Topology().Cluster("west").Nodes[1:] {
		w.must(&UpdateNodes{Cluster: "west", Remove: []NodeName{n.Name}})
	}
	w.must(assign("one", "west"), assign("one", "east"))
	w.wantSources("one", "e1", "w1")
}
