package locate

import (
	"context"
	"fmt"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
)

// maxSearches is how many searches run at a time. Forwarded writes use the same connections between gateways, and must
// not queue behind the messages of an application.
const maxSearches = 3

// Batcher joins the searches that wait for their turn, so that a busy gateway makes few large calls.
type Batcher struct {
	search func(context.Context, []fsm.DeviceKey, []fsm.GatewayID) []fleet.Whereabouts
	turns  chan struct{}

	mu      sync.Mutex        // guards waiting, and the keys of its batches
	waiting map[string]*batch // by the gateways to ask
}

type batch struct {
	keys  []fsm.DeviceKey
	done  chan struct{}
	found []fleet.Whereabouts // nil if its first caller gave up
}

// NewBatcher returns a Batcher around [fleet.Fleet.LocateAt].
func NewBatcher(search func(context.Context, []fsm.DeviceKey, []fsm.GatewayID) []fleet.Whereabouts) *Batcher {
	return &Batcher{search: search, turns: make(chan struct{}, maxSearches), waiting: map[string]*batch{}}
}

// LocateAt is for [Options]. The first caller of a batch carries it out.
func (q *Batcher) LocateAt(ctx context.Context, key fsm.DeviceKey, ids []fsm.GatewayID) ([]fleet.Location, bool) {
	name := fmt.Sprint(ids)
	q.mu.Lock()
	b := q.waiting[name]
	if b == nil || len(b.keys) == fleet.MaxLocateKeys {
		b = &batch{done: make(chan struct{})}
		q.waiting[name] = b
	}
	position := len(b.keys)
	b.keys = append(b.keys, key)
	q.mu.Unlock()
	if position == 0 {
		q.runBatch(ctx, name, b, ids)
	}
	select {
	case <-b.done:
		if b.found != nil {
			return b.found[position].At, b.found[position].Complete
		}
	case <-ctx.Done():
	}
	return nil, false
}

func (q *Batcher) runBatch(ctx context.Context, name string, b *batch, ids []fsm.GatewayID) {
	defer close(b.done)
	select {
	case q.turns <- struct{}{}:
		defer func() { <-q.turns }()
	case <-ctx.Done():
	}
	q.mu.Lock()
	if q.waiting[name] == b {
		delete(q.waiting, name)
	}
	q.mu.Unlock()
	if ctx.Err() == nil {
		b.found = q.search(context.WithoutCancel(ctx), b.keys, ids) // others wait for it, and it has its own timeout
	}
}
