package outage

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

func TestRestartedGatewayDoesNotKeepANodeUp(t *testing.T) {
	c := &fsm.Cluster{Spec: fsm.ClusterSpec{Driver: fsm.DriverStatic}, Nodes: []fsm.Node{{ID: 1, State: fsm.NodeUp}}}
	for last, want := range map[health.Vote]bool{health.Doubtful: true, health.NoVote: false, health.Answers: false} {
		var reports []health.Report
		for _, vote := range []health.Vote{health.Fails, health.Fails, health.Fails, last} {
			reports = append(reports, health.Report{Votes: map[fsm.NodeID]health.Vote{1: vote}})
		}
		if down, _ := findDownNodes(c, reports, nil); down[1] != want {
			t.Errorf("with the vote %d the node is down: %v", last, down[1])
		}
	}
}
