package duty

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/turnout-mqtt/turnout/fsm"
)

// aging are tables of one gateway with the proposer that writes them. The tests run in bubbles of synctest, where time passes when everybody waits.
type aging struct {
	*fsm.Tables
	t *testing.T

	mu       sync.Mutex
	index    uint64
	refuse   error
	expires  int // commands
	advances []time.Time
}

func newAging(t *testing.T) *aging {
	a := &aging{Tables: fsm.New(), t: t}
	spec := fsm.DefaultSpec()
	spec.Driver, spec.Addresses = fsm.DriverStatic, map[fsm.NodeName]string{"n1": "10.0.0.1:1883"}
	a.apply(&fsm.Init{Settings: fsm.Settings{ClusterID: "test", Secret: make([]byte, 32), Identity: "{client_id}", Unknown: fsm.Policy{Kind: fsm.PolicyRefuse}}})
	a.apply(&fsm.PutCluster{Name: "west", Spec: spec})
	a.apply(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{{Name: "n1", Address: "10.0.0.1:1883", State: fsm.NodeUp}}})
	return a
}

// Propose implements Proposer.
func (a *aging) Propose(_ context.Context, cmd fsm.Command) (fsm.Result, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.refuse != nil {
		return fsm.Result{}, a.refuse
	}
	switch cmd.(type) {
	case *fsm.AdvanceDay:
		a.advances = append(a.advances, time.Now())
	case *fsm.Expire:
		a.expires++
	}
	return a.applyLocked(cmd)
}

func (a *aging) applyLocked(cmd fsm.Command) (fsm.Result, error) {
	entry, err := fsm.Encode(cmd)
	if err != nil {
		return fsm.Result{}, err
	}
	a.index++
	res := a.Tables.Apply(&raft.Log{Index: a.index, Type: raft.LogCommand, Data: entry}).(fsm.Result)
	return res, res.Err()
}

func (a *aging) apply(cmd fsm.Command) {
	a.t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, err := a.applyLocked(cmd); err != nil {
		a.t.Fatalf("apply %T: %v", cmd, err)
	}
}

func (a *aging) setRefuse(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refuse = err
}

// bind records bindings that were confirmed today.
func (a *aging) bind(prefix string, n int) {
	a.t.Helper()
	c := a.Topology().Cluster("west")
	for from := 0; from < n; from += 1000 {
		var b []fsm.Binding
		for i := from; i < min(n, from+1000); i++ {
			b = append(b, fsm.Binding{Key: fsm.DeviceKey(fmt.Sprintf("%s-%d", prefix, i)), Cluster: c.ID, Node: c.Nodes[0].ID})
		}
		a.apply(&fsm.Bind{Bindings: b})
	}
}

func (a *aging) day() int { return int(a.Topology().Day) }

// gateway is the expiry of a gateway that starts now.
func (a *aging) gateway() *Expiry {
	a.t.Helper()
	e, err := NewExpiry(a.Tables, a, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	if err != nil {
		a.t.Fatal(err)
	}
	return e
}

// running runs f until the returned function is called.
func running(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); f(ctx) }()
	return func() { cancel(); <-done }
}

// after lets time pass and everybody come to rest.
func after(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// TestDaysAre24HoursLong has one leader all the time.
func TestDaysAre24HoursLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAging(t)
		begin := time.Now()
		stop := running(a.gateway().Lead)
		defer stop()
		after(24*time.Hour - time.Second)
		if a.day() != 0 {
			t.Fatalf("day %d before its time", a.day())
		}
		after(30 * 24 * time.Hour)
		if a.day() != 30 {
			t.Errorf("day %d after nearly 31", a.day())
		}
		for i, at := range a.advances {
			if at.Sub(begin) < time.Duration(i+1)*24*time.Hour {
				t.Errorf("day %d began after %s", i+1, at.Sub(begin))
			}
		}
	})
}

// TestFreshLeaderWaits changes leaders: no day is shorter than 24 hours, and a gateway that has seen a day begin need not begin to count anew.
func TestFreshLeaderWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAging(t)
		first := a.gateway()
		stop := running(first.Lead)
		after(25 * time.Hour)
		if a.day() != 1 {
			t.Fatalf("day %d", a.day())
		}
		watched := a.gateway() // started an hour after the day began
		watching := running(watched.WatchDays)
		after(2 * time.Hour)
		stop()

		stop = running(watched.Lead)
		after(24*time.Hour - 2*time.Hour - time.Second)
		if a.day() != 1 {
			t.Errorf("day %d: a gateway that has not seen the day begin counts from its start", a.day())
		}
		after(2 * time.Second)
		if a.day() != 2 {
			t.Errorf("day %d: it has waited for 24 hours", a.day())
		}
		after(10 * time.Hour)
		stop()
		watching()

		follower := a.gateway()
		watching = running(follower.WatchDays)
		defer watching()
		after(5 * time.Hour)
		a.apply(&fsm.AdvanceDay{From: 2}) // by a leader that it hears of
		after(23 * time.Hour)
		stop = running(follower.Lead)
		defer stop()
		after(time.Hour - time.Second)
		if a.day() != 3 {
			t.Errorf("day %d: 24 hours are not over", a.day())
		}
		after(2 * time.Second)
		if a.day() != 4 {
			t.Errorf("day %d: the follower has seen the day for 24 hours", a.day())
		}
	})
}

// TestOnlyTheMonotonicClockCounts lets timers fire and the wall clock go on for a year while the monotonic clock stands still, and then the other
// way round.
func TestOnlyTheMonotonicClockCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAging(t)
		a.bind("d", 10)
		e := a.gateway()
		var mu sync.Mutex
		var monotonic time.Duration
		e.elapsed = func() time.Duration { mu.Lock(); defer mu.Unlock(); return monotonic }
		pass := func(d time.Duration) { mu.Lock(); defer mu.Unlock(); monotonic += d }
		stop := running(e.Lead)
		defer stop()
		after(365 * 24 * time.Hour)
		if a.day() != 0 || a.Status().Devices != 10 {
			t.Fatalf("day %d, %d devices: a clock that was set a year ahead must change nothing", a.day(), a.Status().Devices)
		}
		pass(24 * time.Hour)
		after(sweepEvery)
		if a.day() != 1 {
			t.Errorf("day %d after 24 hours", a.day())
		}
	})
}

// TestDayIsTriedAgain has no leader to be heard when a day is due: it begins late, and the next one 24 hours behind it.
func TestDayIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAging(t)
		a.setRefuse(fsm.NewError(fsm.CodeNoLeader, "", "no leader"))
		stop := running(a.gateway().Lead)
		defer stop()
		after(30 * time.Hour)
		a.setRefuse(nil)
		after(2 * advanceRetry)
		if a.day() != 1 {
			t.Errorf("day %d", a.day())
		}
		after(23 * time.Hour)
		if a.day() != 1 {
			t.Errorf("day %d: the one before began late", a.day())
		}
	})
}

// TestUnseenBindingsExpire binds two lots of devices, one of which is seen every day: after 30 days the other one goes, in pieces, within the day's cap.
func TestUnseenBindingsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAging(t)
		a.apply(&fsm.PutSettings{Expiry: &fsm.ExpiryChange{PerDay: new(uint32(1200))}})
		a.bind("gone", 2000)
		a.bind("there", 300)
		a.apply(&fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "gone-0", Cluster: new(fsm.ClusterName("west"))}}})
		var there []fsm.DeviceKey
		for i := range 300 {
			there = append(there, fsm.DeviceKey(fmt.Sprintf("there-%d", i)))
		}
		e := a.gateway()
		stop := running(e.Lead)
		defer stop()
		for range 30 {
			after(24 * time.Hour)
			a.apply(&fsm.Seen{Keys: there})
		}
		if n := a.Status().Devices; a.day() != 30 || n != 2300 {
			t.Fatalf("%d devices on day %d", n, a.day())
		}
		after(24*time.Hour + time.Minute)
		if n := a.Status().Devices; n != 2300-1200 && n != 2300-1199 { // the assigned one keeps its record
			t.Errorf("%d devices left, with a cap of 1200", n)
		}
		if a.expires != 3 {
			t.Errorf("%d commands for 1200 keys", a.expires)
		}
		after(12 * time.Hour)
		if n := testutil.ToFloat64(e.expired); n != 1200 {
			t.Errorf("%v expired", n)
		}
		a.apply(&fsm.Seen{Keys: there})
		after(12 * time.Hour)
		if n := a.Status().Devices; n != 301 {
			t.Errorf("%d devices left, want those that were seen and the one that is assigned", n)
		}
		if d, _ := a.Device("gone-0"); d.Binding != 0 || d.Cluster == 0 {
			t.Errorf("the assigned device is %+v", d)
		}
	})
}

// TestSweepIsTriedAgain has the commands fail for a while: what is due goes with a later sweep of the same day.
func TestSweepIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAging(t)
		a.apply(&fsm.PutSettings{Expiry: &fsm.ExpiryChange{Days: new(uint32(1))}})
		a.bind("gone", 10)
		a.apply(&fsm.AdvanceDay{From: 0})
		stop := running(a.gateway().Lead)
		defer stop()
		after(time.Minute)
		a.setRefuse(fsm.NewError(fsm.CodeUnknown, "", "lost"))
		a.apply(&fsm.AdvanceDay{From: 1}) // by another hand
		after(2 * sweepEvery)
		if n := a.Status().Devices; n != 10 {
			t.Errorf("%d devices", n)
		}
		a.setRefuse(nil)
		after(sweepEvery + time.Minute)
		if n := a.Status().Devices; n != 0 {
			t.Errorf("%d devices are left", n)
		}
	})
}
