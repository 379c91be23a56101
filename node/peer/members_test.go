package peer

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// replaceSoon makes gateways that take a voter for dead after d.
func replaceSoon(t *testing.T, expect int, d time.Duration) *fleet {
	f := newFleet(t, expect)
	f.adjust = func(o *Options) { patient(o); o.Timing.Replace = d }
	for range expect {
		f.add()
	}
	f.ready()
	return f
}

func alarmed(g *gateway, name string) string {
	for _, a := range g.Status().Alarms {
		if a.Name == name {
			return a.Text
		}
	}
	return ""
}

// TestDeadVoterIsReplaced stops a voter where nobody can take its place, and then adds a gateway.
func TestDeadVoterIsReplaced(t *testing.T) {
	f := replaceSoon(t, 3, 3*time.Second)
	first := leader(t, f.all...)
	dead := f.except(first)[0]
	stop := watchVoters(t, first)
	defer stop()
	dead.stop()
	rest := f.except(dead)
	eventually(t, "alarm", func() error {
		if text := alarmed(leader(t, rest...), alarmVoter); !strings.Contains(text, dead.opts.Name) {
			return fmt.Errorf("%q", text)
		}
		return nil
	})
	young := f.add()
	eventually(t, "replaced", func() error {
		at := leader(t, rest...)
		was, ok := at.place(dead.ID())
		now, _ := at.place(young.ID())
		if v, _ := voters(at); !ok || was.Voter || !now.Voter || v != 3 {
			return fmt.Errorf("%+v", at.Status().Servers)
		}
		if text := alarmed(at, alarmVoter); text != "" {
			return fmt.Errorf("the alarm is still on: %s", text)
		}
		if _, ok := at.tables.Topology().Gateway(dead.ID()); !ok {
			return errors.New("it is off the roster")
		}
		return nil
	})
	mustWrite(t, young, "without the dead")
	// It comes back without a vote, and in everything else as it was.
	dead.open()
	f.ready()
	votersAre(t, dead, 3, 1)
	sameTables(t, f.all...)
	// The quorum is among those that live: the one that was replaced does not count.
	for _, g := range f.all {
		if s, _ := dead.place(g.ID()); s.Voter && g != leader(t, f.all...) {
			g.stop()
			break
		}
	}
	mustWrite(t, dead, "one more gone")
}

// A plan is for the voters that it was made on: whoever was removed or replaced meanwhile makes it void.
func TestStalePlanIsNotCarriedOut(t *testing.T) {
	f := newFleet(t, 3)
	f.adjust = calm // the same one leads to the end
	for range 4 {
		f.add()
	}
	f.ready()
	first := leader(t, f.all...)
	c := first.raft.Load()
	var ids []raft.ServerID
	var follower, other raft.ServerID
	for _, s := range c.servers() {
		switch {
		case s.Suffrage != raft.Voter:
			other = s.ID
		case s.ID != raft.ServerID(first.ID()):
			follower = s.ID
			ids = append(ids, s.ID)
		default:
			ids = append(ids, s.ID)
		}
	}
	slices.Sort(ids)
	swap := []voterStep{{id: follower, demote: true}, {id: other}}
	for _, stale := range [][]raft.ServerID{ids[:2], append(slices.Clone(ids), "x"), {ids[0], ids[1], "x"}} {
		first.duties.act(t.Context(), c, stale, swap)
		if v, n := voters(first); v != 3 || n != 1 {
			t.Fatalf("planned on %v: %d voters, %d others", stale, v, n)
		}
		if s, _ := first.place(fsm.GatewayID(follower)); !s.Voter {
			t.Fatalf("planned on %v, and carried out", stale)
		}
	}
	first.duties.act(t.Context(), c, slices.Clone(ids), swap)
	was, _ := first.place(fsm.GatewayID(follower))
	now, _ := first.place(fsm.GatewayID(other))
	if v, n := voters(first); v != 3 || n != 1 || was.Voter || !now.Voter {
		t.Errorf("a plan on the present voters: %+v", first.Status().Servers)
	}
}

// A leader that stood still has not looked, so it knows of nobody that it is gone.
func TestSleptLeaderKnowsNothing(t *testing.T) {
	timing := Timing{}.withDefaults()
	now := time.Now()
	for ago, want := range map[time.Duration]bool{
		timing.Tick: false, timing.Tick + timing.Handshake: false, time.Minute: true, timing.Replace: true,
	} {
		if got := slept(now.Add(-ago), now, timing); got != want {
			t.Errorf("a round that ended %v ago: %v", ago, got)
		}
	}
	if slept(time.Time{}, now, timing) {
		t.Error("slept before the first round")
	}
}

// Who is busy with everything else says so when he is asked for his status: the leader does not take him for gone.
func TestBusyGatewayAnswersForItsStatus(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	release := make(chan struct{})
	var entered atomic.Int32
	f.adjust = func(o *Options) {
		o.Calls = map[string]Call{"hold": func(ctx context.Context, _ []byte) ([]byte, error) {
			entered.Add(1)
			select {
			case <-release:
			case <-ctx.Done():
			}
			return nil, nil
		}}
		o.Timing.Handshake = 5 * time.Second
	}
	f.add()
	f.add()
	f.ready()
	f.wholeRoster()
	a, b := f.all[0], f.all[1]
	const connections = 64 // of one client to one gateway
	var asking sync.WaitGroup
	for range connections + 1 {
		asking.Go(func() { a.Ask(context.Background(), b.ID(), "hold", nil) })
	}
	defer asking.Wait()
	defer close(release)
	eventually(t, "every connection is taken", func() error {
		if n := entered.Load(); n < connections {
			return fmt.Errorf("%d of %d", n, connections)
		}
		return nil
	})
	if _, err := a.statusOf(t.Context(), b.self()); err != nil {
		t.Errorf("behind calls that take long: %v", err)
	}
	const places = 256 // for calls that do something
	for n := int32(connections); n < places; n += connections {
		more := link.NewClient(&link.Dialer{
			Life: t.Context(), Self: a.ID(), Timeout: limit, Cluster: a.ClusterID, Elsewhere: func(fsm.GatewayID, link.Purpose) string { return "" },
		})
		defer more.CloseIdle()
		for range connections {
			asking.Go(func() {
				wait := struct {
					Wait time.Duration `cbor:"2,keyasint"`
				}{limit}
				var notSent *link.NotSentError
				for errors.As(more.Call(t.Context(), b.self(), "/v1/call/hold", wait, &struct{}{}), &notSent) && t.Context().Err() == nil {
					// refused, because too many connections begin at once
				}
			})
		}
	}
	eventually(t, "every place for a call is taken", func() error {
		if n := entered.Load(); n < places {
			return fmt.Errorf("%d of %d", n, places)
		}
		return nil
	})
	if _, err := a.statusOf(t.Context(), b.self()); err != nil {
		t.Errorf("with no place for a call: %v", err)
	}
}

// TestVotersSpread adds gateways in other zones to three voters in one.
func TestVotersSpread(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	zones := []string{"a", "a", "a", "b", "b", "c"}
	f.adjust = func(o *Options) {
		patient(o)
		o.Timing.Replace = 3 * time.Second // more than a busy machine makes somebody look dead
		o.Zone = zones[len(f.all)]
	}
	for range 3 {
		f.add()
	}
	f.ready()
	stop := watchVoters(t, f.all[0])
	defer stop()
	for range 3 {
		f.add()
	}
	f.ready()
	w := write(t, f.all[5])
	eventually(t, "one voter in each zone", func() error {
		at := leader(t, f.all...)
		got := map[string]int{}
		for i, g := range f.all {
			if s, _ := at.place(g.ID()); s.Voter {
				got[zones[i]]++
			}
		}
		if !maps.Equal(got, map[string]int{"a": 1, "b": 1, "c": 1}) {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	w.more(5)
	w.kept(f.all...)
}

// TestBootstrapsAtOnce opens six gateways that expect three, all at once and with half of a view each: there may be two that want to lead a
// bootstrap, and there must be one cluster.
func TestBootstrapsAtOnce(t *testing.T) {
	t.Parallel()
	for round := range 3 {
		f := newFleet(t, 3)
		f.adjust = patient
		seed := f.add()
		for range 5 {
			g := f.prepare()
			g.opts.Config.Join = []string{seed.GossipAddr()}
		}
		var opening sync.WaitGroup
		for _, g := range f.all[1:] {
			opening.Go(func() { g.tryOpen() })
		}
		opening.Wait()
		f.ready()
		ids := map[string]bool{}
		for _, g := range f.all {
			ids[g.ClusterID()] = true
		}
		if len(ids) != 1 {
			t.Fatalf("round %d: clusters %v", round, slices.Sorted(maps.Keys(ids)))
		}
		votersAre(t, leader(t, f.all...), 3, 3)
		mustWrite(t, f.all[5], "d")
		sameTables(t, f.all...)
		for _, g := range f.all {
			g.stop()
		}
	}
}

// tryOpen is open for a goroutine of its own.
func (g *gateway) tryOpen() {
	o := g.opts
	g.tables = fsm.New()
	o.Tables = g.tables
	p, err := New(o)
	if err == nil {
		err = p.Open(g.t.Context())
	}
	if err != nil {
		g.t.Errorf("open %s: %v", o.Name, err)
		return
	}
	g.Peer = p
	g.opts.Config.Address, g.opts.Config.GossipAddress = p.Addr(), p.GossipAddr()
}

var behind = flag.Int("peer.behind", 300_000, "device records that TestFollowerFarBehind writes while one gateway is away")

// TestFollowerFarBehind fills tables while one gateway is away, more than the log keeps, and has it catch up by a snapshot while the others go
// on.
func TestFollowerFarBehind(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3)
	f.tune = func(c *raft.Config) { c.TrailingLogs, c.SnapshotThreshold = 4, 1<<30 } // or the log would grow with the tables
	f.adjust = func(o *Options) {                                                    // so that a busy machine costs no election
		o.Timing.Heartbeat, o.Timing.Election, o.Timing.Lease = 3*time.Second, 3*time.Second, 2*time.Second
	}
	for range 3 {
		f.add()
	}
	f.ready()
	first := leader(t, f.all...)
	away := f.except(first)[0]
	rest := f.except(away)
	away.stop()
	const batch = 3000
	records := *behind
	var sending sync.WaitGroup
	errs := make([]error, 4)
	for part := range errs {
		sending.Go(func() {
			for i := part * batch; i < records && errs[part] == nil; i += len(errs) * batch {
				errs[part] = proposeUntilKnown(t.Context(), first, blockMany(i, batch))
			}
		})
	}
	sending.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	first = leader(t, rest...)
	if err := first.raft.Load().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	w := write(t, rest...)
	w.more(10)
	term := first.Status().Term
	away.open()
	eventually(t, "caught up", func() error {
		if !away.Ready() || away.tables.Status().Devices < records {
			return fmt.Errorf("%d devices", away.tables.Status().Devices)
		}
		return nil
	})
	w.more(10)
	if now := first.Status(); now.Term != term || now.Leader != first.ID() {
		t.Errorf("it cost an election: term %d, was %d", now.Term, term)
	}
	if begins, err := away.store.Log.FirstIndex(); err != nil || begins < 10 {
		t.Errorf("the log begins at %d: no snapshot was sent (%v)", begins, err)
	}
	w.kept(f.all...)
}

// proposeUntilKnown repeats a write that may be applied twice, for as long as an election hides its outcome.
func proposeUntilKnown(ctx context.Context, g *gateway, c fsm.Command) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		_, err := g.Propose(ctx, c)
		if code := fsm.CodeOf(err); code != fsm.CodeUnknown && code != fsm.CodeNoLeader || ctx.Err() != nil {
			return err
		}
	}
}

// blockMany is a write that leaves n device records.
func blockMany(from, n int) fsm.Command {
	blocked := true
	c := &fsm.PutDevices{}
	for i := range n {
		c.Changes = append(c.Changes, fsm.DeviceChange{Key: fsm.DeviceKey(fmt.Sprintf("device-%07d", from+i)), Blocked: &blocked})
	}
	return c
}
