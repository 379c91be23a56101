package transit

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"
)

// Part has state that must outlive the old process.
type Part interface {
	// BeginHandOver runs in the old process, and registers what the successor may ask.
	BeginHandOver(*Link)
	// JoinHandOver runs in the successor, before other gateways can reach it.
	JoinHandOver(*Link) error
	// EndHandOver runs in the process that goes on, which has all sessions by now. In the successor, calls still work
	// unless the old process has crashed.
	EndHandOver(*Link)
}

const (
	callSplit  = "split"  // the successor is about to serve devices
	callFinish = "finish" // the old process has no sessions left
	callPing   = "ping"
	// frozenLimit is the silence after which a successor gives the old process up.
	frozenLimit = 30 * time.Second
)

// Transit leads the parts of one process through hand-overs. Set the exported fields first.
type Transit struct {
	Leases
	Parts []Part // they are called in this order
	// Announce sends LeaseCall to all gateways, including this one. away is for how long this one has been out of reach.
	Announce func(ctx context.Context, away time.Duration)
	// Yield is called in the old process when the successor is about to serve. It may be nil.
	Yield  func(context.Context)
	Logger *slog.Logger

	mu      sync.Mutex // guards current
	current *handOver  // the latest one; nil before the first
}

type handOver struct {
	link     *Link
	finished chan struct{} // closed when the old process has no sessions left
	ended    chan struct{} // closed when this process is the whole gateway
	running  sync.WaitGroup
}

func (t *Transit) replaceCurrent(l *Link) *handOver {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.current = &handOver{link: l, finished: make(chan struct{}), ended: make(chan struct{})}
	return t.current
}

func (t *Transit) readCurrent() *handOver {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current
}

// Begin starts a hand-over in the old process, and owns conn from now on. Resume or Finish must follow.
func (t *Transit) Begin(conn net.Conn) {
	l := newLink(conn, false)
	h := t.replaceCurrent(l)
	for _, p := range t.Parts {
		p.BeginHandOver(l)
	}
	Offer(l, callPing, func() None { return None{} })
	Handle(l, callSplit, func(ctx context.Context, _ None) (None, error) {
		if l.split.Store(true); t.Yield != nil {
			t.Yield(ctx)
		}
		return None{}, nil
	})
	l.start()
	t.renewLease(0)
	h.running.Go(func() { t.keepLease(l, h.finished) }) // also after the successor's death, while Raft reopens
}

// Resume lets the old process go on alone. The successor must be dead.
func (t *Transit) Resume() {
	h := t.readCurrent()
	h.link.close()
	close(h.finished)
	t.endParts(h)
	h.running.Wait()
}

// Finish lets the successor fetch the last state of the old process, whose sessions must all have moved or ended.
func (t *Transit) Finish(ctx context.Context) {
	h := t.readCurrent()
	close(h.finished)
	if _, err := Call[None](ctx, h.link, callFinish, None{}); err != nil {
		t.Logger.Warn("the successor did not take the last reports", "error", err)
	}
	h.link.close()
	h.running.Wait()
}

// Join starts a hand-over in the successor, and owns conn from now on. Close must follow, also after an error.
func (t *Transit) Join(ctx context.Context, conn net.Conn) error {
	l := newLink(conn, true)
	h := t.replaceCurrent(l)
	Handle(l, callFinish, func(ctx context.Context, _ None) (None, error) {
		close(h.finished)
		return None{}, awaitClosed(ctx, h.ended)
	})
	l.start()
	defer context.AfterFunc(ctx, l.end)()
	for _, p := range t.Parts {
		if err := p.JoinHandOver(l); err != nil {
			return err
		}
	}
	return nil
}

// TakeOver tells the old process that the successor is about to serve devices. Follow must run afterwards.
func (t *Transit) TakeOver(ctx context.Context) error {
	_, err := Call[None](ctx, t.readCurrent().link, callSplit, None{})
	return err
}

// Follow ends the successor's hand-over once the old process has finished, crashed or frozen. It gives up when ctx
// ends. In a process that is no successor, it returns at once.
func (t *Transit) Follow(ctx context.Context) {
	h := t.readCurrent()
	if h == nil || !h.link.successor {
		return
	}
	l := h.link
	defer h.running.Wait()
	defer l.close()
	defer context.AfterFunc(ctx, l.end)()
	h.running.Go(func() { t.renewLease(0); t.keepLease(l, l.life.Done()) })
	h.running.Go(l.endWhenFrozen)
	if awaitClosed(l.life, h.finished) != nil {
		if ctx.Err() != nil {
			return // the old process may go on
		}
		t.Logger.Warn("the old process ended without passing on its last reports")
	}
	t.endParts(h)
	<-l.life.Done() // the old process closes the link when it has the reply
}

// Await returns when this process is the whole gateway.
func (t *Transit) Await(ctx context.Context) error {
	if h := t.readCurrent(); h != nil {
		return awaitClosed(ctx, h.ended)
	}
	return nil
}

// Close cuts the link to the other process, if there is one.
func (t *Transit) Close() {
	if h := t.readCurrent(); h != nil {
		h.link.close()
	}
}

func (t *Transit) endParts(h *handOver) {
	for _, p := range t.Parts {
		p.EndHandOver(h.link)
	}
	close(h.ended)
}

func (t *Transit) keepLease(l *Link, stop <-chan struct{}) {
	for began := time.Now(); pauseUnless(stop); {
		if l.Split() && l.life.Err() == nil {
			began = time.Now()
		}
		t.renewLease(time.Since(began))
	}
}

func (t *Transit) renewLease(away time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), renewPause)
	defer cancel()
	t.Announce(ctx, away)
}

// endWhenFrozen keeps a stopped process from holding up the reports of the fleet.
func (l *Link) endWhenFrozen() {
	for pauseUnless(l.life.Done()) {
		ctx, cancel := context.WithTimeout(l.life, frozenLimit)
		if _, err := Call[None](ctx, l, callPing, None{}); errors.Is(err, context.DeadlineExceeded) {
			l.end()
		}
		cancel()
	}
}

func pauseUnless(stop <-chan struct{}) bool {
	select {
	case <-stop:
		return false
	case <-time.After(renewPause):
		return true
	}
}

func awaitClosed(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
