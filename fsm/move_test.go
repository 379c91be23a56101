package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func goldenMove() MoveSpec {
	return MoveSpec{
		From: "west", FromNode: "w1", To: "east", Prefix: "pump-", Pattern: "*-7", Share: 250_000, Rate: 20_000, Close: CloseDisconnect,
		Waves: []MoveWave{{Share: 10_000, Wait: 600}, {Share: 100_000, Wait: 3600}}, Window: "22:00-05:00", Arrive: 60,
	}
}

func goldenMoves() []Command {
	return []Command{
		&StartMove{Spec: goldenMove(), Total: 2500, By: "ops", Millis: 1_790_000_000_123},
		&ChangeMove{Move: 1, Action: MoveWait, Millis: 1_790_000_000_456, Reason: "wave 1 of 2 is over", Until: 1_790_000_600_000, Wave: 1, IfVersion: ptr(uint64(1 << 40))},
		&MoveDevices{Move: 1, From: "a", To: "pump-9", Keys: []DeviceKey{"pump-7", "pump-9"}, Live: []byte{2}, Millis: 1_790_000_000_789},
		&MarkMoveDevices{Move: 1, Stage: StageMissing, Keys: []DeviceKey{"pump-9"}},
	}
}

func TestGoldenMoves(t *testing.T) {
	for _, c := range goldenMoves() {
		if FeaturesOf(c) != FeaturesThird {
			t.Errorf("%T is of level %d: older gateways would halt", c, FeaturesOf(c))
		}
		goldenEntry(t, fmt.Sprintf("entry-v1-%02d-%s.hex", c.Kind(), commandName(c)), c)
	}
	w := moving(t, 4)
	w.must(&RaiseFeatures{Level: FeaturesThird}, w.batch("d0", "d1+", "d2+", "gone"), &MarkMoveDevices{Move: 1, Stage: StageMissing, Keys: []DeviceKey{"d2"}})
	got := goldenSnapshot(t, "snapshot-v3-moves", w)
	if m := got.Move(1); m == nil || m.Progress != (MoveProgress{Total: 4, Moved: 3, Live: 2, Missing: 1, Skipped: 1}) {
		t.Fatalf("the golden tables hold %+v", m)
	}
}

// moving has n devices d0, d1, … bound to w1, one after the other, and move 1, which brings them from west to east.
func moving(tb testing.TB, n int) *world {
	w := populated(tb)
	w.must(&PutSettings{Unknown: &Policy{Kind: PolicyCluster, Cluster: "west"}})
	for i := range n {
		w.bind(DeviceKey(fmt.Sprintf("d%d", i)), w.cluster("west"), w.node("west", "w1").ID)
	}
	w.must(&StartMove{Spec: westToEast(), Total: uint32(n)})
	return w
}

func westToEast() MoveSpec {
	return MoveSpec{From: "west", To: "east", Rate: 100, Close: CloseDisconnect, Arrive: 60}
}

// batch makes the next command of move 1. A device with a plus is connected.
func (w *world) batch(keys ...string) *MoveDevices {
	m := w.Move(1)
	c := &MoveDevices{Move: 1, From: m.After, To: DeviceKey(fmt.Sprintf("after-%d", w.index)), Live: make([]byte, len(keys)/8+1)}
	for i, key := range keys {
		name, live := strings.CutSuffix(key, "+")
		if c.Keys = append(c.Keys, DeviceKey(name)); live {
			c.Live[i/8] |= 1 << (i % 8)
		}
	}
	return c
}

func (w *world) progress(want MoveProgress) {
	w.tb.Helper()
	sound(w.tb, w.Tables)
	same(w.tb, w.Tables, w.reborn().Tables)
	if got := w.Move(1).Progress; got != want {
		w.tb.Fatalf("progress %+v, want %+v", got, want)
	}
}

func TestMoveAndRevert(t *testing.T) {
	w := moving(t, 6)
	east, west, w1 := w.cluster("east"), w.cluster("west"), w.node("west", "w1").ID
	orders := w.CloseOrders()
	w.must(w.batch("d0", "d1+", "d2+", "d3+", "b", "none"))
	if d := w.device("d1"); d.Cluster != east || d.Binding != 0 || d.Origin != OriginPlaced || d.Enforce != CloseReturn || d.Moved != (MoveMark{By: 1, Cluster: west, Node: w1, Stage: StageLive}) {
		t.Fatalf("moved to %+v", d)
	}
	if w.CloseOrders() == orders {
		t.Fatal("nobody is told to close sessions")
	}
	w.progress(MoveProgress{Total: 6, Moved: 4, Live: 3, Skipped: 2})
	w.bind("d1", west, w1) // from before the move
	w.bind("d1", east, w.node("east", "e1").ID)
	w.bind("d1", east, w.node("east", "e2").ID)
	w.bind("d0", east, w.node("east", "e1").ID)
	w.must(&MarkMoveDevices{Move: 1, Stage: StageMissing, Keys: []DeviceKey{"d1", "d2", "d3", "d5", "none"}})
	w.progress(MoveProgress{Total: 6, Moved: 4, Live: 3, Arrived: 1, Missing: 2, Skipped: 2})
	w.bind("d2", east, w.node("east", "e1").ID) // late
	w.progress(MoveProgress{Total: 6, Moved: 4, Live: 3, Arrived: 2, Missing: 1, Skipped: 2})
	w.must(put(DeviceChange{Key: "d0", Blocked: ptr(false)})) // touched, so it stays
	w.must(assign("d3", "east"))
	w.progress(MoveProgress{Total: 6, Moved: 4, Live: 2, Arrived: 2, Skipped: 2})

	w.must(&ChangeMove{Move: 1, Action: MoveRevert})
	if m := w.Move(1); !m.Reverting || m.State != MoveRunning || m.After != "" {
		t.Fatalf("%+v", m)
	}
	w.must(w.batch("d0", "d1", "d2", "d3", "d5"), &ChangeMove{Move: 1, Action: MoveFinish, Millis: 9})
	w.progress(MoveProgress{Total: 6, Moved: 4, Live: 2, Arrived: 2, Skipped: 5, Reverted: 2})
	for key, want := range map[DeviceKey]ClusterID{"d0": east, "d1": west, "d2": west, "d3": east, "d4": west} {
		if d := w.device(key); d.Cluster != want || d.Moved.By != 0 || want == west && d.Binding != w1 {
			t.Errorf("%+v", d)
		}
	}
	if m := w.Move(1); m.State != MoveReverted || m.Ended != 9 {
		t.Fatalf("%+v", m)
	}
	w.unchanged(&ChangeMove{Move: 1, Action: MoveRevert})
}

func TestMovesAreRefused(t *testing.T) {
	w := moving(t, 2)
	w.must(&PutCluster{Name: "empty", Spec: staticSpec("x")}, &PutCluster{Name: "north", Spec: staticSpec("n1")}, &UpdateNodes{Cluster: "north", Upsert: up("n1")})
	start := func(change func(*MoveSpec)) *StartMove {
		s := westToEast()
		s.From, s.To = "north", "east"
		change(&s)
		return &StartMove{Spec: s}
	}
	w.refuse(start(func(s *MoveSpec) { s.From = "west" }), CodeInUse, "from", -1)
	w.refuse(start(func(s *MoveSpec) { s.From, s.To = "east", "north" }), CodeInUse, "from", -1) // which move 1 fills
	w.refuse(start(func(s *MoveSpec) { s.From = "nowhere" }), CodeInvalid, "from", -1)
	w.refuse(start(func(s *MoveSpec) { s.To = "nowhere" }), CodeInvalid, "to", -1)
	w.refuse(start(func(s *MoveSpec) { s.To = "empty" }), CodeConflict, "to", -1)
	w.refuse(start(func(s *MoveSpec) { s.FromNode = "n2" }), CodeInvalid, "from_node", -1)
	w.refuse(&RemoveCluster{Name: "east"}, CodeInUse, "name", -1)
	w.refuse(&ChangeMove{Move: 2, Action: MovePause}, CodeNotFound, "move", -1)
	w.refuse(&ChangeMove{Move: 1, Action: MovePause, IfVersion: ptr(uint64(1))}, CodeConflict, "version", -1)
	stale := w.batch("d0")
	w.must(w.batch("d1"))
	w.refuse(stale, CodeConflict, "state", -1) // of a leader that was replaced
	w.must(&ChangeMove{Move: 1, Action: MovePause})
	w.refuse(w.batch("d0"), CodeConflict, "state", -1)
	w.must(&SetNode{Cluster: "east", Node: "e1", Draining: true}, &SetNode{Cluster: "east", Node: "e2", Draining: true})
	w.refuse(&ChangeMove{Move: 1, Action: MoveResume}, CodeConflict, "to", -1)
	w.refuse(start(func(*MoveSpec) {}), CodeConflict, "to", -1)
	w.must(&ChangeMove{Move: 1, Action: MoveCancel})
	w.refuse(&ChangeMove{Move: 1, Action: MoveResume}, CodeConflict, "state", -1)
	for _, bad := range []struct {
		field  string
		change func(*MoveSpec)
	}{
		{"from", func(s *MoveSpec) { s.From = "" }}, {"to", func(s *MoveSpec) { s.To = "north" }}, {"rate", func(s *MoveSpec) { s.Rate = 0 }},
		{"percent", func(s *MoveSpec) { s.Share = ShareWhole + 1 }}, {"pattern", func(s *MoveSpec) { s.Pattern = "/a$b/" }},
		{"waves[1].percent", func(s *MoveSpec) { s.Waves = []MoveWave{{Share: 2}, {Share: 2}} }}, {"window", func(s *MoveSpec) { s.Window = "22:00-24:00" }},
		{"kind", func(s *MoveSpec) { s.Rebalance = true }}, {"arrive_seconds", func(s *MoveSpec) { s.Arrive = 0 }},
	} {
		_, err := Encode(start(bad.change))
		if CodeOf(err) != CodeInvalid || err.(*Error).Field != bad.field {
			t.Errorf("%s: %v", bad.field, err)
		}
	}
}

func TestListedMove(t *testing.T) {
	w := moving(t, 3)
	s := westToEast()
	s.From, s.Listed = "", true
	if got := w.must(&StartMove{Spec: s}).Move; got != 2 {
		t.Fatalf("move %d", got)
	}
	w.must(w.batch("d0"))
	w.refuse(&MarkMoveDevices{Move: 2, Stage: StageListed, Keys: []DeviceKey{"d1", "d0"}}, CodeInUse, "keys", 1)
	version := w.device("d1").Version
	w.must(&MarkMoveDevices{Move: 2, Stage: StageListed, Keys: []DeviceKey{"d1", "d2", "none"}})
	if d := w.device("d1"); d.Version != version || d.Moved != (MoveMark{By: 2, Stage: StageListed}) {
		t.Fatalf("%+v", d)
	}
	w.must(put(DeviceChange{Key: "d2"})) // takes it off the list
	w.must(w.batch("d1"))                // move 1 leaves it alone
	if d := w.device("d1"); d.Cluster != w.cluster("west") {
		t.Fatalf("%+v", d)
	}
	w.refuse(&MoveDevices{Move: 2, Keys: []DeviceKey{"d1"}, Live: []byte{1}}, CodeConflict, "state", -1)
	w.must(&ChangeMove{Move: 2, Action: MoveBegin}, &MoveDevices{Move: 2, Keys: []DeviceKey{"d1", "d2"}, Live: []byte{1}})
	if p := w.Move(2).Progress; p != (MoveProgress{Moved: 1, Live: 1, Skipped: 1}) {
		t.Fatalf("%+v", p)
	}
	sound(t, w.Tables)
}

func TestFinishedMovesAreForgotten(t *testing.T) {
	w := moving(t, 1)
	w.must(w.batch("d0+"), &ChangeMove{Move: 1, Action: MoveFinish})
	for id := range MoveID(MaxFinishedMoves) {
		w.must(&StartMove{Spec: westToEast()}, &ChangeMove{Move: id + 2, Action: MoveCancel})
	}
	ids := w.Moves()
	if len(ids) != MaxFinishedMoves || ids[0].ID != 2 || w.Move(1) != nil {
		t.Fatalf("%d moves from %d", len(ids), ids[0].ID)
	}
	w.bind("d0", w.cluster("east"), w.node("east", "e1").ID)
	if d := w.device("d0"); d.Moved != (MoveMark{}) {
		t.Fatalf("the mark of a forgotten move stays: %+v", d)
	}
	sound(t, w.Tables)
}

// TestMovedDevicesExpire: one that never comes back leaves no record for ever.
func TestMovedDevicesExpire(t *testing.T) {
	w := moving(t, 2)
	w.must(w.batch("d0", "d1+"), &ChangeMove{Move: 1, Action: MoveFinish})
	w.bind("d1", w.cluster("east"), w.node("east", "e1").ID)
	w.days(DefaultExpireDays + 1)
	w.must(&Seen{Keys: []DeviceKey{"d1"}})
	keys, _ := w.Expired(10)
	if slices.Sort(keys); !slices.Equal(keys, []DeviceKey{"d0"}) {
		t.Fatalf("%v are due", keys)
	}
	w.must(&Expire{Keys: keys})
	if _, ok := w.Device("d0"); ok {
		t.Fatal("it is still there")
	}
	sound(t, w.Tables)
}

func TestWindow(t *testing.T) {
	for _, c := range []struct {
		window, at string
		want       int
	}{
		{"22:00-05:00", "21:59", 1}, {"22:00-05:00", "22:00", 0}, {"22:00-05:00", "04:59", 0}, {"22:00-05:00", "05:00", 17 * 60},
		{"08:00-09:30", "07:00", 60}, {"08:00-09:30", "09:29", 0}, {"08:00-09:30", "09:30", 22*60 + 30},
	} {
		w, err := ParseWindow(c.window)
		if err != nil || w.Wait(minuteOfDay(c.at)) != c.want {
			t.Errorf("%s at %s: %d minutes, %v", c.window, c.at, w.Wait(minuteOfDay(c.at)), err)
		}
	}
	for _, bad := range []string{"", "22:00", "22-05", "22:00-22:00", "22:60-23:00", "-1:00-05:00", "22:00-05:00-06:00", "+2:00-05:00"} {
		if _, err := ParseWindow(bad); err == nil {
			t.Errorf("%q is a window", bad)
		}
	}
}

// revertTracked returns tables in the middle of a revert, with a connected device in each stage.
func revertTracked(t *testing.T) *world {
	w := moving(t, 5)
	w.must(&RaiseFeatures{Level: FeaturesFourth})
	moveAll := func() {
		c := w.batch("d0", "d1+", "d2+", "d3+", "d4+")
		c.Track = true
		w.must(c)
	}
	moveAll()
	w.must(&MarkMoveDevices{Move: 1, Stage: StageArrived, Keys: []DeviceKey{"d1", "d2", "d3"}})
	w.must(&ChangeMove{Move: 1, Action: MoveRevert})
	moveAll()
	moveAll() // changes no record
	w.must(&MarkMoveDevices{Move: 1, Stage: StageMissing, Keys: []DeviceKey{"d0", "d1", "d2", "d3", "d3"}})
	w.must(&MarkMoveDevices{Move: 1, Stage: StageArrived, Keys: []DeviceKey{"d1", "d1"}}, assign("d2", "east"))
	return w
}

func TestTrackedRevert(t *testing.T) {
	revertTracked(t).progress(MoveProgress{
		Total: 5, Moved: 5, Live: 3, Arrived: 3, Diverted: 1, Skipped: 5,
		Reverted: 5, BackLive: 4, BackArrived: 1, BackMissing: 1, BackDiverted: 1,
	})
	if FeaturesOf(&MoveDevices{Track: true}) != FeaturesFourth {
		t.Error("older gateways would ignore Track, and their tables would differ")
	}
}

func TestGoldenPartialBatch(t *testing.T) {
	c := &MoveDevices{Move: 1, To: "d0", Keys: []DeviceKey{"d0"}, Live: []byte{0}, Millis: 1, Partial: true}
	goldenEntry(t, "entry-v1-partial-MoveDevices.hex", c)
	if FeaturesOf(c) != Level7 {
		t.Error("older gateways would ignore Partial, and their tables would differ")
	}
}

// An older release left the moves as they were, and only the history shows its restore.
func TestMovesThatAnOlderRestoreLeftWithoutMarks(t *testing.T) {
	w := revertTracked(t)
	restore := func(w *world) *world {
		o := Rebase{Onto: w.Topology(), Index: w.Index() + 1, Changes: w.History(), Author: &Author{Millis: 1}}
		return &world{Tables: rebased(t, snapshot(t, w.Tables), o), tb: t, index: o.Index}
	}
	if w = restore(restore(w)); len(w.ListMovesWithoutMarks()) > 0 {
		t.Fatal("this release keeps the marks")
	}
	w.Move(1).Version--
	w.state.Load().moves.sum, w.moves.sum = w.Move(1).sum(), w.Move(1).sum()
	if len(w.ListMovesWithoutMarks()) != 1 || len(restore(w).ListMovesWithoutMarks()) != 1 {
		t.Error("a move from before the restore counts as revertible")
	}
}
