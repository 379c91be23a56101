package fsm

import (
	"fmt"
	"slices"
	"testing"
)

func blockUntil(key DeviceKey, end UnixTime) *PutDevices {
	return &PutDevices{Changes: []DeviceChange{{Key: key, Blocked: new(true), BlockedUntil: end}}}
}

func TestTimedBlocksEnd(t *testing.T) {
	w := learning(t, 4, "west")
	keys := []DeviceKey{"d0", "d1", "d2", "d3", "stranger"}
	for _, key := range keys {
		w.must(blockUntil(key, 100))
	}
	w.must(blockUntil("d1", 200), blockUntil("d2", 0), &RemoveDevices{Keys: []DeviceKey{"d3"}}, assign("d0", "west"))
	w.must(blockUntil("d1", 50), blockUntil("d2", 50)) // neither gets shorter
	wantOverdue := func(now UnixTime, want string) {
		t.Helper()
		for _, tables := range []*Tables{w.Tables, w.reborn().Tables} {
			got := tables.ListOverdueBlocks(now, 10)
			if slices.Sort(got); fmt.Sprint(got) != want {
				t.Fatalf("overdue at %d: %v, want %s", now, got, want)
			}
		}
	}
	wantOverdue(99, "[]")
	wantOverdue(100, "[d0 stranger]")
	w.must(&EndBlocks{Keys: keys, Now: 100})
	wantOverdue(200, "[d1]")
	for key, blocked := range map[DeviceKey]bool{"d0": false, "d1": true, "d2": true} {
		if d, ok := w.Device(key); !ok || d.Blocked != blocked {
			t.Errorf("%s: %+v", key, d)
		}
	}
	if _, ok := w.Device("stranger"); ok {
		t.Error("the block of an unknown device left a record")
	}
}

func TestGoldenDeviceLimits(t *testing.T) {
	limits := DeviceLimits{ConnectsPerMinute: 1, MessagesPerSecond: 2, BytesPerSecond: 3, BurstSeconds: 4, Mode: LimitReport}
	spec := DefaultSpec()
	spec.Driver, spec.Addresses, spec.DeviceLimits = DriverStatic, map[NodeName]string{"n": "n:1883"}, limits
	rule := Rule{Name: "r", Action: RuleContinue, DeviceLimits: limits}
	for _, c := range []Command{
		&PutCluster{Name: "west", Spec: spec}, &PutRule{Rule: rule}, &ReplaceRules{Rules: []Rule{rule}},
		blockUntil("d", 1900000000), &EndBlocks{Keys: []DeviceKey{"d"}, Now: 1900000000},
	} {
		goldenEntry(t, "entry-v1-"+commandName(c)+"-limits.hex", c)
		if FeaturesOf(c) != Level7 {
			t.Errorf("%T has level %d: older gateways would ignore a field", c, FeaturesOf(c))
		}
	}
}
