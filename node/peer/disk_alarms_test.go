package peer

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
)

func TestSnapshotWithoutSpaceIsCalledFull(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EDQUOT, &raftstore.NoSpaceError{}} {
		text := diskAlarms(raftstore.Health{SnapshotErr: fmt.Errorf("write snapshot: %w", cause)})
		if text[alarmDiskFull] == "" || text[alarmDiskFail] != "" {
			t.Errorf("%v: %q", cause, text)
		}
	}
}
