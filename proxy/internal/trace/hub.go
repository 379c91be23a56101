// Package trace shows the MQTT packets of single clients of one gateway.
//
// A reader starts a trace with [Hub.Poll], and keeps it alive by polling again. Each connection with the trace's key
// passes its bytes to a [Conn], which splits them into packets and queues a [Line] for each. Secrets are removed before
// a line is queued. A connection never waits for a reader: lines over the limits are counted and dropped.
//
// The order of locks is Hub.mu, Conn.mu, trace.mu.
package trace

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	maxTraces = 16
	// MaxConns is how many connections one trace follows at a time. A whole fleet of devices may share a key.
	MaxConns = 32
	// lease is how long a trace outlives its last poll.
	lease = 10 * time.Second
)

// ErrFull refuses a trace because the gateway runs too many.
var ErrFull = errors.New("too many traces are running")

// Request starts a trace, or continues the one with its ID.
type Request struct {
	ID       uint64            `cbor:"1,keyasint"`
	Key      fsm.DeviceKey     `cbor:"2,keyasint"`
	Payloads bool              `cbor:"3,keyasint,omitempty"`
	Limited  bool              `cbor:"4,keyasint,omitempty"` // to the devices of Clusters
	Clusters []fsm.ClusterName `cbor:"5,keyasint,omitempty"`
	Hold     bool              `cbor:"6,keyasint,omitempty"` // the reader is busy, so only renew the lease
	Stop     bool              `cbor:"7,keyasint,omitempty"` // return the last lines
}

// Covers reports whether the trace may show a connection.
func (r *Request) Covers(c *Client) bool {
	return r.Key == c.Key && (!r.Limited || c.Cluster != "" && slices.Contains(r.Clusters, c.Cluster))
}

// Batch has the lines since the last poll.
type Batch struct {
	// Epoch changes when the gateway had forgotten the trace. It is 0 in the answer to a Stop that found none.
	Epoch uint64 `cbor:"1,keyasint"`
	// From and To count all lines, dropped or not, before and after this batch. They reveal a lost batch.
	From  uint64 `cbor:"2,keyasint"`
	To    uint64 `cbor:"3,keyasint"`
	Lines []Line `cbor:"4,keyasint,omitempty"`
}

// Hub has the running traces of a gateway. The zero value is ready.
type Hub struct {
	// AttachSessions calls Conn.Attach for the running device sessions that a new trace covers. It may be nil.
	AttachSessions func(context.Context, *Request)

	traces atomic.Pointer[[]*trace] // replaced under mu

	mu      sync.Mutex
	streams map[*Conn]bool
}

func (h *Hub) listTraces() []*trace {
	if all := h.traces.Load(); all != nil {
		return *all
	}
	return nil
}

// Active reports whether any trace runs. It takes no lock.
func (h *Hub) Active() bool { return len(h.listTraces()) > 0 }

// Wants reports whether a trace covers a connection. It takes no lock.
func (h *Hub) Wants(c *Client) bool {
	return slices.ContainsFunc(h.listTraces(), func(t *trace) bool { return t.request.Covers(c) })
}

// Poll returns the new lines of a trace, which it starts if necessary. The only error is ErrFull.
func (h *Hub) Poll(ctx context.Context, r Request) (Batch, error) {
	t, isNew, err := h.renewTrace(r)
	switch {
	case t == nil:
		return Batch{}, err
	case r.Stop:
		h.stopTrace(t)
	case isNew && h.AttachSessions != nil:
		h.AttachSessions(ctx, &r)
	}
	return t.takeBatch(r.Hold), nil
}

func (h *Hub) renewTrace(r Request) (_ *trace, isNew bool, _ error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := h.listTraces()
	switch i := slices.IndexFunc(all, func(t *trace) bool { return t.request.ID == r.ID }); {
	case i >= 0:
		all[i].expiry.Reset(lease)
		return all[i], false, nil
	case r.Stop:
		return nil, false, nil
	case len(all) >= maxTraces:
		return nil, false, ErrFull
	}
	t := &trace{request: r, epoch: rand.Uint64() | 1, credit: maxCredit, conns: map[*Conn]bool{}}
	t.expiry = time.AfterFunc(lease, func() { h.stopTrace(t) })
	h.traces.Store(new(append(slices.Clone(all), t)))
	for c := range h.streams {
		if r.Covers(&c.client) {
			c.Attach()
		}
	}
	return t, true, nil
}

func (h *Hub) stopTrace(t *trace) {
	h.mu.Lock()
	defer h.mu.Unlock()
	t.expiry.Stop()
	h.traces.Store(new(slices.DeleteFunc(slices.Clone(h.listTraces()), func(other *trace) bool { return other == t })))
	for c := range t.takeConns() {
		c.detach(t)
	}
}
