package assess

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func (w *world) block(key fsm.DeviceKey) {
	w.ChangeDevice(fsm.DeviceChange{Key: key, Blocked: new(true)})
}

func TestRestoreNamesTheBlocksThatItLifts(t *testing.T) {
	w := newWorld(t)
	w.block("a")
	restore := w.save()
	checkAssessment(t, restore(), "", "")
	w.block("b")
	w.block("stolen")
	checkAssessment(t, restore(), "", "blocks_lost 2 b,stolen")
}

func TestAShorterBlockIsLost(t *testing.T) {
	for ends, want := range map[[2]fsm.UnixTime]bool{{0, 5}: true, {9, 5}: true, {5, 5}: false, {5, 9}: false, {5, 0}: false} {
		before, after := fsm.Device{Blocked: true, BlockedUntil: ends[0]}, fsm.Device{Blocked: true, BlockedUntil: ends[1]}
		if got := losesBlock(&before, &after); got != want {
			t.Errorf("ends %v: got %v, want %v", ends, got, want)
		}
	}
}

func TestPolicyDoesNotConcernAKeyThatIsOnlyBlocked(t *testing.T) {
	w := newWorld(t)
	w.block("stolen")
	checkAssessment(t, w.assess(policyOf("east")), "", "")
}

func TestStopCheckHasARemedyForABlockedDevice(t *testing.T) {
	w := newWorld(t)
	w.block("d")
	w.vacateWest()
	for _, key := range []fsm.DeviceKey{"a", "b", "c"} {
		w.carry(key, "east", "e1", fsm.CarryDone)
	}
	west := w.Topology().Cluster("west").ID
	check, err := w.assessor.CheckStop(t.Context(), west, 0)
	if err != nil || check.Safe || summarize(t, check.Findings) != "sessions_waiting 1 d" ||
		check.Findings[0].Remedy != unblockOrGiveUp {
		t.Fatalf("with its queue there: %+v, %v", check, err)
	}

	w.Write(&fsm.RemoveDevices{Keys: []fsm.DeviceKey{"d"}})
	w.block("d")
	if check, err = w.assessor.CheckStop(t.Context(), west, 0); err != nil || !check.Safe {
		t.Errorf("after the remedy: %+v, %v", check, err)
	}
}
