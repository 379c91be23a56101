package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

// diskTiming has room for a busy machine between what is normal, slow and hung.
func diskTiming(o *Options) {
	patient(o)
	o.Timing.DiskSlow, o.Timing.DiskHung, o.Timing.DiskProbe = 1500*time.Millisecond, 3*time.Second, 50*time.Millisecond
}

func startWithDisks(t *testing.T, n int) *fleet {
	t.Helper()
	f := newFleet(t, n)
	f.adjust = diskTiming
	for range n {
		f.add()
	}
	f.ready()
	return f
}

// alarmOn waits until an alarm is on and returns its text.
func alarmOn(t *testing.T, g *gateway, name string) string {
	t.Helper()
	var text string
	eventually(t, "alarm "+name, func() error {
		for _, a := range g.Status().Alarms {
			if a.Name == name {
				text = a.Text
				return nil
			}
		}
		return fmt.Errorf("%s has %v", g.opts.Name, g.Status().Alarms)
	})
	return text
}

func noAlarms(t *testing.T, g *gateway) {
	t.Helper()
	eventually(t, "no alarms", func() error {
		if a := g.Status().Alarms; len(a) > 0 {
			return fmt.Errorf("%s: %v", g.opts.Name, a)
		}
		return nil
	})
}

// refusesAtOnce checks that a write is refused as not proposed, long before it would have been given up for want of a leader.
func refusesAtOnce(t *testing.T, g *gateway) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	began := time.Now()
	_, err := g.Propose(ctx, block("refused"))
	if !errors.Is(err, fsm.ErrNoLeader) || !strings.Contains(err.Error(), "disk") {
		t.Errorf("Propose on %s: %v", g.opts.Name, err)
	}
	if !errors.Is(err, fsm.ErrDiskFull) && !errors.Is(err, fsm.ErrDiskFailed) {
		t.Errorf("Propose on %s does not blame the disk: %v", g.opts.Name, err)
	}
	if took := time.Since(began); took >= g.timing.Hold {
		t.Errorf("refused after %v, as if it had looked for a leader", took)
	}
}

// stir makes the gateway write to its log without waiting for what becomes of it.
func stir(t *testing.T, g *gateway) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	var done sync.WaitGroup
	done.Go(func() { g.Propose(ctx, block("stirred")) }) // the outcome may be anything
	t.Cleanup(func() { cancel(); done.Wait() })
}

// newTerm has whoever leads hand over to a gateway that cannot write down its new term, until that shows as an alarm.
func newTerm(t *testing.T, f *fleet, sick *gateway, alarm string) {
	t.Helper()
	eventually(t, "alarm "+alarm+" at a new term", func() error {
		if sick.alarm(alarm) != "" {
			return nil
		}
		for _, g := range f.all {
			switch c := g.raft.Load(); {
			case !g.IsLeader():
			case g == sick:
				return errors.Join(errors.New("it leads"), c.LeadershipTransfer().Error())
			default:
				return errors.Join(errors.New("not yet"), c.LeadershipTransferToServer(raftIDOf(sick)).Error())
			}
		}
		return errors.New("nobody leads")
	})
}

// othersGoOn waits for a leader among the others and writes through it.
func othersGoOn(t *testing.T, f *fleet, sick *gateway, key string) {
	t.Helper()
	rest := f.except(sick)
	leader(t, rest...)
	for _, g := range rest {
		mustPropose(t, g, block(key+g.opts.Name))
	}
}

func recovers(t *testing.T, f *fleet, sick *gateway) {
	t.Helper()
	noAlarms(t, sick)
	f.ready()
	mustPropose(t, sick, block("recovered"))
	sameTables(t, f.all...)
}

// A disk that hangs: the leader's, a follower's, and at a change of the term.
func TestHungDisk(t *testing.T) {
	for _, c := range []struct {
		name   string
		leader bool
		op     string
	}{{"leader", true, "log"}, {"follower", false, "log"}, {"change of the term", false, "stable"}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := startWithDisks(t, 3)
			mustPropose(t, f.all[0], block("before"))
			first := leader(t, f.all...)
			sick := first
			if !c.leader {
				sick = f.except(first)[0]
			}
			sameTables(t, f.all...)
			heal := sick.faults.Hang(t, c.op)
			if c.op == "stable" {
				newTerm(t, f, sick, alarmDiskHung) // it hangs on its new term, so somebody else leads then
			} else {
				stir(t, first)
			}
			alarmOn(t, sick, alarmDiskHung)
			if sick.Ready() {
				t.Error("ready with a hung disk")
			}
			refusesAtOnce(t, sick)
			othersGoOn(t, f, sick, "meanwhile")
			if sick.IsLeader() {
				t.Error("a gateway that is cut off believes that it leads")
			}
			if _, ok := sick.tables.Device("before"); !ok {
				t.Error("the tables are gone")
			}
			if st := sick.Status(); !st.Disk.Hung || !st.Disk.Slow {
				t.Errorf("status %+v", st.Disk)
			}
			heal()
			recovers(t, f, sick)
		})
	}
}

func TestSlowDisk(t *testing.T) {
	t.Parallel()
	f := startWithDisks(t, 3)
	sick := f.except(leader(t, f.all...))[0]
	heal := sick.faults.Hang(t, "log")
	stir(t, sick)
	alarmOn(t, sick, alarmDiskSlow)
	if sick.Ready() {
		t.Error("ready with a slow disk")
	}
	heal() // before or after it counts as hung
	recovers(t, f, sick)
}

func TestCloseDoesNotWaitForHungDisk(t *testing.T) {
	t.Parallel()
	f := startWithDisks(t, 1)
	g := f.all[0]
	heal := g.faults.Hang(t, "log")
	stir(t, g)
	alarmOn(t, g, alarmDiskHung)
	closed := make(chan error, 1)
	go func() { closed <- g.Peer.Close() }()
	select {
	case err := <-closed:
		if !errors.Is(err, errStuck) {
			t.Errorf("Close: %v", err)
		}
	case <-time.After(limit):
		t.Fatal("Close waits for the write")
	}
	heal()
	eventually(t, "the write ended", func() error {
		if v := g.store.Health(); v.Longest > 0 {
			return fmt.Errorf("%v", v)
		}
		return nil
	})
	if err := g.store.Close(); err != nil {
		t.Error(err)
	}
}

// Writes that fail park Raft, which would panic or go on with a wrong idea of its log.
func TestFailingDisk(t *testing.T) {
	for _, c := range []struct {
		name   string
		err    error
		leader bool
		op     string
		alarm  string
	}{
		{"leader, input/output error", unix.EIO, true, "log", alarmDiskFail},
		{"leader, no space", unix.ENOSPC, true, "log", alarmDiskFull},
		{"follower, input/output error", unix.EIO, false, "log", alarmDiskFail},
		{"follower, no space", unix.EDQUOT, false, "log", alarmDiskFull},
		{"change of the term, no space", unix.ENOSPC, false, "stable", alarmDiskFull},
		{"leader cannot read", unix.EIO, true, "read", alarmDiskFail},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := startWithDisks(t, 3)
			mustPropose(t, f.all[0], block("before"))
			first := leader(t, f.all...)
			sick := first
			if !c.leader {
				sick = f.except(first)[0]
			}
			sameTables(t, f.all...)
			heal := sick.faults.Fail(c.err, c.op)
			switch c.op {
			case "stable":
				newTerm(t, f, sick, c.alarm)
			default:
				stir(t, first)
			}
			alarmOn(t, sick, c.alarm)
			refusesAtOnce(t, sick)
			if !sick.Ready() {
				t.Error("not ready, though it routes by what it has")
			}
			othersGoOn(t, f, sick, "meanwhile")
			if _, ok := sick.tables.Device("before"); !ok {
				t.Error("the tables are gone")
			}
			if st := sick.Status().Disk; st.Err == "" || st.Full != (c.alarm == alarmDiskFull) {
				t.Errorf("status %+v", st)
			}
			heal()
			recovers(t, f, sick)
		})
	}
}

func TestCloseWhileParked(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"log", "stable"} {
		t.Run(op, func(t *testing.T) {
			f := startWithDisks(t, 3)
			first := leader(t, f.all...)
			sick := f.except(first)[0]
			sick.faults.Fail(unix.EIO, op)
			if op == "stable" {
				newTerm(t, f, sick, alarmDiskFail)
			} else {
				stir(t, first)
			}
			alarmOn(t, sick, alarmDiskFail)
			if err := sick.Peer.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
			sick.faults.Set(nil)
			sick.open()
			recovers(t, f, sick)
		})
	}
}

func TestBallast(t *testing.T) {
	f := startWithDisks(t, 1)
	g := f.all[0]
	path := filepath.Join(datadir.RaftDir(g.opts.DataDir), "ballast")
	size := func() int64 {
		info, err := os.Stat(path)
		if err != nil {
			return 0
		}
		return info.Size()
	}
	eventually(t, "ballast", func() error {
		if size() == 0 {
			return errors.New("none")
		}
		return nil
	})
	// A file system that is full until the ballast is gone, and has no room for another one.
	_, total, err := durable.FreeSpace(g.opts.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	full := true
	var mu sync.Mutex
	g.faults.SetSpace(func(string) (int64, int64, error) {
		mu.Lock()
		defer mu.Unlock()
		if full {
			return min(total/10, 8<<30), total, nil // the low watermark
		}
		return total, total, nil
	})
	g.faults.Set(func(op string) error {
		if op == "log" && size() > 0 {
			return unix.ENOSPC
		}
		return nil
	})
	mustPropose(t, g, block("d"))
	if size() > 0 {
		t.Error("the ballast is still there")
	}
	noAlarms(t, g)
	mu.Lock()
	full = false
	mu.Unlock()
	g.faults.Set(nil)
	eventually(t, "ballast again", func() error {
		if size() == 0 {
			return errors.New("none")
		}
		return nil
	})
}

func TestWatermarks(t *testing.T) {
	t.Parallel()
	f := startWithDisks(t, 3)
	first := leader(t, f.all...)
	const size = 1000 << 20
	var mu sync.Mutex
	free := int64(size)
	first.faults.SetSpace(func(string) (int64, int64, error) {
		mu.Lock()
		defer mu.Unlock()
		return free, size, nil
	})
	leave := func(n int64) {
		mu.Lock()
		defer mu.Unlock()
		free = n
	}
	leave(size * 8 / 100)
	eventually(t, "alarm", func() error { // another text while it has not looked since the room was set, on a file system that really is nearly full
		if text := first.alarm(alarmDiskFull); text != "8.0% left on the file system of data_dir" {
			return fmt.Errorf("%q", text)
		}
		return nil
	})
	mustPropose(t, first, block("low"))
	leave(size * 4 / 100)
	eventually(t, "another leader", func() error {
		if first.IsLeader() {
			return errors.New("not yet")
		}
		return nil
	})
	// As a follower it takes part in writes as long as there is any room.
	mustPropose(t, leader(t, f.except(first)...), block("tight"))
	sameTables(t, f.all...)
	if st := first.Status().Disk; !st.Full || st.Free != size*4/100 || st.Size != size {
		t.Errorf("status %+v", st)
	}
	leave(size)
	recovers(t, f, first)
}

// With no room anywhere, a follower too says that it is the disk, and not a missing leader, that keeps a write out.
func TestAllDisksFull(t *testing.T) {
	t.Parallel()
	f := startWithDisks(t, 3)
	for _, g := range f.all {
		g.faults.SetSpace(func(string) (int64, int64, error) { return 40 << 20, 1000 << 20, nil })
	}
	for _, g := range f.all {
		eventually(t, "a refusal because of the disk", func() error {
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			if _, err := g.Propose(ctx, block("d")); !errors.Is(err, fsm.ErrDiskFull) || !errors.Is(err, fsm.ErrNoLeader) {
				return fmt.Errorf("%s: %w", g.opts.Name, cmp.Or(err, errors.New("written")))
			}
			return nil
		})
	}
}

// A follower that answers and applies nothing is an alarm of the leader.
func TestFollowerStandsStill(t *testing.T) {
	t.Parallel()
	f := startWithDisks(t, 3)
	first := leader(t, f.all...)
	sick := f.except(first)[0]
	heal := sick.faults.Fail(unix.EIO, "log")
	mustPropose(t, first, block("d"))
	eventually(t, "alarm of the leader", func() error {
		for _, g := range f.except(sick) {
			for _, a := range g.Status().Alarms {
				if a.Name == alarmStill && strings.Contains(a.Text, sick.opts.Name+" (") {
					return nil
				}
			}
		}
		return errors.New("none")
	})
	heal()
	for _, g := range f.all {
		noAlarms(t, g)
	}
	recovers(t, f, sick)
}

// A gateway that is stopped while it writes a snapshot does not finish it first.
func TestCloseEndsSnapshot(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	g := f.add()
	f.ready()
	mustPropose(t, g, block("a"))
	c := g.raft.Load()
	begun, release := make(chan struct{}), make(chan struct{})
	begin := sync.OnceFunc(func() { close(begun) })
	g.faults.Set(func(op string) error {
		if op == "snapshot" {
			begin()
			<-release
		}
		return nil
	})
	taken := make(chan error, 1)
	go func() { taken <- c.Snapshot().Error() }()
	<-begun
	closed := make(chan error, 1)
	go func() { closed <- g.Peer.Close() }()
	<-c.halted
	close(release)
	if err := <-closed; err != nil {
		t.Errorf("Close: %v", err)
	}
	if err := <-taken; err == nil {
		t.Error("the snapshot was finished")
	}
	if names, err := os.ReadDir(filepath.Join(datadir.RaftDir(g.opts.DataDir), "snapshots")); err != nil || len(names) > 0 {
		t.Errorf("left behind: %v, %v", names, err)
	}
	if err := g.store.Health().SnapshotErr; err != nil {
		t.Errorf("trouble: %v", err)
	}
}
