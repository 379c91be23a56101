package peer

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// A leader without room hands over to whom it has seen to have some, and to nobody else.
func TestHandsOverToRoom(t *testing.T) {
	t.Parallel()
	const size = 1000 << 20
	f := newFleet(t, 3)
	f.adjust = diskTiming
	for range 3 {
		f.add()
	}
	f.ready()
	first := leader(t, f.all...)
	rest := f.except(first)
	room := func(g *gateway, percent int64) {
		g.faults.SetSpace(func(string) (int64, int64, error) { return size / 100 * percent, size, nil })
		eventually(t, "room seen", func() error {
			if v := g.store.Health(); v.Free != size/100*percent {
				return fmt.Errorf("%+v", v)
			}
			return nil
		})
	}
	for _, g := range rest {
		room(g, 4)
	}
	if to, ok := first.disk.voterWithSpace(within(t, limit), first.raft.Load()); ok {
		t.Errorf("%v has room", to)
	}
	room(rest[1], 50)
	if to, ok := first.disk.voterWithSpace(within(t, limit), first.raft.Load()); !ok || to.ID != raft.ServerID(rest[1].ID()) {
		t.Errorf("%v has room, not %s", to, rest[1].ID())
	}
	room(first, 4)
	eventually(t, "who has room leads", func() error {
		if !rest[1].IsLeader() {
			return errors.New("not yet")
		}
		return nil
	})
	mustPropose(t, rest[0], block("d"))
	for _, g := range f.all {
		g.faults.SetSpace(nil)
	}
	recovers(t, f, first)
}

// Alone there is nobody to hand over to: writes are refused, and the tables go on.
func TestTightAlone(t *testing.T) {
	t.Parallel()
	f := startWithDisks(t, 1)
	g := f.all[0]
	mustPropose(t, g, block("before"))
	g.faults.SetSpace(func(string) (int64, int64, error) { return 1 << 20, 1 << 30, nil })
	alarmOn(t, g, alarmDiskFull)
	refusesAtOnce(t, g)
	if _, ok := g.tables.Device("before"); !ok || !g.Ready() {
		t.Error("it does not route")
	}
	g.faults.SetSpace(nil)
	noAlarms(t, g)
	mustPropose(t, g, block("after"))
}

// A follower that is sent a snapshot applies nothing for as long as that takes, and does not stand still.
func TestSnapshotIsProgress(t *testing.T) {
	f := startWithDisks(t, 3)
	first := leader(t, f.all...)
	sick := f.except(first)[0]
	heal := sick.faults.Fail(unix.EIO, "log")
	stir(t, first)
	alarmOn(t, sick, alarmDiskFail)
	other := f.except(sick)
	lead := leader(t, other...)
	for i := range 3 {
		mustPropose(t, lead, block(fmt.Sprint("d", i)))
	}
	id, _ := raftIDOf(sick)
	seen := map[raft.ServerID]progress{id: {sick.statusReply().Applied, sick.statusReply().Moved, time.Now().Add(-time.Hour)}}
	still := func() []string {
		return findStuck(seen, lead.duties.askFollowers(within(t, limit), lead.raft.Load()), time.Now(), lagLimit*lead.timing.Election)
	}
	if got := still(); len(got) != 1 {
		t.Errorf("standing still: %v", got)
	}
	for range 3 {
		before := sick.statusReply().Moved
		k, err := sick.store.Snapshots.Create(1, 1, 1, raft.Configuration{}, 1, &raft.InmemTransport{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := k.Write([]byte("part of one")); err != nil {
			t.Fatal(err)
		}
		if err := k.Cancel(); err != nil {
			t.Fatal(err)
		}
		if sick.statusReply().Moved == before {
			t.Fatal("a snapshot was written, and nothing moved")
		}
		if got := still(); len(got) != 0 {
			t.Errorf("while it gets a snapshot: %v", got)
		}
		was := seen[id]
		was.since = was.since.Add(-time.Hour)
		seen[id] = was
		if got := still(); len(got) != 1 {
			t.Errorf("after it: %v", got)
		}
	}
	heal()
	recovers(t, f, sick)
}
