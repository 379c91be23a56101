package proxy

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// visitAll connects devices one after the other and ends them again.
func (w *testGateway) visitAll(ids ...string) {
	w.t.Helper()
	for _, id := range ids {
		_ = w.connect(packet3(id), accept3).Close()
	}
}

// numbered makes device keys.
func numbered(prefix string, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprintf("%s-%d", prefix, i))
	}
	return ids
}

// bindings is how many bindings had this result.
func (w *testGateway) bindings(result string) int {
	return int(w.metric("turnout_bindings_total", "result", result))
}

// homesOf is the node that each device was accepted by; several are told as "a and b".
func homesOf(brokers map[string]*broker) map[string]string {
	homes := map[string]string{}
	for name, b := range brokers {
		for _, id := range b.ids() {
			if was := homes[id]; was == "" {
				homes[id] = name
			} else if was != name {
				homes[id] = was + " and " + name
			}
		}
	}
	return homes
}

// TestMaxDevicesBoundsTheTables lets more devices come than the cluster may have: all are served, at the same node each time, and the tables
// stay at the bound. A device that an operator assigned is not among them.
func TestMaxDevicesBoundsTheTables(t *testing.T) {
	w, brokers := threeNodes(t, testConfig())
	w.EditSpec(func(s *fsm.ClusterSpec) { s.MaxDevices = 3 })
	first := numbered("first", 3)
	w.visitAll(first...)
	eventually(t, "the first", func() bool { return w.bindings(bindingCreated) == 3 })
	w.visitAll(numbered("later", 20)...)
	w.visitAll(numbered("later", 20)...)
	w.Assign("assigned", "west")
	w.visitAll("assigned")
	eventually(t, "the assigned one", func() bool { return w.bindings(bindingBound) == 1 })
	if n := w.Status().Devices; n != 4 {
		t.Errorf("%d records", n)
	}
	if n := w.bindings(bindingClusterFull); n != 40 {
		t.Errorf("%d of 40 counted as %s", n, bindingClusterFull)
	}
	for id, node := range homesOf(brokers) {
		if strings.Contains(node, " and ") {
			t.Errorf("%s was on %s", id, node)
		}
	}
	e := w.gw.Explain(route.ExplainRequest{Key: "later-0"})
	if e.Records || e.Refused != "" || !strings.Contains(strings.Join(e.Steps, " "), "reached its limit of 3 devices") {
		t.Errorf("%+v", e)
	}
	w.EditSpec(func(s *fsm.ClusterSpec) { s.MaxDevices = 0 })
	if e = w.gw.Explain(route.ExplainRequest{Key: "later-0"}); !e.Records {
		t.Errorf("%+v", e)
	}
	w.visitAll("later-0")
	eventually(t, "room again", func() bool { return w.bindings(bindingCreated) == 4 })
}

// TestApplyCountsWhatIsTooMany has a gateway whose tables do not show yet that the cluster is full: the command does it.
func TestApplyCountsWhatIsTooMany(t *testing.T) {
	w, _ := threeNodes(t, testConfig())
	w.EditSpec(func(s *fsm.ClusterSpec) { s.MaxDevices = 2 })
	c, node := w.Topology().Cluster("west"), w.FindNode("west", "w1")
	for _, id := range numbered("d", 7) {
		w.gw.bindings.enqueue(fsm.DeviceKey(id), Place{Cluster: c.ID, Node: node.ID})
	}
	eventually(t, "the outcomes", func() bool { return w.bindings(bindingCreated) == 2 && w.bindings(bindingClusterFull) == 5 })
}

// TestNewDevicesBudget spends the budget of a cluster: what is over it is served and not recorded, and devices that have their place
// do not count.
func TestNewDevicesBudget(t *testing.T) {
	w, brokers := threeNodes(t, testConfig())
	for i := range 3 {
		w.AddGateway(i)
	}
	w.EditSpec(func(s *fsm.ClusterSpec) { s.NewDevicesPerSecond = 3 }) // one a second here
	begin := time.Now()
	const n = 60
	ids := numbered("d", n)
	w.visitAll(ids...)
	most := int(time.Since(begin).Seconds()) + 2
	eventually(t, "all outcomes", func() bool { return w.bindings(bindingCreated)+w.bindings(bindingOverBudget) == n })
	if got := w.bindings(bindingCreated); got < 1 || got > most || w.Status().Devices != got {
		t.Errorf("%d recorded, want 1 to %d; %d records", got, most, w.Status().Devices)
	}
	for _, id := range ids {
		w.Assign(fsm.DeviceKey(id+"-assigned"), "west")
		w.visitAll(id + "-assigned")
	}
	eventually(t, "the assigned ones", func() bool { return w.bindings(bindingBound) == n })
	w.visitAll(ids...)
	for id, node := range homesOf(brokers) {
		if strings.Contains(node, " and ") {
			t.Errorf("%s was on %s", id, node)
		}
	}
	if e := w.gw.Explain(route.ExplainRequest{Key: "somebody"}); !strings.Contains(strings.Join(e.Steps, " "), "unless more than 3 new devices") {
		t.Errorf("%+v", e.Steps)
	}
}

// TestNewDevicesPerSource has two sources behind a load balancer: one makes up client identifiers, the other one is not hindered by it.
func TestNewDevicesPerSource(t *testing.T) {
	cfg := testConfig()
	cfg.Listeners[0].ProxyProtocol, cfg.Listeners[0].Trusted, cfg.Listeners[0].NewDevicesPerSource = ProxyRequire, []string{"127.0.0.0/8"}, 2
	w, _ := threeNodes(t, cfg)
	from := func(source, id string) {
		c := w.dial()
		_, _ = fmt.Fprintf(c, "PROXY TCP4 %s 192.0.2.1 40000 1883\r\n%s", source, packet3(id))
		expect(t, net.Conn(c), accept3)
		_ = c.Close()
	}
	begin := time.Now()
	for _, id := range numbered("made-up", 50) {
		from("192.0.2.66", id)
	}
	most := 2*int(time.Since(begin).Seconds()) + 4
	from("192.0.2.9", "honest")
	eventually(t, "all outcomes", func() bool { return w.bindings(bindingCreated)+w.bindings(bindingOverBudget) == 51 })
	if _, ok := w.Device("honest"); !ok {
		t.Error("a device of another source was not recorded")
	}
	if got := w.Status().Devices; got < 3 || got > most+1 {
		t.Errorf("%d records, want 3 to %d", got, most+1)
	}
}

// TestNotStickyWritesNothing serves a cluster whose brokers share all sessions: nothing is proposed, what was recorded before counts for
// nothing, and an operator's pin holds.
func TestNotStickyWritesNothing(t *testing.T) {
	w, brokers := threeNodes(t, testConfig())
	key := w.keyAt("west", "w2")
	w.Bind(fsm.DeviceKey(key), "west", "w1")
	w.Assign("pinned", "west")
	w.ChangeDevice(fsm.DeviceChange{Key: "pinned", Pin: ptr(fsm.NodeName("w3"))})
	w.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
	w.Write(&fsm.AdvanceDay{})
	w.EditSpec(func(s *fsm.ClusterSpec) { s.NotSticky = true })
	before := w.Status()
	for range 3 {
		w.visitAll(append(numbered("d", 10), key, "pinned")...)
	}
	homes := homesOf(brokers)
	if homes[key] != "w2" || homes["pinned"] != "w3" {
		t.Errorf("%s on %s, pinned on %s", key, homes[key], homes["pinned"])
	}
	for id, node := range homes {
		if strings.Contains(node, " and ") {
			t.Errorf("%s was on %s", id, node)
		}
	}
	e := w.gw.Explain(route.ExplainRequest{Key: fsm.DeviceKey(key)})
	all := strings.Join(e.Steps, "\n")
	if e.Records || e.NodeBy != "ring" || e.Candidates[0].By != "ring" || !strings.Contains(all, "earlier binding is ignored") || !strings.Contains(all, "the cluster is not sticky, and the ring") {
		t.Errorf("%+v", e)
	}
	if after := w.Status(); after.Checksum != before.Checksum || w.gw.bindings.depth()+w.gw.seen.depth() > 0 || w.gw.bindings.queue.age(time.Now()) > 0 {
		t.Errorf("something was written or is about to be: %v, before %v", after.Checksum, before.Checksum)
	}
}
