package moves

import (
	"math"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// assumedTransit is how long a plan expects a device to be in flight. Most clients reconnect after one second.
	assumedTransit = 1400 * time.Millisecond
	// paceWindow is the time over which the pace of a running move is measured.
	paceWindow = 10 * time.Second
)

func timeAtRate(devices int, perSecond uint32) time.Duration {
	return time.Duration(devices) * time.Second / time.Duration(perSecond)
}

func roundUpSeconds(d time.Duration) uint32 { return uint32((d + time.Second - 1) / time.Second) }

// estimateDuration returns how long a move takes, without its waves and window. closeRate is that of the fleet.
func estimateDuration(spec *fsm.MoveSpec, devices, connected int, closeRate uint32) time.Duration {
	planned := timeAtRate(devices, spec.Rate)
	if spec.Close == fsm.CloseNextConnect || connected == 0 || closeRate == 0 {
		return planned
	}
	// The slow start lasts until its limit allows the rate at which a move catches up.
	perDevice := max(planned*4/5, timeAtRate(connected, closeRate)) / time.Duration(connected)
	start, left := time.Duration(0), connected
	for limit := firstInFlight; limit < left && time.Duration(limit)*perDevice < assumedTransit; limit *= 2 {
		start, left = start+assumedTransit, left-limit
	}
	unrecovered := max(0, start-catchUp-planned/time.Duration(connected)*time.Duration(connected-left))
	return max(planned+unrecovered, start+time.Duration(left)*perDevice) + assumedTransit
}

// estimateRemaining returns the seconds that the rest of a move needs. The fleet's closing rate may be lower than
// the move's, and so may the pace that devices and brokers allow.
func estimateRemaining(tables *fsm.Tables, m *fsm.Move) uint32 {
	rate, p := float64(m.Spec.Rate), &m.Progress
	left := int(p.Total) - int(p.Moved) - int(p.Skipped)
	if m.Reverting {
		left = int(p.Moved) - int(p.Reverted)
	}
	if !m.State.Open() || left <= 0 {
		return 0
	}
	if closing := tables.Topology().Settings.Closing.Rate(); closing > 0 && p.Live > 0 && m.Spec.Close != fsm.CloseNextConnect {
		rate = min(rate, float64(closing)*float64(p.Moved)/float64(p.Live))
	}
	if pace := measurePace(tables.RecentBatches(0), m); pace > 0 {
		rate = min(float64(m.Spec.Rate), pace)
	}
	return uint32(math.Ceil(float64(left) / rate))
}

// measurePace returns how many devices a second have had their turn lately. It returns 0 if it cannot tell, and during
// the slow start.
func measurePace(batches []fsm.RecentBatch, m *fsm.Move) float64 {
	window := paceWindow.Milliseconds()
	first, devices := m.Last, 0
	for _, b := range batches {
		if b.Move == m.ID && b.Index > m.Version && m.Last-window <= b.Millis && b.Millis < m.Last {
			first, devices = min(first, b.Millis), devices+len(b.Keys)
		}
	}
	if m.Last-first < window/2 || first-m.Started < window {
		return 0
	}
	return 1000 * float64(devices) / float64(m.Last-first)
}
