package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
)

// place finds a gateway in the configuration that another one sees.
func (g *gateway) place(id fsm.GatewayID) (Server, bool) {
	servers := g.Status().Servers
	i := slices.IndexFunc(servers, func(s Server) bool { return s.ID == id })
	if i < 0 {
		return Server{}, false
	}
	return servers[i], true
}

// gone waits until all of some gateways have forgotten another one.
func gone(t *testing.T, id fsm.GatewayID, by ...*gateway) {
	t.Helper()
	eventually(t, "forgotten", func() error {
		for _, g := range by {
			if _, ok := g.place(id); ok {
				return fmt.Errorf("%s has it in its configuration", g.opts.Name)
			}
			if _, ok := g.tables.Topology().Gateway(id); ok {
				return fmt.Errorf("%s has it in its roster", g.opts.Name)
			}
		}
		return nil
	})
}

// votersAre waits until a gateway sees that many voters and that many others.
func votersAre(t *testing.T, g *gateway, want, others int) {
	t.Helper()
	eventually(t, "voters", func() error {
		if v, n := voters(g); v != want || n != others {
			return fmt.Errorf("%d voters, %d others, want %d and %d", v, n, want, others)
		}
		return nil
	})
}

func (f *fleet) wholeRoster() {
	f.t.Helper()
	for _, g := range f.all {
		eventually(f.t, "the whole roster", func() error {
			if rows := g.tables.Topology().Gateways; len(rows) != len(f.all) {
				return fmt.Errorf("%s has %d rows", g.opts.Name, len(rows))
			}
			return nil
		})
	}
}

// patientStart is start with time for elections.
func patientStart(t *testing.T, expect, more int) *fleet {
	f := newFleet(t, expect)
	f.adjust = patient
	for range expect + more {
		f.add()
	}
	f.ready()
	return f
}

func TestRemove(t *testing.T) {
	f := patientStart(t, 3, 2)
	f.wholeRoster()
	ctx := within(t, 4*limit)
	first := leader(t, f.all...)
	rest := f.except(first)
	asked := rest[0]

	refused := func(by *gateway, id fsm.GatewayID, force bool) error {
		return steady(t, func() error { _, err := by.Remove(ctx, id, force, nil); return err })
	}
	if err := refused(asked, fsm.GatewayID(datadir.NewUUID()), true); !errors.Is(err, fsm.ErrNotFound) {
		t.Fatalf("a gateway that is not there: %v", err)
	}
	var others []*gateway // without a vote
	for _, g := range rest {
		if s, _ := first.place(g.ID()); !s.Voter {
			others = append(others, g)
		}
	}
	for _, by := range []*gateway{first, asked} {
		if err := refused(by, others[0].ID(), false); !errors.Is(err, fsm.ErrInUse) || !strings.Contains(err.Error(), "drain it first") {
			t.Fatalf("a gateway that answers: %v", err)
		}
	}
	others[0].SetDraining()
	mustRemove(t, others[1], others[0].ID(), false)
	left := slices.DeleteFunc(slices.Clone(f.all), func(g *gateway) bool { return g == others[0] })
	gone(t, others[0].ID(), left...)
	if h := left[0].tables.Changes(0, 10); len(h) != 1 || h[0].Gateway != others[0].ID() || h[0].Author.Token != "ops" {
		t.Errorf("the history has %+v", h)
	}

	// The leader, at the word of another one, and by its own.
	for i := range 2 {
		was := leader(t, left...)
		by := was
		if i == 0 {
			by = left[slices.IndexFunc(left, func(g *gateway) bool { return g != was })]
		}
		left = slices.DeleteFunc(left, func(g *gateway) bool { return g == was })
		mustRemove(t, by, was.ID(), true, left...)
		gone(t, was.ID(), left...)
		mustWrite(t, left[0], fmt.Sprint("without-", i))
		want := 3 - i // the one without a vote has stepped in for the first
		votersAre(t, leader(t, left...), want, 0)
	}

	// From two to one, and no further.
	sameTables(t, left...)
	first = leader(t, left...)
	second := left[0]
	if second == first {
		second = left[1]
	}
	mustRemove(t, first, second.ID(), true)
	gone(t, second.ID(), first)
	last := first
	if err := refused(last, last.ID(), true); !errors.Is(err, fsm.ErrInUse) || !strings.Contains(err.Error(), "only voter") {
		t.Fatalf("the only voter: %v", err)
	}
	mustWrite(t, last, "still there")
}

// TestRemoveKeepsTheQuorum removes, of three voters of whom one is dead, first one that lives.
func TestRemoveKeepsTheQuorum(t *testing.T) {
	t.Parallel()
	f := start(t, 3, 0)
	f.wholeRoster()
	ctx := within(t, 4*limit)
	first := leader(t, f.all...)
	rest := f.except(first)
	dead, live := rest[0], rest[1]
	dead.stop()
	refused := func(id fsm.GatewayID, force bool) error {
		return steady(t, func() error { _, err := live.Remove(ctx, id, force, nil); return err })
	}
	if err := refused(live.ID(), true); !errors.Is(err, fsm.ErrInUse) || !strings.Contains(err.Error(), "no quorum") {
		t.Fatalf("a voter that the others need: %v", err)
	}
	if v, _ := voters(first); v != 3 {
		t.Fatalf("%d voters", v)
	}
	mustRemove(t, live, dead.ID(), false)
	gone(t, dead.ID(), first, live)
	if err := refused(dead.ID(), false); !errors.Is(err, fsm.ErrNotFound) {
		t.Fatalf("a second time: %v", err)
	}
	mustWrite(t, live, "d")
}

// TestRemovedComesBack starts a removed gateway again: it says so, and does not get into the roster again, under another release either.
func TestRemovedComesBack(t *testing.T) {
	t.Parallel()
	f := start(t, 3, 0)
	f.wholeRoster()
	ctx := within(t, 4*limit)
	out := f.except(leader(t, f.all...))[0]
	rest := f.except(out)
	out.stop()
	mustRemove(t, rest[0], out.ID(), false)
	gone(t, out.ID(), rest...)
	out.opts.Release = "another"
	out.open()
	eventually(t, "it knows", func() error {
		if s := out.Status(); s.State != StateRemoved || s.Ready {
			return fmt.Errorf("%s, ready %t", s.State, s.Ready)
		}
		return nil
	})
	// What it would propose if it did not know yet is refused.
	entry, err := fsm.Encode(&fsm.PutGateway{Gateway: fsm.Gateway{ID: out.ID(), Name: "x", PeerAddress: out.Addr()}})
	if err != nil {
		t.Fatal(err)
	}
	if err := steady(t, func() error {
		_, err := out.proposer.forward(ctx, leader(t, rest...).self(), entry)
		return err
	}); !errors.Is(err, fsm.ErrNotFound) {
		t.Errorf("its row: %v", err)
	}
	gone(t, out.ID(), rest...)
}

// TestRemovedIsTold removes a gateway that learns nothing from Raft, since its log stands still, and would not ask by itself for hours: it is told,
// and stays removed while it still takes the leader for its own.
func TestRemovedIsTold(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.adjust = func(o *Options) {
		o.Timing.Election = time.Hour // of which only the loops take note
		o.Timing.DiskSlow, o.Timing.DiskHung = time.Hour, time.Hour
	}
	f.tune = func(c *raft.Config) {
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = 3*time.Second, 3*time.Second, 2*time.Second
	}
	for range 4 {
		f.add()
	}
	f.ready()
	f.wholeRoster()
	first := leader(t, f.all...)
	out, stays := f.except(first)[0], f.except(first)[1]
	// One that is told and was not removed asks, and goes on.
	if err := out.link.Call(within(t, limit), stays.self(), pathRemoved, struct{}{}, &struct{}{}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it asked", func() error {
		if stays.membership.removal.due.Load() || stays.membership.removal.asking.Load() {
			return errors.New("not yet")
		}
		return nil
	})
	if s := stays.Status(); s.State == StateRemoved || !s.Ready {
		t.Errorf("it believes what anybody says: %s, ready %v", s.State, s.Ready)
	}
	heal := out.faults.Hang(t, "log")
	defer heal()
	mustRemove(t, first, out.ID(), true)
	eventually(t, "told", func() error {
		if s := out.Status(); s.State != StateRemoved || s.Ready {
			return fmt.Errorf("%s, ready %v", s.State, s.Ready)
		}
		return nil
	})
	tick := time.NewTicker(out.timing.Tick)
	defer tick.Stop()
	for range 20 {
		if s := out.Status(); s.State != StateRemoved || s.Ready {
			t.Fatalf("told, and then %s, ready %v", s.State, s.Ready)
		}
		<-tick.C
	}
	mustWrite(t, stays, "d")
}

// mustRemove removes a gateway, again when somebody did not answer in time or the outcome was not learned. One that removes itself and does not
// hear of it reaches no leader any more, so others are asked after it.
func mustRemove(t *testing.T, by *gateway, id fsm.GatewayID, force bool, others ...*gateway) {
	t.Helper()
	asked := append([]*gateway{by}, others...)
	next := 0
	eventually(t, "removal by "+by.opts.Name, func() error {
		g := asked[next%len(asked)]
		next++
		if _, err := g.Remove(within(t, limit/4), id, force, &fsm.Author{Token: "ops"}); err != nil && !errors.Is(err, fsm.ErrNotFound) {
			return fmt.Errorf("%s: %w", g.opts.Name, err)
		}
		return nil
	})
}

// mustWrite writes a device record, again when the outcome was not learned: leadership may just have changed.
func mustWrite(t *testing.T, g *gateway, key string) {
	t.Helper()
	eventually(t, "write on "+g.opts.Name, func() error {
		_, err := g.Propose(within(t, limit), block(key))
		return err
	})
}

// writers write from several gateways until they are ended, and remember what was acknowledged.
type writers struct {
	t            *testing.T
	cancel       context.CancelFunc
	done         sync.WaitGroup
	mu           sync.Mutex
	acknowledged map[fsm.DeviceKey]bool
}

func write(t *testing.T, gs ...*gateway) *writers {
	ctx, cancel := context.WithCancel(context.Background())
	w := &writers{t: t, cancel: cancel, acknowledged: map[fsm.DeviceKey]bool{}}
	for n, g := range gs {
		p := g.Peer
		w.done.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				key := fmt.Sprintf("w%d-%d", n, i)
				if _, err := p.Propose(ctx, block(key)); err == nil {
					w.mu.Lock()
					w.acknowledged[fsm.DeviceKey(key)] = true
					w.mu.Unlock()
				}
				sleep.For(ctx, 5*time.Millisecond)
			}
		})
	}
	t.Cleanup(func() { w.end() })
	return w
}

func (w *writers) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acknowledged)
}

// more waits until some more writes are acknowledged.
func (w *writers) more(n int) {
	w.t.Helper()
	from := w.count()
	eventually(w.t, "writes", func() error {
		if now := w.count(); now < from+n {
			return fmt.Errorf("%d of %d", now-from, n)
		}
		return nil
	})
}

func (w *writers) end() {
	w.cancel()
	w.done.Wait()
}

// kept fails for every acknowledged write that a gateway does not have.
func (w *writers) kept(gs ...*gateway) {
	w.t.Helper()
	w.end()
	sameTables(w.t, gs...)
	for _, g := range gs {
		for key := range w.acknowledged {
			if _, ok := g.tables.Device(key); !ok {
				w.t.Errorf("%s has lost %s", g.opts.Name, key)
			}
		}
	}
}

// watchVoters fails the test when a gateway ever sees more than five voters. The function it returns ends it.
func watchVoters(t *testing.T, g *gateway) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		for ctx.Err() == nil {
			if v, _ := voters(g); v > maxVoters {
				t.Errorf("%d voters", v)
				return
			}
			sleep.For(ctx, time.Millisecond)
		}
	})
	return func() { cancel(); done.Wait() }
}

func TestThreeNineThree(t *testing.T) {
	for _, expect := range []int{3, 5} {
		t.Run(fmt.Sprint("expect ", expect), func(t *testing.T) {
			f := patientStart(t, 3, 0)
			keep := f.all[0]
			stop := watchVoters(t, keep)
			w := write(t, keep)
			f.expect = expect // the leader's counts
			for range 6 {
				f.add()
			}
			f.ready()
			f.wholeRoster()
			w.more(20)
			if expect == 5 {
				// Whoever of the later ones leads promotes up to five; none of them has a vote yet.
				w.end()
				w.kept(f.all...)
				stop()
				for _, g := range f.all[:3] {
					g.stop()
					g.opts.Config.Expect = 5
					g.open()
					f.ready()
				}
				w = write(t, keep)
				stop = watchVoters(t, keep)
				votersAre(t, keep, 5, 4)
			} else {
				votersAre(t, keep, 3, 6)
			}
			// All but keep and the two youngest go: voters, the leader and others, in the order of the list.
			left := append([]*gateway{keep}, f.all[7:]...)
			for _, g := range f.all[1:7] {
				mustRemove(t, keep, g.ID(), true)
				g.stop()
				w.more(5)
			}
			for _, g := range f.all[1:7] {
				gone(t, g.ID(), left...)
			}
			votersAre(t, keep, 3, 0)
			w.more(20)
			stop()
			w.kept(left...)
		})
	}
}
