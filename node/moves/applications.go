package moves

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// findApplicationGap names a persistent application that would miss the messages of devices in a cluster. It is empty
// if there is none. Nodes that take no devices do not count.
func findApplicationGap(topo *fsm.Topology, to *fsm.Cluster, now time.Time) string {
	for _, a := range topo.Applications {
		missing := slices.DeleteFunc(a.MissingLegs(to), func(leg fsm.Leg) bool {
			node, separate := to.Node(leg.Node)
			return separate && !node.Takes()
		})
		if len(missing) > 0 && !a.Expired(now.UnixMilli()) {
			return fmt.Sprintf("%s lacks the subscriptions of application %.40q", topo.LegName(missing[0]), a.ID.ClientID)
		}
	}
	return ""
}

// isTargetOf reports whether a move may bring devices to a cluster.
func isTargetOf(m *fsm.Move, name fsm.ClusterName) bool {
	switch {
	case !m.Reverting:
		return name == m.Spec.To
	case m.Spec.From != "":
		return name == m.Spec.From
	}
	return name != m.Spec.To // the devices of a list came from anywhere
}

// awaitApplications holds a move while its target lacks the subscriptions of an application. It returns the time until
// the next step, 0 if the move is not held.
func (w *worker) awaitApplications(ctx context.Context, m *fsm.Move, now time.Time) time.Duration {
	if m.Until > now.UnixMilli() && !m.Reverting { // a wave or the window holds it anyway
		return 0
	}
	topo, gap := w.tables.Topology(), ""
	for _, c := range topo.Clusters {
		if gap == "" && !m.Spec.Force && isTargetOf(m, c.Name) {
			gap = findApplicationGap(topo, c, now)
		}
	}
	change := &fsm.ChangeMove{Move: w.id, Action: fsm.MoveGoOn, Millis: now.UnixMilli(), IfVersion: new(w.version)}
	if gap == "" {
		if m.Reverting && m.Until != 0 {
			return w.change(ctx, change)
		}
		return 0
	}
	w.distrustTargets()
	// The wait has no known end. With a time that has passed, the move goes on as soon as the gap is closed.
	change.Action, change.Until = fsm.MoveWait, change.Millis
	if change.Reason = gap + "; connect or remove the application, or resume with --force"; change.Reason == m.Reason {
		return glance
	}
	return w.change(ctx, change)
}
