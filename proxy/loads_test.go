package proxy

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// twoClusters are a gateway with the clusters east and west, one node each, and the policy least_loaded.
func twoClusters(t *testing.T) (w *testGateway, east, west *broker) {
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	east, west = newBroker(t, "e1"), newBroker(t, "w1")
	tb.AddCluster("east", 1, east.change())
	tb.AddCluster("west", 1, west.change())
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyLeastLoaded}})
	return newTestGateway(t, tb, testConfig()), east, west
}

func (w *testGateway) tellLoads(east, west, gateways int) {
	topo := w.Topology()
	w.gw.SetClusterLoads(map[fsm.ClusterID]int{topo.Cluster("east").ID: east, topo.Cluster("west").ID: west}, gateways)
}

// TestNewDevicesFillTheEmptierCluster connects 30 devices after one count: they fill the gap of 10 sessions, and then go to both clusters alike.
func TestNewDevicesFillTheEmptierCluster(t *testing.T) {
	w, east, west := twoClusters(t)
	w.tellLoads(20, 10, 1)
	w.visitAll(numbered("d", 30)...)
	if e, n := len(east.ids()), len(west.ids()); e != 10 || n != 20 {
		t.Errorf("%d devices went to the fuller cluster and %d to the other one, want 10 and 20", e, n)
	}
	e := w.gw.Explain(route.ExplainRequest{Key: "new"})
	if !e.Records || e.ClusterBy != "policy" || !strings.Contains(strings.Join(e.Steps, " "), "fewest connections for its weight") {
		t.Errorf("%+v", e)
	}
}

// TestGatewaysShareTheGap: each of five gateways fills a fifth of the gap, because the others fill the rest.
func TestGatewaysShareTheGap(t *testing.T) {
	w, east, west := twoClusters(t)
	w.tellLoads(50, 0, 5)
	w.visitAll(numbered("d", 10)...)
	if e, n := len(east.ids()), len(west.ids()); e != 0 || n != 10 {
		t.Errorf("%d devices went to the fuller cluster and %d to the other one, want 0 and 10", e, n)
	}
	w.visitAll(numbered("later", 10)...)
	if e, n := len(east.ids()), len(west.ids()); e != 5 || n != 15 {
		t.Errorf("%d devices went to the fuller cluster and %d to the other one, want 5 and 15", e, n)
	}
}

// TestChoiceOfANewDeviceLasts: a device is recorded in the cluster that was chosen first, also where nothing else is recorded, and returns there before
// its record is written.
func TestChoiceOfANewDeviceLasts(t *testing.T) {
	w, east, west := twoClusters(t)
	for _, name := range []fsm.ClusterName{"east", "west"} {
		spec := w.Topology().Cluster(name).Spec
		spec.NotSticky = true
		w.Write(&fsm.PutCluster{Name: name, Spec: spec})
	}
	w.Refuse(fsm.ErrNoLeader)
	w.tellLoads(10, 0, 1)
	w.visitAll("a")
	w.tellLoads(0, 10, 1)
	w.visitAll("a")
	if e, n := len(east.ids()), len(west.ids()); e != 0 || n != 2 {
		t.Errorf("without its record the device was %d times in the other cluster and %d times in the first one", e, n)
	}
	w.Refuse(nil)
	eventually(t, "record of the device", func() bool {
		w.visitAll("a")
		d, _ := w.Device("a")
		return d.Cluster == w.Topology().Cluster("west").ID
	})
}
