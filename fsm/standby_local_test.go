package fsm

import "testing"

func TestLocalSwitchesStayOutOfTheLog(t *testing.T) {
	put := &PutCluster{Name: "west", Spec: goldenStandby()}
	put.Spec.StandbyWithoutQuorum = true
	if FeaturesOf(put) != Level7 {
		t.Errorf("the setting is of level %d", FeaturesOf(put))
	}
	goldenEntry(t, "entry-v1-without-quorum-PutCluster.hex", put)

	w, other := populated(t), populated(t)
	id := w.Topology().Cluster("west").ID
	w.SetLocalSwitches(map[ClusterID]LocalSwitch{id: {Standby: "east", On: true}})
	for _, allowed := range []bool{false, true, true, false} {
		put.Spec = w.Topology().Cluster("west").Spec
		put.Spec.Standby, put.Spec.StandbyWithoutQuorum = "east", allowed
		w.must(put)
		other.must(put)
		topo := w.Topology()
		if topo.Cluster("west").OnStandby != allowed || topo.IsSwitchedLocally(id) != allowed || topo != w.Topology() {
			t.Errorf("with the setting %v: %+v", allowed, topo.Cluster("west"))
		}
		if topo.Replicated().Cluster("west").OnStandby || w.Status() != other.Status() {
			t.Error("the local switch changed the replicated tables")
		}
	}
}
