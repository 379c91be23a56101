package fleet

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// Limits of a query to all gateways.
const (
	maxAtOnce  = 32              // gateways that are asked at a time, and so the answers in flight
	answerWait = 2 * time.Second // for one answer
	queryWait  = 5 * time.Second // for the answers of all gateways to one question
)

// Asker sends a question to one gateway of the roster, which may be this one. *peer.Peer is one.
type Asker interface {
	Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error)
}

// gateways asks the gateways of the roster.
type gateways struct {
	tables *fsm.Tables
	asker  Asker
	wait   time.Duration // for one answer
}

// unknownGateways stands for the fleet until this gateway has its tables. It never answers, so no answer looks complete.
const unknownGateways fsm.GatewayID = "unknown"

// roster returns the gateways that a complete answer needs, sorted.
func (g *gateways) roster() []fsm.GatewayID {
	if ids := g.listKnown(); len(ids) > 0 {
		return ids
	}
	return []fsm.GatewayID{unknownGateways}
}

// listKnown returns the ids of the gateways in the tables, sorted.
func (g *gateways) listKnown() []fsm.GatewayID {
	rows := g.tables.Topology().Gateways
	ids := make([]fsm.GatewayID, len(rows))
	for i := range rows {
		ids[i] = rows[i].ID
	}
	return ids
}

// each calls f for every id, for at most maxAtOnce at a time, and returns when all calls have returned. missing are the ids for which f
// failed, in the order of ids.
func (g *gateways) each(ctx context.Context, ids []fsm.GatewayID, f func(context.Context, fsm.GatewayID) error) (missing []fsm.GatewayID) {
	failed := make([]bool, len(ids))
	slots := make(chan struct{}, maxAtOnce)
	var running sync.WaitGroup
	for i, id := range ids {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			failed[i] = ctx.Err() != nil || f(ctx, id) != nil
		})
	}
	running.Wait()
	for i, id := range ids {
		if failed[i] {
			missing = append(missing, id)
		}
	}
	return missing
}

// ask sends one question to one gateway and waits for its answer. The error is an *fsm.Error, api.ErrUnreachable or that of ctx.
func ask[Reply any](ctx context.Context, g *gateways, id fsm.GatewayID, call string, request any) (reply Reply, err error) {
	ctx, cancel := context.WithTimeout(ctx, g.wait)
	defer cancel()
	b, err := encode(request)
	if err != nil {
		return reply, err
	}
	b, err = g.asker.Ask(ctx, id, call, b)
	if errors.Is(err, peer.ErrUnreachable) {
		return reply, api.ErrUnreachable
	}
	if err != nil {
		return reply, err
	}
	return reply, decode(b, &reply)
}

// answer is what one gateway replied.
type answer[Reply any] struct {
	gateway fsm.GatewayID
	reply   Reply
}

// askAll sends one question to every gateway of the roster. The answers are sorted by gateway; missing are the gateways without one.
func askAll[Reply any](ctx context.Context, g *gateways, call string, request any) (answers []answer[Reply], missing []fsm.GatewayID) {
	ctx, cancel := context.WithTimeout(ctx, queryWait)
	defer cancel()
	var mu sync.Mutex // guards answers
	missing = g.each(ctx, g.roster(), func(ctx context.Context, id fsm.GatewayID) error {
		reply, err := ask[Reply](ctx, g, id, call, request)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		answers = append(answers, answer[Reply]{id, reply})
		return nil
	})
	slices.SortFunc(answers, func(a, b answer[Reply]) int { return cmp.Compare(a.gateway, b.gateway) })
	return answers, missing
}

// coverage tells the reader of an answer which gateways it does not cover.
func coverage(missing []fsm.GatewayID) client.Coverage {
	c := client.Coverage{Partial: len(missing) > 0}
	for _, id := range missing {
		c.Missing = append(c.Missing, string(id))
	}
	return c
}
