package route

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestCountEffect(t *testing.T) {
	d := newDeciding(t, fsm.Policy{Kind: fsm.PolicyWeighted})
	d.west("valve-assigned")
	d.AddCluster("east", 0, tables.Up("e1", "h:7"))
	for _, key := range []fsm.DeviceKey{"pump-1", "pump-2", "pump-old", "pump-lab", "valve-1"} {
		d.Bind(key, "west", "w1")
	}
	d.Bind("pump-3", "east", "e1")
	d.Assign("pump-assigned", "west")
	rules := []fsm.Rule{
		{Name: "old", Match: fsm.RuleMatch{ClientID: "*-old"}, Action: fsm.RuleRefuse},
		{Name: "lab", Match: fsm.RuleMatch{ClientID: "*-lab", Listener: "lab"}, Action: fsm.RuleRefuse},
		{Name: "pumps", Match: fsm.RuleMatch{ClientID: "pump-*"}, Action: fsm.RuleCluster, Cluster: "east"},
	}
	id, _ := ParseIdentity("{client_id}")
	wants := []Effect{{Affected: 1}, {Uncertain: 1}, {Affected: 3, Moved: 2, Assigned: 1, Earlier: 1, Uncertain: 1}}
	for at, want := range wants {
		if got, err := CountEffect(t.Context(), d.Tables.Tables, id, rules, at); err != nil || got != want {
			t.Errorf("%s: %+v, %v; want %+v", rules[at].Name, got, err, want)
		}
	}
}
