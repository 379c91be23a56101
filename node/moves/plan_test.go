package moves

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestPlan: which devices a move takes, and which it leaves out.
func TestPlan(t *testing.T) {
	w := newWorld(t, 1000)
	pin, blocked := fsm.NodeName("w2"), true
	w.ChangeDevice(fsm.DeviceChange{Key: key(1), Pin: &pin})
	w.ChangeDevice(fsm.DeviceChange{Key: key(2), Blocked: &blocked})
	w.Assign(key(3), "east")
	w.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "stay", Action: fsm.RuleCluster, Cluster: "west", Match: fsm.RuleMatch{ClientID: "dev-4*"}}})
	w.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "maybe", Action: fsm.RuleCluster, Cluster: "west", Match: fsm.RuleMatch{ClientID: "dev-5", Listener: "tls"}}})
	for _, c := range []struct {
		name      string
		spec      client.MoveSpec
		devices   int
		connected int
		left      map[string]int
		warning   string
	}{
		{"a cluster", client.MoveSpec{From: "west", To: "east"}, 1000 - 1 - 1 - 111, 89, map[string]int{"pinned": 1, "rule": 111}, "1 device may be led elsewhere"},
		{"a node", client.MoveSpec{From: "west", FromNode: "w2", To: "east"}, 0, 0, map[string]int{"pinned": 1}, ""},
		{"a prefix", client.MoveSpec{From: "west", To: "east", Prefix: "dev-9"}, 111, 11, nil, ""},
		{"a pattern", client.MoveSpec{From: "west", To: "east", Pattern: "*7"}, 89, 0, map[string]int{"rule": 11}, ""},
		{"an expression", client.MoveSpec{From: "west", To: "east", Pattern: "/^dev-[67]0$/"}, 2, 2, nil, ""},
		{"a list", client.MoveSpec{To: "east", Keys: []string{"dev-0", "dev-2", "dev-3", "dev-40", "nobody", "dev-0"}}, 2, 1, map[string]int{"at_target": 1, "rule": 1, "unknown": 1}, ""},
		{"a list of one cluster", client.MoveSpec{From: "east", To: "west", Keys: []string{"dev-0", "dev-3"}}, 1, 0, map[string]int{"elsewhere": 1}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := w.moves.PlanMove(t.Context(), c.spec)
			if err != nil {
				t.Fatal(err)
			}
			if got.Devices != c.devices || got.Connected != c.connected || got.NodesUp != 2 {
				t.Errorf("%+v", got)
			}
			if d := cmp.Diff(c.left, got.LeftOut); d != "" {
				t.Error(d)
			}
			if !strings.Contains(strings.Join(got.Warnings, "\n"), c.warning) {
				t.Errorf("warnings %q", got.Warnings)
			}
		})
	}
	half := client.MoveSpec{From: "west", To: "east", Prefix: "dev-8", Percent: 50}
	p, err := w.moves.PlanMove(t.Context(), half)
	again, _ := w.moves.PlanMove(t.Context(), half)
	if err != nil || p.Devices < 35 || p.Devices > 76 || again.Devices != p.Devices {
		t.Errorf("%d and %d of 111 devices are half of them, %v", p.Devices, again.Devices, err)
	}
}

func TestPlanWarnsAboveCapacity(t *testing.T) {
	w := newWorld(t, 100)
	w.Assign(key(3), "east")
	for capacity, want := range map[uint32]bool{0: false, 99: true, 100: false} {
		spec := w.Topology().Cluster("east").Spec
		spec.Capacity = capacity
		w.Write(&fsm.PutCluster{Name: "east", Spec: spec})
		p, err := w.moves.PlanMove(t.Context(), westToEast(10))
		if err != nil || strings.Contains(strings.Join(p.Warnings, "\n"), "100 devices, above its capacity") != want {
			t.Errorf("capacity %d: warnings %q, %v", capacity, p.Warnings, err)
		}
	}
}

// A refusal counts only if the tables have everything that was acknowledged.
func TestPlanBehindTheOtherGateways(t *testing.T) {
	w := newWorld(t, 100)
	first := w.start(westToEast(10))
	w.late = func() { w.Write(&fsm.ChangeMove{Move: first, Action: fsm.MoveCancel}) }
	second := w.start(westToEast(10))
	w.late = func() { w.Write(&fsm.ChangeMove{Move: second, Action: fsm.MoveCancel}) }
	if p, err := w.moves.PlanMove(t.Context(), westToEast(10)); err != nil || p.Devices != 100 {
		t.Errorf("%+v, %v", p, err)
	}
}

// TestRefusals: each mistake is told before anything moves.
func TestRefusals(t *testing.T) {
	w := newWorld(t, 100)
	w.AddCluster("small", 1, tables.Up("s1", "h:9"))
	small := w.Topology().Cluster("small").Spec
	small.MaxDevices = 20
	w.Write(&fsm.PutCluster{Name: "small", Spec: small})
	w.AddCluster("empty", 1)
	w.AddCluster("drained", 1, tables.Up("d1", "h:8"))
	w.Write(&fsm.SetNode{Cluster: "drained", Node: "d1", Draining: true})
	check := func(name string, spec client.MoveSpec, code fsm.Code, text string) {
		t.Helper()
		_, _, err := w.moves.StartMove(t.Context(), spec, nil)
		if fsm.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v", name, err)
		}
	}
	check("source is target", client.MoveSpec{From: "west", To: "west"}, fsm.CodeInvalid, "must be another cluster")
	check("unknown cluster", client.MoveSpec{From: "west", To: "nowhere"}, fsm.CodeInvalid, "no such cluster")
	check("without nodes", client.MoveSpec{From: "west", To: "empty"}, fsm.CodeConflict, "has no nodes")
	check("drained", client.MoveSpec{From: "west", To: "drained"}, fsm.CodeConflict, "being drained")
	check("no room", client.MoveSpec{From: "west", To: "small"}, fsm.CodeConflict, "room for 20 of the 100 devices")
	check("nobody", client.MoveSpec{From: "west", To: "east", Prefix: "x"}, fsm.CodeConflict, "no device matches")
	check("all there", client.MoveSpec{To: "west", Keys: []string{"dev-1"}}, fsm.CodeConflict, "all 1 devices that match stay")
	check("percent", client.MoveSpec{From: "west", To: "east", Percent: 101}, fsm.CodeInvalid, "percent")
	check("kind", client.MoveSpec{Kind: "shuffle", From: "west", To: "east"}, fsm.CodeInvalid, "must be move or rebalance")
	check("close", client.MoveSpec{From: "west", To: "east", Close: "kick"}, fsm.CodeInvalid, "must be disconnect")
	check("a bad key", client.MoveSpec{To: "east", Keys: []string{"dev-1", ""}}, fsm.CodeInvalid, "item 2")
	check("too many keys", client.MoveSpec{To: "east", Keys: make([]string, fsm.MaxMoveKeys+1)}, fsm.CodeInvalid, "at most 1000000 devices")
	if got := w.Moves(); len(got) > 0 {
		t.Fatalf("%+v", got)
	}
	if _, _, err := w.moves.StartMove(t.Context(), client.MoveSpec{To: "east", Keys: []string{"dev-1", "dev-2"}}, nil); err != nil {
		t.Fatal(err)
	}
	check("on the list of another", client.MoveSpec{From: "west", To: "small", Prefix: "dev-2"}, fsm.CodeInUse, "1 of the devices are on the list of another move")
	check("on two lists", client.MoveSpec{To: "small", Keys: []string{"dev-2"}}, fsm.CodeInUse, "another move")
	w.start(client.MoveSpec{From: "west", To: "small", Prefix: "dev-7"})
	check("the same devices", client.MoveSpec{From: "west", To: "east", Prefix: "dev-7"}, fsm.CodeInUse, "move 2 may have the same devices")
	check("a device of another move", client.MoveSpec{To: "east", Keys: []string{"dev-8", "dev-77"}}, fsm.CodeInUse, "move 2 has item 2 too")
}
