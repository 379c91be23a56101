package command_test

import (
	"testing"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func TestCommandStaysWithinItsLimit(t *testing.T) {
	w := newWorld(t, startChannel(t))
	to := w.target("valve")
	to.Limit = &api.ClusterLimit{Clusters: []fsm.ClusterName{"west"}}
	w.connect("valve", "west/w1")
	w.connect("valve", "east/e1")
	if r := w.send("valve", "1"); r.Cluster != "east" {
		t.Fatalf("without a limit: %+v", r)
	}
	if r := w.service.Send(t.Context(), to, api.Command{ID: "1", Payload: []byte("close")}); r.Repeated || r.Cluster != "west" {
		t.Errorf("with the other tenant's ID: %+v", r)
	}
	w.channel.takeCommands("valve")
	w.carrySession("east/e1", false)
	if r := w.service.Send(t.Context(), to, api.Command{ID: "2"}); r.Outcome != client.OutcomeRejected || r.Cluster != "west" {
		t.Errorf("with the session in east: %+v", r)
	}
	w.wantCommands("valve", "")
}
