package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A move was assessed with the settings of its start. A later change of those concerns the devices that it has yet to
// move, although their records do not show that.

func (t *Tally) listOpenMoves() []*fsm.Move {
	return slices.DeleteFunc(slices.Clone(t.assessor.o.Tables.Moves()), func(m *fsm.Move) bool { return !m.State.Open() })
}

// findNextCluster returns the cluster to which a move may still take a device, 0 if there is none. It does not apply
// the pattern or the share of the move.
func (t *Tally) findNextCluster(m *fsm.Move, h *fsm.Holding) fsm.ClusterID {
	mine, to := h.Moved.By == m.ID, t.after.topo.Cluster(m.Spec.To)
	switch {
	case h.Slot > 0 || h.Pin != 0 || to == nil:
	case m.Reverting:
		if mine && h.Moved.Stage != fsm.StageListed && !h.Moved.Stage.Returning() {
			return h.Moved.Cluster
		}
	case mine && h.Moved.Stage == fsm.StageListed,
		!mine && !m.Spec.Listed && t.nameBefore(h.Cluster) == m.Spec.From && strings.HasPrefix(string(h.Key), string(m.Spec.Prefix)):
		return to.ID
	}
	return 0
}

// addPending counts what the change costs a device once a move has taken it to a cluster.
func (t *Tally) addPending(h *fsm.Holding, next fsm.ClusterID) {
	there := destination{Place: fsm.Place{Cluster: next}}
	p := path{session: locateSession(t.before.topo, h), was: there, to: there}
	n := t.findPath(&p)
	if n.seesTopics && next != h.Cluster {
		t.countTopics(h, &p, n)
	}
	if n.fate == fateAbandoned && t.isKept(p.session) { // its cluster stops carrying
		t.report.add(ofDevices(sessionsLeft, fmt.Sprintf("may lose subscriptions and queued messages in cluster %s, because a "+
			"move has not ended", t.nameBefore(p.session.Cluster)), "wait for the end of the move, or cancel it"),
			groupOf(strings.Clone(string(h.Key))))
	}
}
