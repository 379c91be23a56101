package directory

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

var seeds = flag.Uint64("seeds", 12, "number of random histories")

func everySession(*session.Session, *host) bool { return true }

// TestRandomHistories mixes devices with partitions, restarts and a receiver that is down. Odd seeds add crashes.
func TestRandomHistories(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng, crashes := rand.New(rand.NewPCG(seed, 1)), seed%2 == 1
			runWorld(t, 1+rng.IntN(5), func(w *world) {
				if seed%3 == 2 { // events must wait for room
					w.locked(func() { w.buffer = 4 })
				}
				for range 200 {
					w.takeRandomStep(rng, crashes)
				}
				w.locked(func() { w.down = false })
				for _, h := range w.hosts {
					h.moveToSide(0)
					h.start()
				}
				w.checkPicture(crashes)
				w.endSessions(everySession)
				w.checkPicture(crashes)
				for _, h := range w.hosts {
					p := h.dir.partition
					p.mu.Lock()
					if len(p.entries) > 0 {
						w.Errorf("%s keeps %d entries", h.id, len(p.entries))
					}
					p.mu.Unlock()
				}
			})
		})
	}
}

func (w *world) takeRandomStep(rng *rand.Rand, crashes bool) {
	h, key := w.hosts[rng.IntN(len(w.hosts))], fmt.Sprint("d", rng.IntN(15))
	switch n := rng.IntN(100); {
	case n < 45 && h.dir != nil:
		h.connect(key, fsm.NodeID(1+rng.IntN(2)))
	case n < 60:
		w.endSessions(func(s *session.Session, _ *host) bool { return string(s.Key) == key })
	case n < 64:
		h.moveToSide(rng.IntN(3) / 2)
	case n < 65 && crashes:
		h.crash()
	case n < 67:
		h.stop()
	case n < 77:
		h.start()
	case n < 79:
		w.locked(func() { w.down = !w.down })
	default:
		w.pass(time.Duration(1+rng.IntN(1<<(6+rng.IntN(9)))) * time.Millisecond)
	}
}

func TestTakeoverAndLookup(t *testing.T) {
	runWorld(t, 4, func(w *world) {
		for i := range 20 {
			key := fmt.Sprint("d", i)
			older, newer := w.hosts[0].connect(key, 1), w.hosts[1].connect(key, 2)
			w.hosts[2].adopt(session.Info{Key: newer.Key, ClientID: "shares-the-key"})
			w.pass(100 * time.Millisecond)
			if older.Connected() || !newer.Connected() {
				w.Errorf("%s: older connected %v, newer %v", key, older.Connected(), newer.Connected())
			}
			w.pass(2 * lazyWait)
			holders, _ := w.hosts[3].dir.FindHolders(w.Context(), newer.Key)
			if slices.Sort(holders); !slices.Equal(holders, []fsm.GatewayID{"gw1", "gw2"}) {
				w.Errorf("%s is at %v", key, holders)
			}
		}
		if wrong := w.listOffline(); len(wrong) > 0 {
			w.Errorf("offline with a newer session: %v", wrong)
		}
	})
}

func TestConnectCostsOneMessage(t *testing.T) {
	runWorld(t, 12, func(w *world) {
		w.locked(func() { w.messages = 0 })
		for i := range 100 {
			w.hosts[i%12].connect(fmt.Sprint("d", i), 1)
		}
		w.pass(10 * time.Second)
		w.locked(func() {
			if w.messages != 100 {
				w.Errorf("%d messages for 100 connects", w.messages)
			}
		})
	})
}

func TestMinorityDeclaresNobodyLost(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		cut := w.hosts[0]
		cut.connectMany("stays", 10)
		cut.connectMany("moves", 10)
		w.hosts[1].connectMany("other", 10)
		w.pass(time.Second)
		cut.moveToSide(1)
		w.hosts[2].connectMany("moves", 10)
		w.pass(time.Minute)
		if !w.hosts[1].dir.Suspects(cut.id) {
			w.Error("a gateway that is cut off is not suspected")
		}
		cut.moveToSide(0)
		w.checkPicture(false)
		for _, e := range w.listOffline() {
			if !strings.HasPrefix(string(e.Key), "stays") {
				w.Errorf("reported offline: %v", e)
			}
		}
		lost, back := w.listChanges(GatewayLost), w.listChanges(GatewayBack)
		if len(lost) != 1 || lost[0].ID != cut.id || len(back) != 1 || w.hosts[1].dir.Suspects(cut.id) {
			w.Errorf("lost %v, back %v", lost, back)
		}
	})
}

// TestRecordOnItsWayPreventsOffline cuts off the new gateway of the devices, too briefly for gossip to notice.
func TestRecordOnItsWayPreventsOffline(t *testing.T) {
	for _, gateways := range []int{3, 11} {
		runWorld(t, gateways, func(w *world) {
			w.hosts[0].connectMany("d", 30)
			w.pass(time.Second)
			w.endSessions(everySession)
			w.hosts[2].moveToSide(1)
			w.hosts[2].connectMany("d", 20)
			w.pass(offlineAfter + 3*time.Second)
			w.hosts[2].moveToSide(0)
			w.checkPicture(false)
			if offline := w.listOffline(); len(offline) != 10 {
				w.Errorf("%d gateways: %d offline events for 10 devices that left", gateways, len(offline))
			}
		})
	}
}

// TestOneCrashLosesNothing includes offline events that waited in the gateway that crashes.
func TestOneCrashLosesNothing(t *testing.T) {
	for _, downtime := range []time.Duration{time.Second, time.Minute} {
		runWorld(t, 3, func(w *world) {
			h := w.hosts[0]
			h.connectMany("left", 10)
			w.pass(time.Second)
			w.locked(func() { w.down = true })
			w.endSessions(everySession)
			h.connectMany("connected", 20)
			w.pass(10 * time.Second)
			h.crash()
			w.hosts[1].connectMany("connected", 5)
			w.locked(func() { w.down = false })
			w.pass(downtime)
			h.start()
			w.checkPicture(false)
			lost := w.listChanges(GatewayLost)
			if len(lost) != 1 || lost[0].Devices == nil || *lost[0].Devices != 20 || len(w.listOffline()) != 25 {
				w.Errorf("down for %s: lost %v, %d offline", downtime, lost, len(w.listOffline()))
			}
		})
	}
}

func TestCrashOfAllIsReported(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		w.hosts[0].connectMany("d", 10)
		w.pass(time.Second)
		for _, h := range w.hosts {
			h.crash()
		}
		w.hosts[0].start()
		w.hosts[1].start()
		w.hosts[0].connectMany("d", 5)
		w.checkPicture(true)
		lost := w.listChanges(GatewayLost)
		if len(lost) != 3 || slices.ContainsFunc(lost, func(g *GatewayEvent) bool { return g.Devices != nil }) {
			w.Errorf("lost %v", lost)
		}
	})
}

func TestOrderlyStopsLoseNothing(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		w.hosts[0].connectMany("d", 10)
		w.pass(time.Second)
		w.hosts[0].stop()
		w.hosts[1].stop()
		w.checkPicture(false) // the last one is no minority
		w.hosts[2].connectMany("d", 10)
		w.pass(time.Second)
		w.hosts[2].stop()
		for _, h := range w.hosts {
			h.start()
		}
		w.checkPicture(false)
		if len(w.events) != 40 {
			w.Errorf("events: %v", w.events)
		}
	})
}

func TestDroppedEventsAreRepeated(t *testing.T) {
	runWorld(t, 2, func(w *world) {
		w.hosts[0].connectMany("leaves", 30)
		w.pass(time.Second)
		w.locked(func() { w.down, w.buffer = true, 20 })
		w.endSessions(everySession)
		w.pass(10 * time.Second)
		w.hosts[0].connectMany("arrives", 50)
		w.pass(10 * time.Second)
		w.locked(func() { w.down = false })
		w.checkPicture(false)
	})
}

func TestReturnToTheSamePlaceIsNoNews(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		for range 10 {
			w.hosts[0].connect("flaps", 1)
			w.pass(time.Second)
		}
		if w.checkPicture(false); len(w.events) != 1 {
			w.Errorf("events: %v", w.events)
		}
	})
}

func TestTenantsAreDifferentDevices(t *testing.T) {
	runWorld(t, 3, func(w *world) {
		var sessions []*session.Session
		for i, name := range []string{"acme", "bolt"} {
			w.tables.AddCluster(fsm.ClusterName(name), 1)
			w.tables.Write(&fsm.PutRule{Rule: fsm.Rule{
				Name: fsm.RuleName(name), Match: fsm.RuleMatch{Listener: name}, Action: fsm.RuleCluster, Cluster: fsm.ClusterName(name),
			}})
			facts := fsm.TenantFacts{Listener: name, Rule: fsm.RuleName(name)}
			sessions = append(sessions, w.hosts[i].adopt(session.Info{
				Key: "pump", ClientID: "pump", Tenant: facts.Tenant(nil), Place: session.Place{Node: fsm.NodeID(i)},
			}))
		}
		if w.pass(time.Second); !sessions[0].Connected() {
			w.Fatal("one tenant took over the session of the other")
		}
		w.end(sessions[0])
		w.pass(time.Minute)
		if gone := w.listOffline(); len(gone) != 1 || gone[0].Rule != "acme" {
			w.Errorf("offline: %v", gone)
		}
	})
}

// TestDevicesWithoutBothNames are offline when their last session has ended. No session takes over another.
func TestDevicesWithoutBothNames(t *testing.T) {
	for _, info := range []session.Info{{Key: "user\xff"}, {ClientID: "no-key"}} {
		runWorld(t, 3, func(w *world) {
			var sessions []*session.Session
			for i := range 4 {
				info.Place.Node++
				sessions = append(sessions, w.hosts[i%2].adopt(info))
			}
			for _, s := range slices.Backward(sessions) {
				if !s.Connected() || len(w.listOffline()) > 0 {
					w.Fatalf("connected %v, offline %v", s.Connected(), w.listOffline())
				}
				w.end(s)
				w.pass(10 * time.Second)
			}
			if gone := w.listOffline(); len(gone) != 1 || gone[0].Key != info.Key || gone[0].ClientID != info.ClientID {
				w.Errorf("offline: %v", gone)
			}
		})
	}
}

func FuzzMessage(f *testing.F) {
	put := message{kind: kindPut, record: identifyDevice("key", "client")}
	put.names = packNames("key", "client", "gateway")
	for whole := put.appendTo(nil); len(whole) > 0; whole = whole[:len(whole)-1] {
		f.Add(whole)
	}
	f.Add([]byte{byte(kindPut), 1, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := readMessage(newReader(bytes.NewReader(b)))
		if err != nil {
			return
		}
		unpackNames(m.names)
		if again, err := readMessage(newReader(bytes.NewReader(m.appendTo(nil)))); err != nil || again != m {
			t.Errorf("%+v came back as %+v, %v", m, again, err)
		}
	})
}
