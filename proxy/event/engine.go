package event

import "github.com/turnout-mqtt/turnout/proxy/event/uring"

// The names of the engines.
const (
	EngineRing     = "io_uring" // epoll, with reads and writes in batches
	EngineEpoll    = "epoll"    // epoll, with a system call for each read and write
	EnginePortable = "portable" // goroutines
)

// Engine tells how the loops of a group read and write.
type Engine struct {
	Name   string
	Reason string // why EngineEpoll is in use instead of EngineRing
}

// Engine returns what the group chose when it started.
func (g *Group) Engine() Engine { return g.engine }

// chooseEngine gives a ring to every loop or to none.
func (g *Group) chooseEngine() {
	switch {
	case g.loops[0].poll.ep == nil:
		g.engine = Engine{Name: EnginePortable}
		return
	case g.opts.NoRing:
		g.engine = Engine{EngineEpoll, "the configuration turns io_uring off"}
		return
	}
	for _, l := range g.loops {
		if err := l.batch.openRing(g.opts.MinBatch); err != nil {
			for _, l := range g.loops {
				l.batch.close()
			}
			g.engine = Engine{EngineEpoll, err.Error()}
			return
		}
	}
	g.engine = Engine{Name: EngineRing}
}

func (b *batch) openRing(least int) error {
	r, err := uring.New()
	if err != nil {
		return err
	}
	b.ring, b.least = r, least
	b.ahead, b.queued = make([]byte, uring.MaxCalls*aheadBytes), make([]byte, 0, queueBytes)
	return nil
}

func (b *batch) close() {
	if b.ring != nil {
		b.ring.Close()
	}
	*b = batch{}
}
