package moves

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// maxBatchBytes bounds the keys of one command, which must stay below fsm.MaxCommandBytes.
const maxBatchBytes = 256 << 10

// StartMove implements api.Moves.
func (m *Moves) StartMove(ctx context.Context, in client.MoveSpec, by *fsm.Author) (client.Move, fsm.Result, error) {
	p, err := m.planStart(ctx, &in)
	if err != nil {
		return client.Move{}, fsm.Result{}, err
	}
	return m.startPlan(ctx, p, by)
}

// StartAssessedMove implements api.AssessedMoves.
func (m *Moves) StartAssessedMove(ctx context.Context, in client.MoveSpec, by *fsm.Author) (client.MoveResult, error) {
	p, err := m.planStart(ctx, &in)
	if err != nil {
		return client.MoveResult{}, err
	}
	found := p.tally.Finish(ctx)
	move, res, err := m.startPlan(ctx, p, by)
	return client.MoveResult{WriteResult: client.WriteResult{Index: res.Index, Version: move.Version, Assessment: found}, Move: &move}, err
}

// planStart returns the plan of a move that can start.
func (m *Moves) planStart(ctx context.Context, in *client.MoveSpec) (*plan, error) {
	p, err := m.plan(ctx, in, false)
	if err != nil {
		return nil, err
	}
	if p.devices == 0 && !p.evenRing {
		return nil, p.nothing()
	}
	_, err = m.probePlan(ctx, p)
	return p, err
}

func (m *Moves) startPlan(ctx context.Context, p *plan, by *fsm.Author) (client.Move, fsm.Result, error) {
	start := &fsm.StartMove{Spec: p.spec, Total: uint32(p.devices), Millis: time.Now().UnixMilli(), EvenRing: p.evenRing}
	var cmd fsm.Command = start
	if by != nil {
		start.By = by.Token
		cmd = fsm.Record(*by, start)
	}
	res, err := m.propose(ctx, cmd)
	if err != nil {
		return client.Move{}, res, err
	}
	if p.spec.Listed {
		if err := m.writeList(ctx, res.Move, p.keys); err != nil {
			// A list that is not complete must not stay. If this fails, the leader does it later.
			_, _ = m.propose(context.WithoutCancel(ctx), &fsm.ChangeMove{Move: res.Move, Action: fsm.MoveCancel, Millis: time.Now().UnixMilli(), Reason: "its list of devices could not be written"})
			return client.Move{}, fsm.Result{}, err
		}
	}
	move := m.tables.Move(res.Move)
	if move == nil { // a backup was restored meanwhile
		return client.Move{}, res, fsm.NewError(fsm.CodeUnknown, "", "the move is gone")
	}
	out := moveJSON(move)
	out.Progress.Remaining = estimateRemaining(m.tables, move)
	if opens := opening(p.spec.Window, time.Now()); out.State == "running" && !opens.IsZero() { // which the leader is about to find out
		out.State, out.Reason = "waiting", outside(opens)
	}
	return out, res, nil
}

// nothing is the refusal of a move that would do nothing.
func (p *plan) nothing() error {
	if p.spec.Rebalance {
		return fsm.NewError(fsm.CodeConflict, "from", "nothing to move: each node has its share of the devices, as far as the hash ring can give it")
	}
	left := 0
	for _, n := range p.leftOut {
		left += n
	}
	if left == 0 && fsm.LacksSlashes(p.spec.Pattern) {
		return fsm.NewError(fsm.CodeConflict, "pattern", "nothing to move: no device matches; put a regular expression between slashes")
	}
	if left > 0 && left == p.leftOut[ruled] {
		return fsm.NewError(fsm.CodeConflict, "from",
			"nothing to move: routing rules lead all %d devices elsewhere; change the rules instead", left)
	}
	if left == 0 {
		return fsm.NewError(fsm.CodeConflict, "from", "nothing to move: no device matches")
	}
	return fsm.NewError(fsm.CodeConflict, "from", "nothing to move: all %d devices that match stay where they are; a dry run says why", left)
}

// writeList puts devices on the list of a move, and begins it.
func (m *Moves) writeList(ctx context.Context, id fsm.MoveID, keys []fsm.DeviceKey) error {
	for len(keys) > 0 {
		n := fitting(keys)
		if _, err := m.propose(ctx, &fsm.MarkMoveDevices{Move: id, Stage: fsm.StageListed, Keys: keys[:n]}); err != nil {
			return err
		}
		keys = keys[n:]
	}
	_, err := m.propose(ctx, &fsm.ChangeMove{Move: id, Action: fsm.MoveBegin, Millis: time.Now().UnixMilli()})
	return err
}

// fitting returns how many keys go into one command.
func fitting(keys []fsm.DeviceKey) int {
	size := 0
	for i, key := range keys {
		if size += len(key) + 3; size > maxBatchBytes || i == fsm.MaxBatch {
			return i
		}
	}
	return len(keys)
}
