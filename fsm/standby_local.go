package fsm

import (
	"maps"
	"sync/atomic"
)

// LocalSwitch is a decision about a standby that one gateway made while it had no leader.
type LocalSwitch struct {
	Standby ClusterName // the decision lapses when the cluster gets another standby
	On      bool
}

// SetLocalSwitches replaces this gateway's own decisions. [Tables.Topology] shows them as Cluster.OnStandby, so that
// devices, commands and applications follow them together. Apply, snapshots and the checksum never see them. They count
// only for clusters with StandbyWithoutQuorum.
func (t *Tables) SetLocalSwitches(switches map[ClusterID]LocalSwitch) {
	if len(switches) == 0 {
		t.local.Store(nil)
	} else {
		t.local.Store(&localSwitches{byCluster: maps.Clone(switches)})
	}
	t.wake()
}

// Replicated returns the topology as the log has it, without the decisions of [Tables.SetLocalSwitches].
func (t *Topology) Replicated() *Topology {
	if t.replicated != nil {
		return t.replicated
	}
	return t
}

// IsSwitchedLocally reports whether OnStandby of a cluster is this gateway's own decision, and differs from the log.
func (t *Topology) IsSwitchedLocally(id ClusterID) bool {
	return t.replicated != nil && t.byID[id] != t.replicated.byID[id]
}

type localSwitches struct {
	byCluster map[ClusterID]LocalSwitch
	shown     atomic.Pointer[Topology] // the last result of showTopology
}

// showTopology returns the current topology with the switches. All callers get the same pointer for the same
// topology, because they compare pointers to detect changes.
func (l *localSwitches) showTopology(current *atomic.Pointer[Topology]) *Topology {
	for {
		shown, topo := l.shown.Load(), current.Load()
		if shown != nil && shown.replicated == topo {
			return shown
		}
		next := topo.edit(topo.Index)
		next.replicated = topo
		for id, s := range l.byCluster {
			if c := topo.byID[id]; c != nil && c.Spec.StandbyWithoutQuorum && c.Spec.Standby == s.Standby && c.OnStandby != s.On {
				switched := *c
				switched.OnStandby = s.On
				next.setCluster(&switched)
			}
		}
		if l.shown.CompareAndSwap(shown, next) {
			return next
		}
	}
}
