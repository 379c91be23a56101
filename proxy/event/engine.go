package event

import (
	"errors"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
	"github.com/turnout-mqtt/turnout/proxy/internal/aio"
)

// The names of the engines.
const (
	EngineRing     = "io_uring" // epoll, with reads and writes in batches
	EngineEpoll    = "epoll"    // epoll, with plain system calls or batches through Linux AIO
	EnginePortable = "portable" // goroutines
)

// Engine tells how the loops of a group read and write.
type Engine struct {
	Name   string
	Reason string // why EngineEpoll is in use instead of EngineRing
}

// Engine returns what the group chose when it started.
func (g *Group) Engine() Engine { return g.engine }

// chooseEngine prefers io_uring to AIO, and AIO to plain calls.
func (g *Group) chooseEngine() {
	if g.loops[0].poll.ep == nil {
		g.engine = Engine{Name: EnginePortable}
		return
	}
	refusal := errors.New("the configuration turns io_uring off")
	if !g.opts.NoRing {
		refusal = g.openRings(g.opts.MinBatch, func() (ring, error) { return uring.New() })
	}
	if refusal == nil {
		g.engine = Engine{Name: EngineRing}
		return
	}
	g.engine = Engine{EngineEpoll, refusal.Error()}
	// Operators turn io_uring off for a filter that kills on it, and systemd's group @aio covers both interfaces.
	mayKill := g.opts.NoRing && aio.HasSeccompFilter()
	// A batch takes two system calls with AIO, so it pays only at twice the size.
	if g.opts.AIO && !mayKill && !hasSimulatedSockets() &&
		g.openRings(2*g.opts.MinBatch, func() (ring, error) { return aio.New() }) == nil {
		g.engine.Reason += "; batches use Linux AIO"
	}
}

// openRings gives a ring to every loop or to none.
func (g *Group) openRings(least int, open func() (ring, error)) error {
	for _, l := range g.loops {
		r, err := open()
		if err != nil {
			for _, l := range g.loops {
				l.batch.close()
			}
			return err
		}
		b := &l.batch
		b.ring, b.least = r, least
		b.ahead, b.queued = make([]byte, uring.MaxCalls*aheadBytes), make([]byte, 0, queueBytes)
	}
	return nil
}

func (b *batch) close() {
	if b.ring != nil {
		b.ring.Close()
	}
	*b = batch{}
}
