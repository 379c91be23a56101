package upstream

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// scriptedDriver gives the answer that the test sets.
type scriptedDriver struct {
	answer atomic.Value
	polls  atomic.Int64
}

func (d *scriptedDriver) Members(context.Context, []fsm.Node) ([]driver.Member, error) {
	d.polls.Add(1)
	return d.answer.Load().([]driver.Member), nil
}

// absent runs the polls of a cluster of five nodes on a virtual clock, with the default spec. The node e is a core node or a replicant.
type absent struct {
	l       *fakeLog
	driver  scriptedDriver
	answers atomic.Bool // whether e answers MQTT
	all     []driver.Member
}

func newAbsent(t *testing.T, replicant bool) *absent {
	x := &absent{l: newFakeLog(), all: listed("a/up b/up c/up d/up e/up")}
	x.all[4].Replicant = replicant
	x.driver.answer.Store(x.all)
	x.l.put(t, "west", emqxSpec("http://west.invalid")) // the scripted driver answers instead
	m := NewManager(Options{Tables: x.l.tables, Proposer: x.l, Guard: loopback(t), Logger: quiet(), Metrics: newTestMetrics(), Now: time.Now})
	ctx, cancel := context.WithCancel(t.Context())
	loop := m.prepare(x.l.tables.Topology().Cluster("west"), nil, cancel)
	loop.driver = &x.driver
	loop.probe = func(_ context.Context, nodes []fsm.Node) map[fsm.NodeName]ProbeResult {
		out := map[fsm.NodeName]ProbeResult{}
		for _, n := range nodes {
			out[n.Name] = ProbeSilent
			if x.answers.Load() {
				out[n.Name] = ProbeAnswered
			}
		}
		return out
	}
	go loop.run(ctx)
	t.Cleanup(loop.stop)
	synctest.Wait()
	return x
}

// vanish takes e out of the answers, and its port too.
func (x *absent) vanish() {
	x.answers.Store(false)
	x.driver.answer.Store(x.all[:4])
}

// id returns the id of e, 0 when it is removed.
func (x *absent) id() fsm.NodeID {
	n, _ := x.l.tables.Topology().Cluster("west").NodeByName("e")
	return n.ID
}

func after(d time.Duration) {
	time.Sleep(d) // on the virtual clock of the test
	synctest.Wait()
}

// A node that returns after a restart has its old id, so the bindings of its devices hold.
func TestRestartKeepsNode(t *testing.T) {
	for _, tt := range []struct {
		name      string
		replicant bool
		restart   time.Duration
	}{
		{"core", false, 4 * time.Minute},
		{"replicant", true, 28 * time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newAbsent(t, tt.replicant)
				before := x.id()
				for range 3 {
					x.vanish()
					after(tt.restart)
					if got := x.l.nodes("west"); got != "a/up b/up c/up d/up e/suspect" {
						t.Fatalf("during the restart: got %s", got)
					}
					x.driver.answer.Store(x.all)
					after(time.Minute)
					if x.id() != before || x.l.nodes("west") != "a/up b/up c/up d/up e/up" {
						t.Fatalf("after the restart: got %s, id %d, want %d", x.l.nodes("west"), x.id(), before)
					}
				}
			})
		})
	}
}

// A node that is gone for good is removed in the end, a replicant later.
func TestGoneNodeIsRemoved(t *testing.T) {
	for _, tt := range []struct {
		name      string
		replicant bool
		limit     time.Duration
	}{
		{"core", false, 6 * time.Minute},
		{"replicant", true, 31 * time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newAbsent(t, tt.replicant)
				x.vanish()
				after(tt.limit)
				if got := x.l.nodes("west"); got != "a/up b/up c/up d/up" {
					t.Fatalf("got %s", got)
				}
			})
		})
	}
}

// Nodes that vanish one after the other do not go faster than one in RemoveAfter polls.
func TestRemovalWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newAbsent(t, false)
		var at []int64
		x.l.failWith(func(u *fsm.UpdateNodes) error {
			for range u.Remove {
				at = append(at, x.driver.polls.Load())
			}
			return nil
		})
		x.vanish()
		after(25 * time.Second) // a few polls, so that both are not gone in the same one
		x.driver.answer.Store(x.all[:3])
		after(10 * time.Minute)
		if got := x.l.nodes("west"); got != "a/up b/up c/up" {
			t.Fatalf("got %s", got)
		}
		if want := int64(fsm.DefaultSpec().RemoveAfter); len(at) != 2 || at[1]-at[0] < want {
			t.Fatalf("removals at polls %v, want %d polls between them", at, want)
		}
	})
}

// One answer on the MQTT port begins the wait anew.
func TestAnswerEndsSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newAbsent(t, false)
		x.vanish()
		for range 5 {
			after(4 * time.Minute)
			x.answers.Store(true)
			after(30 * time.Second)
			x.answers.Store(false)
		}
		if x.id() == 0 {
			t.Fatal("removed although it answered every few minutes")
		}
	})
}

// A leader that never saw the node listed does not know its role, and waits as for a replicant.
func TestUnknownRoleWaitsLonger(t *testing.T) {
	s, start := newSilences(), time.Unix(0, 0)
	for i, want := range []ProbeResult{ProbeSilent, ProbeSilent, ProbeSilent, ProbeGone} {
		probes := map[fsm.NodeName]ProbeResult{"e": ProbeSilent}
		if s.judge(probes, start.Add(time.Duration(i)*2*time.Minute), time.Minute); probes["e"] != want {
			t.Errorf("probe %d: got %d, want %d", i+1, probes["e"], want)
		}
	}
}

// However long the pause between two polls is, a few probes must fail.
func TestRarePolls(t *testing.T) {
	s, start := newSilences(), time.Unix(0, 0)
	s.listed(stored(fsm.DriverEMQX, "e/up"), listed("e/up"))
	for i, want := range []ProbeResult{ProbeSilent, ProbeSilent, ProbeGone} {
		probes := map[fsm.NodeName]ProbeResult{"e": ProbeSilent}
		if s.judge(probes, start.Add(time.Duration(i)*time.Hour), 5*time.Minute); probes["e"] != want {
			t.Errorf("probe %d: got %d, want %d", i+1, probes["e"], want)
		}
	}
}

func TestPatience(t *testing.T) {
	for _, tt := range []struct {
		poll, after uint32
		want        time.Duration
	}{{5, 12, 5 * time.Minute}, {1, 12, 2 * time.Minute}, {1, 2, 20 * time.Second}, {3600, 1000, 5 * time.Minute}} {
		if got := patience(&fsm.ClusterSpec{PollSeconds: tt.poll, RemoveAfter: tt.after}); got != tt.want {
			t.Errorf("%d polls every %d s: got %v, want %v", tt.after, tt.poll, got, tt.want)
		}
	}
}
