package directory

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

type outcome int

const (
	succeeds outcome = iota
	successorHangs
	successorCrashes
	oldCrashes
)

func (h *host) renewLeases(ctx context.Context, own *transit.Transit) {
	own.Answer(ctx, []byte(h.id))
	h.locked(func() {
		for _, other := range h.hosts {
			if other.dir != nil && !other.away && other.side == h.side {
				other.transit.Answer(ctx, []byte(h.id))
			}
		}
	})
}

// givePort lets a process accept devices and, unless away is set, reach the other gateways.
func (h *host) givePort(p process, away bool) {
	h.locked(func() {
		for _, c := range h.cables {
			c.Close()
		}
		h.process, h.away, h.cables = p, away, nil
	})
}

// upgrade plays a hand-over. Sessions whose key begins with "stuck" cannot move. meanwhile is called while nobody has
// the port, before the sessions move, and afterwards.
func (h *host) upgrade(end outcome, meanwhile func(phase int)) {
	h.logStep("upgrades", end)
	defer h.logStep("has upgraded")
	old, next := h.process, h.newProcess()
	near, far := net.Pipe()
	old.transit.Begin(near)
	if err := next.transit.Join(h.Context(), far); err != nil {
		h.Fatal(err)
	}
	h.givePort(old, true)
	if meanwhile(0); end == successorHangs {
		next.transit.Close()
		h.givePort(old, false)
		old.transit.Resume()
		return
	}
	h.renewLeases(h.Context(), next.transit)
	if err := next.transit.TakeOver(h.Context()); err != nil {
		h.Fatal(err)
	}
	h.runProcess(&next)
	h.givePort(next, false)
	meanwhile(1)
	h.moveSessions(old, next)
	meanwhile(2)
	endAll := func(p process) {
		h.endSessions(func(s *session.Session, _ *host) bool { return p.sessions.Get(s.ID) == s })
	}
	switch end {
	case successorCrashes:
		next.stopRun()
		endAll(next)
		h.givePort(old, false)
		old.transit.Resume()
		return
	case oldCrashes:
		old.stopRun()
		old.transit.Close()
	}
	endAll(old)
	old.transit.Finish(h.Context())
	old.stopRun()
	old.dir.Leave(h.Context())
	next.transit.Await(h.Context())
}

// moveSessions tells the directories what the tables would.
func (h *host) moveSessions(from, to process) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, p := range []process{from, to} {
		p.sessions.Watch(func(*session.Session, string) {})
		defer p.sessions.Watch(p.dir.publisher.watchSession)
	}
	for s := range from.sessions.Scan(0, false) {
		if !strings.HasPrefix(string(s.Key), "stuck") {
			from.dir.NoteReleased(s)
			s.SessionEnded(nil, relay.Stats{})
			info := session.Info{Key: s.Key, ClientID: s.ClientID(), Place: s.Place, Begun: s.Begun, Since: s.Since()}
			kept := to.sessions.Adopt(info, relay.Pair{})
			to.dir.NoteInherited(kept)
			delete(h.live, s)
			h.live[kept] = h
		}
	}
}

func TestUpgradeReportsNothing(t *testing.T) {
	for _, gateways := range []int{1, 2, 4} {
		runWorld(t, gateways, func(w *world) {
			if gateways == 4 {
				w.hosts[3].crash() // its loss must not be reported again
			}
			w.pass(30 * time.Second)
			running := w.hosts[:min(gateways, 3)]
			for _, h := range running {
				h.connectMany(string(h.id), 10)
				h.connectMany(string(h.id), 5) // these have no online event of their own
				h.adopt(session.Info{Key: fsm.DeviceKey(h.id)})
			}
			w.checkPicture(false)
			before := len(w.events)
			for _, h := range running {
				h.upgrade(successorHangs, func(int) { w.pass(time.Minute) })
				h.upgrade(succeeds, func(int) { w.pass(20 * time.Second) })
				h.upgrade(succeeds, func(int) {})
			}
			if w.checkPicture(false); len(w.events) > before {
				w.Errorf("%d gateways: %v", gateways, w.events[before:])
			}
			w.endSessions(everySession)
			w.checkPicture(false)
		})
	}
}

func TestUpgradeLosesNoEvent(t *testing.T) {
	for _, gateways := range []int{1, 3} {
		for end := range oldCrashes + 1 {
			runWorld(t, gateways, func(w *world) {
				h, other := w.hosts[0], w.hosts[gateways-1]
				for _, prefix := range []string{"kept", "stuck", "leaves"} {
					h.connectMany(prefix, 9)
				}
				other.connectMany("comes", 3)
				h.upgrade(end, func(phase int) {
					h.connect(fmt.Sprint("new", phase), 1)
					h.connect(fmt.Sprint("comes", phase), 1)
					w.endSessions(func(s *session.Session, _ *host) bool { return string(s.Key) == fmt.Sprint("leaves", phase) })
					w.pass(15 * time.Second)
				})
				w.checkPicture(end == oldCrashes)
				for s := range w.live {
					events := w.listEvents(s.Key)
					if slices.ContainsFunc(events, func(e testEvent) bool { return !e.online }) ||
						end != oldCrashes && len(events) > 1 && !strings.HasPrefix(string(s.Key), "comes") {
						w.Errorf("%d gateways, outcome %d: %v", gateways, end, events)
					}
				}
				if lost := w.listChanges(GatewayLost); len(lost) > 0 {
					w.Errorf("lost: %v", lost)
				}
			})
		}
	}
}

func TestInheritedEventsAreRepeatedIfDropped(t *testing.T) {
	for _, arrivals := range []int{0, 50} {
		runWorld(t, 2, func(w *world) {
			h := w.hosts[0]
			h.connectMany("leaves", 5)
			w.pass(time.Second)
			w.locked(func() { w.down, w.buffer = true, 20 })
			w.endSessions(everySession)
			w.pass(10 * time.Second)
			h.upgrade(succeeds, func(int) {})
			w.pass(10 * time.Second)
			h.connectMany("arrives", arrivals)
			w.locked(func() { w.down = false })
			if w.checkPicture(false); len(w.listOffline()) != 5 {
				w.Errorf("offline: %v", w.listOffline())
			}
		})
	}
}

// TestRandomUpgrades has devices move and partitions change during upgrades. Odd seeds add crashes of old processes.
func TestRandomUpgrades(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 2))
			runWorld(t, 1+rng.IntN(4), func(w *world) {
				stir := func(int) {
					for range rng.IntN(10) {
						h := w.hosts[rng.IntN(len(w.hosts))]
						key := fmt.Sprint([]string{"d", "stuck"}[rng.IntN(2)], rng.IntN(5))
						switch n := rng.IntN(20); {
						case n < 10:
							h.logStep("accepts", key)
							h.connect(key, fsm.NodeID(1+rng.IntN(2)))
						case n < 13:
							w.endSessions(func(s *session.Session, _ *host) bool { return string(s.Key) == key })
						case n < 14:
							h.moveToSide(rng.IntN(3) / 2)
						default:
							w.pass(time.Duration(1+rng.IntN(1<<(6+rng.IntN(9)))) * time.Millisecond)
						}
					}
				}
				for range 6 {
					stir(0)
					w.hosts[rng.IntN(len(w.hosts))].upgrade(outcome(rng.IntN(3+int(seed%2))), stir)
				}
				for _, h := range w.hosts {
					h.moveToSide(0)
				}
				w.checkPicture(seed%2 == 1)
				w.endSessions(everySession)
				w.checkPicture(seed%2 == 1)
			})
		})
	}
}
