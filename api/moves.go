package api

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// MovePath is the part of a path that names a move.
type MovePath struct {
	Move uint32 `path:"move" minimum:"1" doc:"Number of a move"`
}

func (a *API) registerMoves() {
	const path = "/v1/moves/{move}"
	register(a, RoleRead, read("list-moves", "/v1/moves", "List moves of devices, the newest first"), a.listMoves)
	get := read("get-move", path, "Get a move with its progress")
	get.Description = getMoveDescription
	register(a, RoleRead, get, a.getMove)
	register(a, RoleRead, read("list-missing-devices", path+"/missing", "List devices that were connected when the move changed them, and have not arrived at their new home"), a.listMissing)
	register(a, RoleOperate, op("start-move", http.MethodPost, "/v1/moves", "Start a move of devices to another cluster, or spread the devices of one over its nodes"), a.startMove)
	a.registerListedMove()
	for _, o := range []struct {
		action  fsm.MoveAction
		summary string
	}{
		{fsm.MovePause, "Pause a move; devices that have moved stay where they are"},
		{fsm.MoveResume, "Resume a move that was paused or has stopped itself"},
		{fsm.MoveCancel, "End a move; devices that have moved stay where they are"},
		{fsm.MoveRevert, "Return the devices that a move changed and that nobody has changed since"},
	} {
		register(a, RoleOperate, op(string(o.action)+"-move", http.MethodPost, path+"/"+string(o.action), o.summary),
			func(ctx context.Context, in *changeMoveInput) (*answer[client.WriteResult], error) {
				return a.changeMove(ctx, in, o.action)
			})
	}
}

func (a *API) listMoves(context.Context, *struct{}) (*answer[client.MoveList], error) {
	index, out := a.tables.Index(), client.MoveList{Items: []client.Move{}}
	if a.opts.Moves != nil {
		out.Items = append(out.Items, a.opts.Moves.ListMoves()...)
	}
	return list(index, out), nil
}

// move finds a move by its number.
func (a *API) move(id uint32) (client.Move, *problem) {
	if a.opts.Moves != nil {
		for _, m := range a.opts.Moves.ListMoves() {
			if m.ID == uint64(id) {
				return m, nil
			}
		}
	}
	return client.Move{}, refusal(fsm.NewError(fsm.CodeNotFound, "move", "no such move; only the last %d that have ended are kept", fsm.MaxFinishedMoves), false)
}

func (a *API) getMove(_ context.Context, in *MovePath) (*answer[client.Move], error) {
	index := a.tables.Index()
	m, p := a.move(in.Move)
	if p != nil {
		return nil, p
	}
	return record(index, m.Version, m), nil
}

type listMissingInput struct {
	MovePath
	Limit int `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"Most devices to list"`
}

func (a *API) listMissing(ctx context.Context, in *listMissingInput) (*answer[client.MissingDevices], error) {
	index := a.tables.Index()
	if _, p := a.move(in.Move); p != nil {
		return nil, p
	}
	missing, more, err := a.opts.Moves.MissingDevices(ctx, uint64(in.Move), in.Limit)
	if err != nil {
		return nil, err
	}
	return list(index, client.MissingDevices{Items: append([]client.MissingDevice{}, missing...), More: more}), nil
}

// MoveParams are those of each request that starts a move.
type MoveParams struct {
	WriteParams
	DryRun bool `query:"dry_run" doc:"true: move nothing, and say what the move would do"`
}

type startMoveInput struct {
	MoveParams
	Body client.MoveSpec
}

func (a *API) startMove(ctx context.Context, in *startMoveInput) (*answer[client.MoveResult], error) {
	return a.beginMove(ctx, in.Body, in.MoveParams)
}

// beginMove starts a move, or plans it for a dry run.
func (a *API) beginMove(ctx context.Context, spec client.MoveSpec, in MoveParams) (*answer[client.MoveResult], error) {
	wait, p := in.timeout()
	if p != nil {
		return nil, p
	}
	if a.opts.Moves == nil {
		return nil, fsm.NewError(fsm.CodeUnsupported, "", "this gateway cannot move devices")
	}
	if in.DryRun {
		infoFrom(ctx).outcome = "dry_run"
		index := a.tables.Index()
		plan, err := a.opts.Moves.PlanMove(ctx, spec)
		if err != nil {
			return nil, err
		}
		return list(index, client.MoveResult{WriteResult: client.WriteResult{Assessment: plan.Assessment}, Plan: &plan}), nil
	}
	res, err := a.startAssessedMove(ctx, spec)
	if err != nil {
		return nil, err
	}
	infoFrom(ctx).index, infoFrom(ctx).after = res.Index, res.Version
	if res.Assessment = omitEmpty(res.Assessment); wait > 0 {
		res.Lagging = a.lagging(ctx, res.Index, wait)
	}
	return record(res.Index, res.Version, res), nil
}

func (a *API) startAssessedMove(ctx context.Context, spec client.MoveSpec) (client.MoveResult, error) {
	if moves, ok := a.opts.Moves.(AssessedMoves); ok {
		return moves.StartAssessedMove(ctx, spec, a.author(ctx))
	}
	m, res, err := a.opts.Moves.StartMove(ctx, spec, a.author(ctx))
	return client.MoveResult{WriteResult: client.WriteResult{Index: res.Index, Version: m.Version}, Move: &m}, cmp.Or(err, res.Err())
}

type changeMoveInput struct {
	MovePath
	MatchParams
	WriteParams
	DryRun bool `query:"dry_run" doc:"true: change nothing, and return the assessment"`
	Force  bool `query:"force" doc:"For resume and revert: do not wait for the subscriptions of persistent applications"`
}

func (a *API) changeMove(ctx context.Context, in *changeMoveInput, action fsm.MoveAction) (*answer[client.WriteResult], error) {
	want, p := in.version()
	if p != nil {
		return nil, p
	}
	m, p := a.move(in.Move)
	if p != nil { // another gateway may have started it a moment ago
		if a.catchUp(ctx) == nil {
			m, p = a.move(in.Move)
		}
	}
	if p != nil {
		return nil, p
	}
	if action == fsm.MoveRevert {
		if p := a.refuseRevertAfterRestore(&m); p != nil {
			return nil, p
		}
	}
	cmd := &fsm.ChangeMove{Move: fsm.MoveID(in.Move), Action: action, Millis: a.now().UnixMilli(), IfVersion: want}
	if cmd.Force = in.Force; in.Force && action != fsm.MoveResume && action != fsm.MoveRevert {
		return nil, unprocessable("query.force", "applies only to resume and revert")
	}
	var found *client.Assessment
	err := errNoAssessor()
	if moves, ok := a.opts.Moves.(AssessedMoves); ok {
		found, err = moves.AssessMoveChange(ctx, cmd, in.DryRun)
	}
	if err != nil && in.DryRun { // otherwise the leader words the refusal
		return nil, refusal(err, want != nil)
	}
	return a.writeAssessed(ctx, cmd, found, ChangeParams{in.WriteParams, in.DryRun, in.Force}, m.Version, want != nil)
}

// refuseRevertAfterRestore refuses a revert that would return nobody because of a restore, and names the way out.
func (a *API) refuseRevertAfterRestore(m *client.Move) *problem {
	var text string
	switch stored := a.tables.Move(fsm.MoveID(m.ID)); {
	case stored == nil:
		return nil
	case stored.UndoneByRestore():
		text = "the restore of a backup has already undone this move; a device that is still connected to the target " +
			`returns when it connects again, or after "turnout session close KEY"`
	case !slices.Contains(a.tables.ListMovesWithoutMarks(), stored.ID):
		return nil
	case stored.Spec.Rebalance:
		text = "an older release restored a backup, so the records do not say which devices this rebalance changed; " +
			"restore a backup from before the rebalance to return them"
	default:
		text = fmt.Sprintf("an older release restored a backup, so the records do not say which devices this move "+
			`changed; select them with "turnout move start --from %s --to %s --dry-run", then start that move`,
			m.To, cmp.Or(m.From, "CLUSTER"))
	}
	return newProblem(http.StatusConflict, client.CodeConflict, text)
}

const getMoveDescription = `If sessions are carried, "sessions" counts the devices by reason. A session waits as:

- not_connected: the device has not connected since.
- in_progress: the carry is running, or its gateway stopped.
- unreachable: the old broker was down or slow, or a gateway still keeps a message for it.
- refused: the old broker refused the login, or it was silent and the session has another user name.
- unconfirmed: a gateway did not confirm that it publishes at the new broker.
- not_empty: there is no proof that the old queue is empty.
- interrupted: a connection ended during the carry.
- shared: the two brokers seem to share sessions.

A session is not carried because of:

- no_session, not_needed: no persistent session was found, or it is where the device belongs.
- clean_start: the device discarded it.
- enhanced_authentication: the login cannot be replayed.
- unknown_subscriptions, filter_denied: the device may lack subscriptions.
- abandoned: the old broker was removed, or carrying was turned off.

The retained messages of a device count as:

- copied: all were copied and read back, or there were none.
- conflict: its own values were copied, but a topic without its key stayed behind, somebody else's value was replaced,
  or the new broker kept a value that the old one could not confirm.
- unlisted: the channel may not read or list some of its topics.
- failed: a broker is down or slow, refuses the channel, or did not store a value. The copy is repeated.
- no_channel: a cluster has no channel, or one channel URL for several independent nodes.
- too_large: it has over 500 values or 4 MiB, so none is copied.`
