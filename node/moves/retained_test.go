package moves

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestDryRunWarnsOfAChannelThatMayNotRead(t *testing.T) {
	w := newWorld(t, 5)
	for _, name := range []fsm.ClusterName{"west", "east"} {
		spec := w.Topology().Cluster(name).Spec
		spec.CarrySessions, spec.Channel.Kind = true, fsm.ChannelMQTT
		w.Write(&fsm.PutCluster{Name: name, Spec: spec})
	}
	w.moves.unreadable = func(_ context.Context, at fsm.Place) ([]string, error) {
		if at.Cluster == w.Topology().Cluster("west").ID {
			return []string{"devices/{key}/#"}, nil
		}
		return nil, nil
	}
	plan, err := w.moves.PlanMove(t.Context(), westToEast(0))
	got := slices.DeleteFunc(plan.Warnings, func(text string) bool { return !strings.Contains(text, "retained") })
	want := "retained messages may be lost: the channel of cluster west must be allowed to read and write devices/{key}/#"
	if err != nil || !slices.Equal(got, []string{want}) {
		t.Fatalf("warnings %q, %v", got, err)
	}
}
