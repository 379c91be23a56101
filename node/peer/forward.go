package peer

import (
	"context"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// pathPropose asks the leader to apply an entry.
const pathPropose = "/v1/propose"

const maxProposeBody = fsm.MaxCommandBytes + 1024

// proposeRequest carries an entry to the leader.
type proposeRequest struct {
	Entry []byte        `cbor:"1,keyasint"`
	Wait  time.Duration `cbor:"2,keyasint"` // how long the sender will wait
}

type proposeReply struct {
	Result []byte `cbor:"1,keyasint"` // fsm.MarshalResult
}

// forward sends an entry to the leader, once.
func (p *proposer) forward(ctx context.Context, leader link.Target, entry []byte) (fsm.Result, error) {
	req := proposeRequest{Entry: entry, Wait: link.Remaining(ctx, applyWait)}
	var reply proposeReply
	err := p.link.Call(ctx, leader, pathPropose, req, &reply)
	var notSent *link.NotSentError
	var answered *link.CallError
	switch {
	case err == nil:
	case errors.Is(err, fsm.ErrRemoved):
		return fsm.Result{}, &fsm.Error{
			Code: fsm.CodeNotFound, Item: -1, Message: fsm.ErrRemoved.Error(), Cause: fsm.ErrRemoved,
		}
	case errors.As(err, &notSent):
		return fsm.Result{}, errNotProposed
	case errors.As(err, &answered) && answered.Code == fsm.CodeNoLeader:
		return fsm.Result{}, errNotProposed
	case errors.As(err, &answered) && (answered.Code == fsm.CodeInvalid || answered.Code == fsm.CodeUnsupported || answered.Code == fsm.CodeNotFound):
		// The leader refuses this command, or refuses it from this gateway. It was not proposed, and another attempt would not help.
		return fsm.Result{}, &fsm.Error{Code: answered.Code, Item: -1, Message: answered.Message}
	case errors.As(err, &answered):
		return fsm.Result{}, unknown("the leader does not know the outcome: " + answered.Message)
	default:
		p.logger.Info("forwarding broke", "leader", leader.ID, "error", err)
		return fsm.Result{}, unknown("the connection to the leader broke before it answered")
	}
	res, err := fsm.UnmarshalResult(reply.Result)
	if err != nil {
		return fsm.Result{}, unknown("the leader's answer cannot be read")
	}
	return res, nil
}

// answerPropose applies an entry that another gateway forwarded, if this one leads.
func (p *proposer) answerPropose(ctx context.Context, c link.Request[proposeRequest]) (proposeReply, error) {
	ctx, cancel := context.WithTimeout(ctx, min(c.Body.Wait, link.MaxWait))
	defer cancel()
	node := p.raft.Load()
	if node == nil {
		return proposeReply{}, link.Refuse(fsm.CodeNoLeader, "not a member")
	}
	// Every gateway applies what is in the log, so check the entry here, whoever sent it.
	cmd, err := fsm.Decode(c.Body.Entry)
	if err == nil {
		err = cmd.Validate()
	}
	if err != nil {
		var refused *fsm.Error
		if !errors.As(err, &refused) {
			refused = fsm.NewError(fsm.CodeInvalid, "", "entry cannot be checked")
		}
		return proposeReply{}, &link.CallError{Code: refused.Code, Message: refused.Message}
	}
	if err := p.checkForwarded(node, cmd); err != nil {
		return proposeReply{}, err
	}
	if put, ok := cmd.(*fsm.PutGateway); ok && put.Gateway.ID != c.From.Source {
		return proposeReply{}, link.Refuse(fsm.CodeInvalid, "a gateway can write only its own row")
	}
	// Apply it here or refuse: a forwarded command is never forwarded again.
	res, err := p.applyHere(ctx, node, c.Body.Entry)
	if errors.Is(err, errNotProposed) {
		return proposeReply{}, link.Refuse(fsm.CodeNoLeader, "not the leader")
	}
	if err != nil {
		return proposeReply{}, err
	}
	b, err := fsm.MarshalResult(res)
	return proposeReply{Result: b}, err
}

// checkForwarded refuses commands that only the leader may propose, and those of a level that is not in force.
func (p *proposer) checkForwarded(c *consensus, cmd fsm.Command) error {
	if _, ok := cmd.(*fsm.RaiseFeatures); ok {
		return link.Refuse(fsm.CodeInvalid, "only the leader raises the feature level")
	}
	return convertToCallError(p.levels.check(c, p.levelOf(cmd)), "the leader's term has just begun")
}

// convertToCallError prepares an error for the gateway that called the leader. noLeader explains errNotProposed.
func convertToCallError(err error, noLeader string) error {
	var refused *fsm.Error
	switch {
	case errors.Is(err, errNotProposed):
		return link.Refuse(fsm.CodeNoLeader, "%s", noLeader)
	case errors.As(err, &refused):
		return &link.CallError{Code: refused.Code, Message: refused.Message}
	}
	return err
}
