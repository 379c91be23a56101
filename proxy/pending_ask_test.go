package proxy

import (
	"net"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// scriptedRegistry answers about devices as the test says. A device without an answer waits until the test calls answer.
type scriptedRegistry struct {
	mu      sync.Mutex // guards what follows
	answers map[fsm.DeviceKey]Answer
	waiting map[fsm.DeviceKey]func(Answer)
	asked   int
}

// Known implements Registry.
func (r *scriptedRegistry) Known(fsm.Policy, fsm.DeviceKey) (Answer, bool) { return Answer{}, false }

// Ask implements Registry.
func (r *scriptedRegistry) Ask(q Question, done func(Answer)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.asked++
	if a, ok := r.answers[q.Key]; ok {
		go done(a)
		return
	}
	r.waiting[q.Key] = done
}

func (r *scriptedRegistry) questions() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.asked
}

// asking is a gateway with the clusters east and west, whose registry is r.
func asking(t *testing.T, r *scriptedRegistry, fallback string, change func(*Config)) (w *testGateway, east, west *broker) {
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	east, west = newBroker(t, "e1"), newBroker(t, "w1")
	tb.AddCluster("east", 1, east.change())
	tb.AddCluster("west", 1, west.change())
	p := fsm.Policy{Kind: fsm.PolicyAsk, URL: "http://registry", Fallback: fallback}
	if fallback == fsm.PolicyCluster {
		p.Cluster = "west"
	}
	tb.Write(&fsm.PutSettings{Unknown: &p})
	cfg := testConfig()
	if change != nil {
		change(&cfg)
	}
	r.waiting = map[fsm.DeviceKey]func(Answer){}
	return newTestGatewayWith(t, tb, cfg, func(g *Gateway) { g.registry = r }), east, west
}

func TestRegistryDecides(t *testing.T) {
	r := &scriptedRegistry{answers: map[fsm.DeviceKey]Answer{
		"new": {Cluster: "east"}, "banned": {Refusal: route.RegistryRefused, Text: "contract ended"}, "early": {Refusal: route.RegistryLater}, "odd": {Text: "it is down"},
	}}
	w, east, west := asking(t, r, fsm.PolicyCluster, nil)
	w.visitAll("new")
	_ = w.connect(packet3("banned"), []byte{0x20, 2, 0, 5}).Close()
	_ = w.connect(packet3("early"), []byte{0x20, 2, 0, 3}).Close()
	w.visitAll("odd")
	if e, n := east.ids(), west.ids(); len(e) != 1 || e[0] != "new" || len(n) != 1 || n[0] != "odd" {
		t.Errorf("%v went to east and %v to west, want only new and odd", e, n)
	}
	for _, result := range []string{"registry_refused", "registry_later"} {
		eventually(t, result, func() bool { return w.results(result) == 1 })
	}
	eventually(t, "reason in the connection log", func() bool {
		entries, _ := w.gw.Connections().List(connlog.Filter{Device: "banned"}, 10)
		return len(entries) == 1 && entries[0].Text == "the registry of the policy ask refuses the device: contract ended"
	})
}

// TestKnownDevicesAreNotAskedAbout connects devices with a record, an assignment and a rule while the registry is silent.
func TestKnownDevicesAreNotAskedAbout(t *testing.T) {
	r := &scriptedRegistry{}
	w, _, _ := asking(t, r, fsm.FallbackLater, nil)
	w.Bind("placed", "west", "w1")
	w.Assign("assigned", "east")
	w.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "pumps", Match: fsm.RuleMatch{ClientID: "pump-*"}, Action: fsm.RuleCluster, Cluster: "east"}})
	w.visitAll("placed", "assigned", "pump-1")
	if r.questions() != 0 {
		t.Errorf("the registry was asked %d times", r.questions())
	}
}

// TestSilentRegistry: a device waits until its time is over and then gets the fallback; one that leaves is forgotten.
func TestSilentRegistry(t *testing.T) {
	r := &scriptedRegistry{}
	w, _, _ := asking(t, r, fsm.FallbackLater, func(c *Config) { c.ConnectTimeout = 200 * time.Millisecond })
	_ = w.connect(packet3("a"), []byte{0x20, 2, 0, 3}).Close()
	eventually(t, "refusal", func() bool { return w.results("registry_failed") == 1 })
	r.waiting["a"](Answer{Cluster: "east"}) // too late, and nobody is there any more
	w.visitAssigned()
}

// visitAssigned shows that the gateway still serves devices.
func (w *testGateway) visitAssigned() {
	w.t.Helper()
	w.Assign("assigned", "east")
	w.visitAll("assigned")
}

func TestDeviceLeavesWhileTheRegistryIsAsked(t *testing.T) {
	r := &scriptedRegistry{}
	w, east, _ := asking(t, r, fsm.FallbackLater, nil)
	c := w.dial()
	if _, err := c.Write(packet3("a")); err != nil {
		t.Fatal(err)
	}
	eventually(t, "question", func() bool { return r.questions() == 1 })
	_ = c.(*net.TCPConn).SetLinger(0)
	_ = c.Close()
	eventually(t, "end of the connection", func() bool { return w.results("hangup") == 1 })
	r.waiting["a"](Answer{Cluster: "east"})
	w.visitAssigned()
	if ids := east.ids(); len(ids) != 1 {
		t.Errorf("%v went to east", ids)
	}
}

// TestRecordArrivesWhileTheRegistryIsAsked: an operator assigns the device meanwhile, and that counts more.
func TestRecordArrivesWhileTheRegistryIsAsked(t *testing.T) {
	r := &scriptedRegistry{}
	w, _, west := asking(t, r, fsm.FallbackLater, nil)
	c := w.dial()
	if _, err := c.Write(packet3("a")); err != nil {
		t.Fatal(err)
	}
	eventually(t, "question", func() bool { return r.questions() == 1 })
	w.Assign("a", "west")
	r.waiting["a"](Answer{Cluster: "east"})
	expect(t, c, accept3)
	if ids := west.ids(); len(ids) != 1 {
		t.Errorf("%v went to west", ids)
	}
}

// TestExplainAsk says what the registry would be asked, and asks nothing.
func TestExplainAsk(t *testing.T) {
	r := &scriptedRegistry{}
	w, _, _ := asking(t, r, fsm.PolicyCluster, nil)
	e := w.gw.Explain(route.ExplainRequest{Connect: &route.SyntheticConnect{ClientID: "new"}})
	if e.Cluster != "west" || e.ClusterBy != "policy" || r.questions() != 0 {
		t.Errorf("%+v", e)
	}
}
