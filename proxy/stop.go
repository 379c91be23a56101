package proxy

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/evict"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Drain stops accepting devices and closes perSecond sessions a second, or more if the deadline of ctx requires it.
// Connections in progress may still become sessions, and are closed then. Drain
// returns when no session is left, or with the context's error. reference names other servers for MQTT 5.0 devices (5.0 §4.11); it may be empty.
func (g *Gateway) Drain(ctx context.Context, perSecond int, reference string) error {
	g.stopAccepting()
	g.hurryPending()
	e := session.NewEnding(fsm.CloseDisconnect, relay.CauseDrained)
	e.Reference = reference
	return evict.CloseAllInTime(ctx, g.sessions, perSecond, e, func() bool { return g.pendingCount.Load() > 0 })
}

// CloseDetached closes perSecond sessions a second, until none is left, Options.Detached turns false or ctx ends.
func (g *Gateway) CloseDetached(ctx context.Context, perSecond int) {
	e := session.NewEnding(fsm.CloseDisconnect, relay.CauseDrained)
	for g.detached() && g.sessions.Len() > 0 && ctx.Err() == nil {
		round, cancel := context.WithTimeout(ctx, time.Second)
		_ = evict.CloseAll(round, g.sessions, perSecond, e, nil) // it fails only when the round is over
		cancel()
	}
}

func (g *Gateway) hurryPending() {
	g.carrier.Hurry()
	for _, ls := range g.loops {
		ls.loop.Post(ls.hurry)
	}
}

// stopAccepting closes the listeners.
func (g *Gateway) stopAccepting() {
	g.leaving.Store(true)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.listeners {
		l.close()
	}
}

// Close closes all listeners and connections and writes the bindings that are still queued. It returns when every goroutine has ended, or with the
// context's error; in that case they go on to end in the background. Further calls wait for the first one.
func (g *Gateway) Close(ctx context.Context) error {
	g.mu.Lock()
	was := g.state
	g.state = stateClosed
	g.mu.Unlock()
	if was != stateClosed {
		g.stopAccepting()
		g.cancel()
		go g.end(was == stateOpen)
	}
	select {
	case <-g.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// end does the work of Close.
func (g *Gateway) end(opened bool) {
	defer close(g.ended)
	if opened {
		for _, ls := range g.loops {
			g.pending.Add(1) // until then, a session that ends can leave a lingering connection
			if !ls.loop.Post(func() { ls.close(); g.pending.Done() }) {
				g.pending.Done()
			}
		}
		g.pending.Wait() // after this no session can begin
		g.stopWriting()
		_ = evict.CloseAll(context.Background(), g.sessions, 0, session.NewEnding(fsm.CloseDisconnect, relay.CauseShutdown), nil)
	}
	g.stopWriting()
	g.brokers.Names.Close()
	g.background.Wait()
	if g.events != nil {
		g.events.Close()
	}
	g.carrier.Close()
	if opened {
		g.endConnectionLog()
	}
}
