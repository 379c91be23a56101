package event

import (
	"testing"
	"time"
)

func TestWaitsAreShortOnlyWithTraffic(t *testing.T) {
	const forever = -1
	p, now := &poller{ep: &epoll{}}, time.Now()
	for _, step := range []struct {
		name        string
		after       time.Duration
		events      int
		asked, want time.Duration
	}{
		{"a new loop sleeps", 0, 0, forever, forever},
		{"an event shortens the wait", time.Hour, 1, forever, shortWait},
		{"so does one before a distant timer", 0, 1, time.Minute, shortWait},
		{"a near timer is not delayed", 0, 1, time.Millisecond, time.Millisecond},
		{"a backlog does not wait", 0, 1, 0, 0},
		{"a pause keeps the waits short", idleAfter / 2, 0, forever, shortWait},
		{"an idle loop sleeps again", idleAfter / 2, 0, forever, forever},
	} {
		now, p.ep.last = now.Add(step.after), step.events
		if got := p.keepProcessor(now, 0, step.asked); got != step.want {
			t.Errorf("%s: waits %v, want %v", step.name, got, step.want)
		}
	}
}

func TestConnectsAreNotDelayedForBatches(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		accepted := make(chan *Conn, 1)
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			l := c.Loop()
			if got := l.mayOfferCPU(); got != (g.Engine().Name == EngineRing) {
				t.Errorf("before the first connection, the loop offers its CPU: %v", got)
			}
			if l.register(); l.mayOfferCPU() {
				t.Error("the loop offers its CPU right after a new connection")
			}
			accepted <- c
		})
		dial(t, addr)
		wait(t, accepted, "the connection")
	})
}
