package moves

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestDryRunCountsUnknownSubscriptions(t *testing.T) {
	w := newWorld(t, 5)
	w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	west := w.Topology().Cluster("west")
	at, spec := fsm.Place{Cluster: west.ID, Node: w.FindNode("west", "w1").ID}, west.Spec
	expect := func(want string) {
		t.Helper()
		plan, err := w.moves.PlanMove(t.Context(), westToEast(0))
		got := strings.Join(plan.Warnings, "\n")
		if err != nil || !strings.Contains(got, want) || want == "" && strings.Contains(got, "unknown subscriptions") {
			t.Fatalf("warnings %q (%v), want %q", got, err, want)
		}
	}
	note := func(c fsm.SessionChange) { w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{c}}) }

	spec.CarrySessions = true
	w.Write(&fsm.PutCluster{Name: "west", Spec: spec})
	note(fsm.SessionChange{Owner: fsm.SessionOwner{Key: key(0)}, At: at, Connect: true, Reset: true})
	expect(`4 devices may lose unknown subscriptions in cluster west; ` +
		`"turnout cluster set west --device-subscriptions`)

	spec.DeviceSubscriptions = []fsm.SubscriptionTemplate{"to/{key}", "to/{client_id}/#"}
	w.Write(&fsm.PutCluster{Name: "west", Spec: spec})
	expect("")

	note(fsm.SessionChange{Owner: fsm.SessionOwner{Key: key(1)}, At: at, Incomplete: true})
	expect("1 device may lose unknown subscriptions in cluster west; --device-subscriptions does not")
}
