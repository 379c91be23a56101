package moves

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/assess"
)

func (m *Moves) beginTally(force, dryRun bool) *assess.Tally {
	t := m.assessor.Begin()
	t.AwaitsApplications, t.DryRun = !force, dryRun
	return t
}

// AssessMoveChange implements api.AssessedMoves.
func (m *Moves) AssessMoveChange(ctx context.Context, c *fsm.ChangeMove, dryRun bool) (*client.Assessment, error) {
	if err := m.tables.Rehearse().Try(c); err != nil {
		return nil, err
	}
	move := m.tables.Move(c.Move)
	if move == nil || c.Action != fsm.MoveResume && c.Action != fsm.MoveRevert { // the others move no device
		return &client.Assessment{Findings: []client.Finding{}}, nil
	}
	s := newReturns(m.tables, move)
	if c.Action == fsm.MoveResume && !move.Reverting {
		var err error
		if s, err = newSelector(ctx, m.tables, &move.Spec, false); err != nil {
			return nil, planError(err)
		}
		s.id = move.ID
	}
	t := m.beginTally(c.Force || move.Spec.Force, dryRun)
	err := m.assessor.Scan(ctx, s.filter, func(h *fsm.Holding) {
		if h.Slot > 0 || s.judge(&h.Device) != taken {
			return
		}
		to := s.findDestination(&h.Device)
		if s.reverting {
			to.Node = h.Moved.Node
		}
		t.AddMoved(h, fsm.Place{Cluster: to.Cluster, Node: to.Node})
	})
	if err != nil {
		return nil, err
	}
	return t.Finish(ctx), nil
}
