package peer

import (
	"bytes"
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/backup"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
)

func TestDialsDoNotStopAGatewayForGood(t *testing.T) {
	t.Parallel()
	g := startWithDisks(t, 1).all[0]
	mustPropose(t, g, block("d"))
	g.membership.noteExpected()
	if !g.Detached() {
		t.Fatal("a new cluster ignores the dial")
	}
	past := time.Now().Add(-2 * noticeWindow)
	g.membership.detached.dialed.Store(&past)
	noAlarms(t, g)
	if g.Detached() {
		t.Error("it stays detached after the dials have ended")
	}

	if err := os.Chtimes(g.path(datadir.FileClusterID), past, past); err != nil {
		t.Fatal(err)
	}
	g.membership.noteExpected()
	alarmOn(t, g, alarmDetached)
	if g.Detached() {
		t.Error("a dial stops an established cluster")
	}
}

func TestRestoreOntoFullDisk(t *testing.T) {
	t.Parallel()
	f := startWithDisks(t, 1)
	g := f.all[0]
	const size = 1 << 30
	setFree := func(free int64) {
		g.faults.SetSpace(func(string) (int64, int64, error) { return free, size, nil })
		eventually(t, "the space is measured", func() error {
			if g.store.Health().Free != free {
				return errors.New("not yet")
			}
			return nil
		})
	}
	data := backupOf(t, g)
	setFree(size / 4)
	heal := g.faults.Fail(unix.ENOSPC, "snapshot")
	_, err := g.RestoreSnapshot(within(t, limit), bytes.NewReader(data), backup.RestoreOptions{})
	if !errors.Is(err, fsm.ErrDiskFull) {
		t.Errorf("restore: %v", err)
	}
	alarmOn(t, g, alarmDiskFull)
	heal()
	setFree(size / 2)
	noAlarms(t, g)
	restore(t, f.all, data, backup.RestoreOptions{})
}
