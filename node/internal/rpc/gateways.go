package rpc

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Limits of a question to all gateways.
const (
	MaxAtOnce    = 32              // gateways that are asked at a time
	QueryTimeout = 5 * time.Second // for all their answers
)

// unknownGateways stands for the fleet until this gateway has its tables. It never answers, so no answer looks complete.
const unknownGateways fsm.GatewayID = "unknown"

// Gateways is the fleet, as one gateway reaches it.
type Gateways struct {
	Tables *fsm.Tables
	Asker
}

// Known returns the gateways in the tables, sorted.
func (g *Gateways) Known() []fsm.GatewayID {
	rows := g.Tables.Topology().Gateways
	ids := make([]fsm.GatewayID, len(rows))
	for i := range rows {
		ids[i] = rows[i].ID
	}
	return ids
}

// Roster returns the gateways that a complete answer needs, sorted. It is never empty.
func (g *Gateways) Roster() []fsm.GatewayID {
	if ids := g.Known(); len(ids) > 0 {
		return ids
	}
	return []fsm.GatewayID{unknownGateways}
}

// Alive reports whether gossip shows a gateway as running. It is false if the Asker has no gossip.
func (g *Gateways) Alive(id fsm.GatewayID) bool {
	gossip, ok := g.Asker.(interface{ Alive(fsm.GatewayID) bool })
	return ok && gossip.Alive(id)
}

// Answer is what one gateway replied, or why it did not.
type Answer[Reply any] struct {
	Gateway fsm.GatewayID
	Reply   Reply
	Err     error
}

// Gather is the one function that asks several gateways. It calls ask for atOnce of them at a time, and returns when
// all calls have returned. The answers are in the order of ids. Once ctx has ended, it asks no further gateway.
func Gather[Reply any](
	ctx context.Context, ids []fsm.GatewayID, atOnce int, ask func(context.Context, fsm.GatewayID) (Reply, error),
) []Answer[Reply] {
	answers, slots := make([]Answer[Reply], len(ids)), make(chan struct{}, atOnce)
	var running sync.WaitGroup
	for i, id := range ids {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			a := &answers[i]
			if a.Gateway, a.Err = id, ctx.Err(); a.Err == nil {
				a.Reply, a.Err = ask(ctx, id)
			}
		})
	}
	running.Wait()
	return answers
}

// Split separates the answers from the gateways that gave none.
func Split[Reply any](all []Answer[Reply]) (answers []Answer[Reply], missing []fsm.GatewayID) {
	for _, a := range all {
		if a.Err != nil {
			missing = append(missing, a.Gateway)
		} else {
			answers = append(answers, a)
		}
	}
	return answers, missing
}

// Each is [Gather] for a function that uses the replies itself. It returns the gateways for which f failed.
func Each(ctx context.Context, ids []fsm.GatewayID, f func(context.Context, fsm.GatewayID) error) (missing []fsm.GatewayID) {
	_, missing = Split(Gather(ctx, ids, MaxAtOnce, func(ctx context.Context, id fsm.GatewayID) (None, error) {
		return None{}, f(ctx, id)
	}))
	return missing
}

// AskEach makes the call at all these gateways at the same time.
func (m Method[Request, Reply]) AskEach(ctx context.Context, a Asker, ids []fsm.GatewayID, r Request) []Answer[Reply] {
	return Gather(ctx, ids, len(ids), func(ctx context.Context, id fsm.GatewayID) (Reply, error) { return m.Ask(ctx, a, id, r) })
}

// AskAll makes the call at every gateway of the roster, within QueryTimeout. Both results are sorted by gateway.
func (m Method[Request, Reply]) AskAll(
	ctx context.Context, g *Gateways, r Request,
) (answers []Answer[Reply], missing []fsm.GatewayID) {
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
	defer cancel()
	return Split(Gather(ctx, g.Roster(), MaxAtOnce, func(ctx context.Context, id fsm.GatewayID) (Reply, error) {
		return m.Ask(ctx, g, id, r)
	}))
}

// RawReply is an Answer before it is decoded.
type RawReply struct {
	ID   fsm.GatewayID
	Body []byte
	Err  error // as of peer.Peer.Ask
}

// Broadcaster sends a request to all gateways in the tables at the same time. *peer.Peer is one.
type Broadcaster interface {
	AskAll(ctx context.Context, call string, request []byte) []RawReply
}

// Broadcast is [Method.AskEach] for the gateways that b knows. It returns no answers before b has its tables.
func (m Method[Request, Reply]) Broadcast(ctx context.Context, b Broadcaster, r Request) (answers []Answer[Reply]) {
	body, err := m.EncodeRequest(r)
	if err != nil {
		return []Answer[Reply]{{Gateway: unknownGateways, Err: err}}
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(m.Timeout, DefaultTimeout))
	defer cancel()
	for _, raw := range b.AskAll(ctx, m.Name, body) {
		reply, err := m.decodeReply(raw.Body, raw.Err)
		answers = append(answers, Answer[Reply]{raw.ID, reply, err})
	}
	return answers
}

// Coverage tells a client of the admin API which gateways an answer lacks.
func Coverage(missing []fsm.GatewayID) client.Coverage {
	c := client.Coverage{Partial: len(missing) > 0}
	for _, id := range missing {
		c.Missing = append(c.Missing, string(id))
	}
	return c
}
