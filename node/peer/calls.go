package peer

import (
	"context"
	"net"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// Call answers one named question of another gateway of the cluster, or of this one.
type Call = link.NamedCall

// Bounds of named calls, in bytes.
const (
	MaxCallRequest = link.MaxCallRequest
	MaxCallReply   = link.MaxCallReply
)

// ErrUnreachable says that a call cannot have reached the other gateway.
var ErrUnreachable = link.ErrUnreachable

// Reply is what one gateway answered to AskAll.
type Reply = rpc.RawReply

// Ask has one gateway of the roster, which may be this one, answer a named call. Without a deadline in ctx it waits 10 s for the answer.
// The error is
//   - an *fsm.Error of the call itself; fsm.ErrNotFound also if the roster has no such gateway, fsm.ErrUnsupported also if the gateway's release
//     does not know the call, fsm.ErrInvalid also if the request is over MaxCallRequest;
//   - ErrUnreachable if the call was not sent;
//   - fsm.ErrUnknown if it was sent and no answer came.
func (p *Peer) Ask(ctx context.Context, id fsm.GatewayID, name string, request []byte) ([]byte, error) {
	row, ok := p.tables.Topology().Gateway(id)
	if !ok && id != p.id {
		return nil, fsm.NewError(fsm.CodeNotFound, "id", "no such gateway")
	}
	ctx, cancel := p.bound(ctx, applyWait)
	defer cancel()
	return p.link.Ask(ctx, link.Target{ID: id, Address: row.PeerAddress}, name, request)
}

// AskAll asks every gateway of the roster at once, including this one if it is there. It returns when each has answered or failed, at the latest
// when ctx ends. Replies are in the order of the roster, sorted by id.
func (p *Peer) AskAll(ctx context.Context, name string, request []byte) []Reply {
	ids := (&rpc.Gateways{Tables: p.tables}).Known()
	ask := func(ctx context.Context, id fsm.GatewayID) ([]byte, error) { return p.Ask(ctx, id, name, request) }
	replies := make([]Reply, len(ids))
	for i, a := range rpc.Gather(ctx, ids, len(ids), ask) {
		replies[i] = Reply{ID: a.Gateway, Body: a.Reply, Err: a.Err}
	}
	return replies
}

// Guests serves clients of the peer port that come for a certificate.
type Guests = link.Guests

// StreamHandler serves a stream that another gateway of the cluster opened.
type StreamHandler = link.StreamHandler

// OpenStream opens a named stream to another gateway of the roster. ctx limits only the opening. The caller closes the
// connection.
func (p *Peer) OpenStream(ctx context.Context, id fsm.GatewayID, name string) (net.Conn, error) {
	row, ok := p.tables.Topology().Gateway(id)
	if !ok {
		return nil, fsm.NewError(fsm.CodeNotFound, "id", "no such gateway")
	}
	return p.link.OpenStream(ctx, link.Target{ID: id, Address: row.PeerAddress}, name)
}

// Alive reports whether gossip shows a gateway as running.
func (p *Peer) Alive(id fsm.GatewayID) bool {
	if p.gossip == nil {
		return false
	}
	m, _ := p.gossip.Find(id)
	return m.Alive
}
