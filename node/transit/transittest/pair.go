// Package transittest plays a hand-over between parts in one process, over a pipe in memory. Tests of the parts
// use it to let an upgrade succeed, or to kill either side. It moves no sessions.
package transittest

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit"
)

// Test is the part of *testing.T that a Pair needs.
type Test interface {
	Context() context.Context
	Fatal(...any)
}

// Pair is an old process and its successor. One of Finish, KillSuccessor and KillOld must end the hand-over.
type Pair struct {
	t         Test
	old, next *transit.Transit
	stop      context.CancelFunc
	following sync.WaitGroup
}

// Start returns when the successor may serve. The parts come in pairs, the old one first.
func Start(t Test, parts ...transit.Part) *Pair {
	var sides [2]transit.Transit
	for i, part := range parts {
		side := &sides[i%2]
		side.Parts, side.Logger = append(side.Parts, part), slog.New(slog.DiscardHandler)
		side.Announce = func(context.Context, time.Duration) {}
	}
	ctx, stop := context.WithCancel(t.Context())
	p := &Pair{t: t, old: &sides[0], next: &sides[1], stop: stop}
	near, far := net.Pipe()
	p.old.Begin(near)
	if err := p.next.Join(ctx, far); err != nil {
		t.Fatal(err)
	}
	if err := p.next.TakeOver(ctx); err != nil {
		t.Fatal(err)
	}
	p.following.Go(func() { p.next.Follow(ctx) })
	return p
}

// Finish lets the hand-over succeed.
func (p *Pair) Finish() {
	p.old.Finish(p.t.Context())
	p.following.Wait()
}

// KillSuccessor lets the old process resume.
func (p *Pair) KillSuccessor() {
	p.stop()
	p.following.Wait()
	p.old.Resume()
}

// KillOld leaves the successor without the last state.
func (p *Pair) KillOld() {
	p.old.Close()
	p.Finish()
}
