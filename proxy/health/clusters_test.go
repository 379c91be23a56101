package health

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestPulses probes clusters only while they have a standby, and knows for how long none or some of their nodes have
// answered.
func TestPulses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
		tb.AddCluster("west", 1, tables.Up("w1", "h:1"), tables.Up("w2", "h:2"))
		tb.AddCluster("east", 1, tables.Up("e1", "h:3"))
		var probes atomic.Int64
		var up atomic.Bool
		p := NewClusterProber(tb.Tables, func(_ context.Context, c *fsm.Cluster, n fsm.Node) bool {
			probes.Add(1)
			return c.Name == "west" && n.Name == "w2" && up.Load()
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); p.Run(ctx) }()
		time.Sleep(time.Hour)
		if n := probes.Load(); n != 0 || len(p.Pulses(time.Now())) != 0 {
			t.Errorf("%d probes of clusters without a standby", n)
		}
		tb.EditSpec(func(s *fsm.ClusterSpec) { s.Standby = "east" })
		want := func(answers, changed bool, least time.Duration) {
			t.Helper()
			got := p.Pulses(time.Now())
			if len(got) != 1 || got[0].Cluster != tb.Topology().Cluster("west").ID || got[0].Answers != answers || got[0].Changed != changed || got[0].For < least || got[0].For > least+2*pulsePause {
				t.Errorf("got %+v", got)
			}
		}
		time.Sleep(time.Minute)
		want(false, false, time.Minute-pulsePause)
		up.Store(true)
		time.Sleep(time.Hour)
		want(true, true, time.Hour-pulsePause)
		tb.EditSpec(func(s *fsm.ClusterSpec) { s.Standby = "" })
		time.Sleep(time.Minute)
		if got := p.Pulses(time.Now()); len(got) != 0 {
			t.Errorf("got %+v", got)
		}
		cancel()
		<-done
	})
}
