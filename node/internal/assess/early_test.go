package assess

import (
	"context"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func TestChangeLeadsANewDeviceAwayFromItsValues(t *testing.T) {
	w := newWorld(t)
	w.Write(policyOf("east"))
	east := w.Topology().Cluster("east").Legs()
	w.assessor.o.GatherEarlyValues = func(context.Context) map[fsm.DeviceKey][][]fsm.Leg {
		return map[fsm.DeviceKey][][]fsm.Leg{"new": {east}, "a": {east}, "all": {w.Topology().LegsOf([]fsm.ClusterName{"*"})}}
	}
	for name, c := range map[string]struct {
		change fsm.Command
		want   string
	}{
		"assigned elsewhere":   {assign("new", "west"), "retained_early 1 new"},
		"assigned to its home": {assign("new", "east"), ""},
		"assigned to a copy":   {assign("all", "west"), ""},
		"another device":       {assign("other", "west"), ""},
		"another policy":       {policyOf("west"), "retained_early 1 new"},
		"another node":         {w.putCluster("east", withNodes("e2")), "retained_early 2 all,new"},
		"a renamed node":       {w.putCluster("east", withNodes("E1")), ""},
		"a node elsewhere":     {w.putCluster("west", withNodes("w1", "w2", "w3")), ""},
	} {
		found := slices.DeleteFunc(w.assess(c.change).Findings, func(f client.Finding) bool { return f.Kind != retainedEarly.code })
		if got := summarize(t, found); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
