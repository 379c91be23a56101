package event

import (
	"bytes"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// onEachPair runs a test on a group of two loops, with and without io_uring.
func onEachPair(t *testing.T, f func(t *testing.T, g *Group, p *pair)) {
	onEach(t, func(t *testing.T, g *Group) {
		p := g.loops[0].pair
		if (p == nil) != (g.Engine().Name == EnginePortable) {
			t.Fatalf("the pair is %v", p)
		}
		if p != nil {
			f(t, g, p)
		}
	})
}

// setSharing overrides the verdict on the load for the next hour.
func setSharing(t *testing.T, p *pair, share bool) {
	on(t, p.guest, func() { p.startWindow(time.Now().Add(time.Hour), share) })
}

func isJoined(t *testing.T, p *pair) (joined bool) {
	on(t, p.host, func() { joined = p.joined })
	return joined
}

// join repeats its request, because a stall of the machine splits a pair.
func join(t *testing.T, p *pair) {
	eventually(t, "the pair to join", func() bool {
		setSharing(t, p, true)
		return isJoined(t, p)
	})
}

func TestSharingFollowsTheLoad(t *testing.T) {
	const ms = time.Millisecond
	now := time.Now()
	p := &pair{host: &Loop{}, guest: &Loop{}, windowStart: now}
	for _, step := range []struct {
		name               string
		after, host, guest time.Duration
		want               bool
	}{
		{"the first window has not ended", 400 * ms, 40 * ms, 40 * ms, false},
		{"partial load", 100 * ms, 0, 0, true},
		{"a verdict holds for its window", 100 * ms, 100 * ms, 100 * ms, true},
		{"the load of both loops counts", 400 * ms, 10 * ms, 10 * ms, false},
		{"partial load on one loop", 500 * ms, 100 * ms, 0, true},
		{"almost idle", 500 * ms, 5 * ms, 5 * ms, false},
		{"a long window", time.Minute, 50 * ms, 50 * ms, false},
	} {
		now = now.Add(step.after)
		p.host.work.Add(int64(step.host))
		p.guest.work.Add(int64(step.guest))
		if got := p.sharingPays(now); got != step.want {
			t.Errorf("%s: sharing pays: %v", step.name, got)
		}
	}
}

func TestPartialLoadJoinsAPair(t *testing.T) {
	t.Parallel()
	onEachPair(t, func(t *testing.T, _ *Group, p *pair) {
		for limit := time.Now().Add(patience); !isJoined(t, p); {
			if time.Now().After(limit) {
				t.Fatal("the pair does not join")
			}
			var work time.Duration
			on(t, p.guest, func() {
				time.Sleep(5 * time.Millisecond)
				work = time.Since(p.guest.Now())
			})
			time.Sleep(3 * work) // a quarter of full load, on a machine of any speed
		}
	})
}

func TestEachLoopHasOnePartnerAtMost(t *testing.T) {
	g, err := New(Options{Loops: 5})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	for host, guest := range map[int]int{0: 3, 1: 4} {
		if p := g.loops[host].pair; p == nil || p != g.loops[guest].pair || p.host.index != host || p.guest.index != guest {
			t.Errorf("loop %d does not host loop %d", host, guest)
		}
	}
	if g.loops[2].pair != nil {
		t.Error("the odd loop has a partner")
	}
}

// TestSharedGoroutineWakesForEitherLoop offers one cause at a time, so that no other can wake the goroutine for it.
func TestSharedGoroutineWakesForEitherLoop(t *testing.T) {
	onEachPair(t, func(t *testing.T, g *Group, p *pair) {
		for _, l := range g.loops {
			ran := make(chan struct{}, 1)
			report := func() { ran <- struct{}{} }

			join(t, p)
			eventually(t, "the host to wait", p.host.asleep.Load)
			l.Post(report)
			wait(t, ran, "the posted function")

			join(t, p)
			l.Post(func() { l.Arm(&Timer{Fire: report}, l.Now().Add(3*tick)) })
			wait(t, ran, "the timer")
		}
	})
}

func TestSurgeSplitsAPair(t *testing.T) {
	onEachPair(t, func(t *testing.T, g *Group, p *pair) {
		for _, l := range g.loops {
			join(t, p)
			on(t, l, func() { time.Sleep(splitAbove) }) // a long round
			// The guest can answer during a round of the host only on its own goroutine.
			on(t, p.host, func() { on(t, p.guest, func() {}) })
		}
	})
}

func TestEitherLoopOfAPairStopsFirst(t *testing.T) {
	for first := range 2 {
		onEachPair(t, func(t *testing.T, g *Group, p *pair) {
			join(t, p)
			g.loops[first].stop()
			eventually(t, "the loop to close", func() bool { return !g.loops[first].Post(func() {}) })
			on(t, g.loops[1-first], func() {})
		})
	}
}

// TestStreamsSurviveJoinsAndSplits echoes on both loops while these change goroutines.
func TestStreamsSurviveJoinsAndSplits(t *testing.T) {
	onEachPair(t, func(t *testing.T, g *Group, p *pair) {
		const sessions, changes = 64, 15 // enough sessions for the balance of accepting to use both loops
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) { c.SetHandler(handler(echo)) })
		var clients sync.WaitGroup
		var echoes atomic.Int64
		done := make(chan struct{})
		defer clients.Wait()
		defer close(done)
		join(t, p)
		for i := range sessions {
			c := dial(t, addr)
			clients.Go(func() { checkEchoes(t, c, byte(i), &echoes, done) })
		}
		eventually(t, "connections on both loops", func() bool { return p.host.load.Load() > 0 && p.guest.load.Load() > 0 })
		awaitEchoes := func() {
			before := echoes.Load()
			eventually(t, "more echoes", func() bool { return echoes.Load() > before+sessions })
		}
		for range changes {
			join(t, p)
			awaitEchoes()
			setSharing(t, p, false)
			eventually(t, "the pair to split", func() bool { return !isJoined(t, p) })
			awaitEchoes()
		}
		join(t, p)
	})
}

// checkEchoes sends random messages one by one until done is closed.
func checkEchoes(t *testing.T, c io.ReadWriter, seed byte, echoes *atomic.Int64, done <-chan struct{}) {
	source := rand.NewChaCha8([32]byte{seed})
	r := rand.New(source)
	for {
		sent := make([]byte, 1+r.IntN(1<<r.IntN(15)))
		_, _ = source.Read(sent)
		got := make([]byte, len(sent))
		_, err := c.Write(sent)
		if err == nil {
			_, err = io.ReadFull(c, got)
		}
		if err != nil || !bytes.Equal(got, sent) {
			t.Errorf("seed %d: wrong echo of %d bytes: %v", seed, len(sent), err)
			return
		}
		echoes.Add(1)
		select {
		case <-done:
			return
		case <-time.After(time.Duration(r.IntN(5000)) * time.Microsecond): // the pace of a device
		}
	}
}
