package standby

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// phase is a minute in the life of a gateway. Each begins with a restart.
type phase struct {
	views                                      []proxy.Pulse
	leader, logged, isolated, healed, upgrades bool
	wantOn                                     bool
}

func TestLocalDecisions(t *testing.T) {
	down, up := []proxy.Pulse{{For: time.Hour}}, []proxy.Pulse{{Answers: true, For: time.Hour}}
	mixed, lost := []proxy.Pulse{down[0], up[0]}, phase{views: down, wantOn: true}
	for name, story := range map[string][]phase{
		"the leader decides if there is one": {{views: down, leader: true}},
		"only the quorum is lost":            {{views: up}},
		"another survivor reaches the nodes": {{views: mixed}},
		"too early":                          {{views: []proxy.Pulse{{For: time.Second}}}},
		"the standby is silent too":          {{views: down, isolated: true}},
		"the network has just returned":      {{views: down, healed: true}},
		"during an upgrade":                  {{views: down, upgrades: true}},
		"a restart":                          {lost, {wantOn: true}},
		"the brokers return first":           {lost, {views: []proxy.Pulse{{Answers: true}}, wantOn: true}, {views: up}, {}},
		"it was a partition":                 {lost, {views: mixed, leader: true}, {}},
		"the quorum is lost in a failover":   {{views: down, logged: true, wantOn: true}, {views: up, logged: true}},
		"the quorum returns first": {
			lost, {views: down, leader: true, wantOn: true}, {views: down, leader: true, logged: true, wantOn: true}, {leader: true},
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for _, p := range story {
				synctest.Test(t, func(t *testing.T) { playPhase(t, dir, p) })
			}
		})
	}
}

func playPhase(t *testing.T, dir string, p phase) {
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	w.AddCluster("west", 1, tables.Up("w1", "127.0.0.1:1"))
	w.AddCluster("east", 1, tables.Up("e1", "127.0.0.1:2"))
	west := w.Topology().Cluster("west")
	spec := west.Spec
	spec.Standby, spec.StandbyWithoutQuorum = "east", true
	w.Write(&fsm.PutCluster{Name: "west", Spec: spec})
	w.Write(&fsm.SwitchStandby{Cluster: "west", On: p.logged, IfVersion: w.Topology().Cluster("west").Version})
	alarm := ""
	l := Local{
		Tables: w.Tables, DataDir: dir, Logger: slog.New(slog.DiscardHandler), SetAlarm: func(text string) { alarm = text },
		HasLeader: func() bool { return p.leader }, Upgrading: func() bool { return p.upgrades },
		Probe: func(_ context.Context, c *fsm.Cluster, _ fsm.Node) bool {
			return p.healed || c.Name == "east" && !p.isolated
		},
		Pulses: func(context.Context) map[fsm.ClusterID][]proxy.Pulse {
			return map[fsm.ClusterID][]proxy.Pulse{west.ID: p.views}
		},
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	l.Open()
	l.Run(ctx)
	if on := w.Topology().Cluster("west").OnStandby; on != p.wantOn || (alarm != "") != (on != p.logged) {
		t.Errorf("%+v: on the standby: %v, alarm %q", p, on, alarm)
	}
}
