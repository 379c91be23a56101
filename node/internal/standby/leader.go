package standby

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy"
)

// standbyPause separates two checks of the clusters that have a standby.
const standbyPause = 5 * time.Second

// proposeTimeout bounds one write.
const proposeTimeout = 10 * time.Second

// Leader sends the devices of a cluster to its standby while no gateway reaches any of its nodes.
type Leader struct {
	Tables   *fsm.Tables
	Propose  func(context.Context, fsm.Command) (fsm.Result, error)
	Pulses   func(context.Context) map[fsm.ClusterID][]proxy.Pulse // the probe results of all gateways that answer
	SetAlarm func(text string)
	Logger   *slog.Logger
}

// Lead checks the clusters that have a standby, until ctx ends.
func (s *Leader) Lead(ctx context.Context) {
	defer s.SetAlarm("")
	for ctx.Err() == nil {
		topo := s.Tables.Topology()
		if slices.ContainsFunc(topo.Clusters, func(c *fsm.Cluster) bool { return c.Spec.Standby != "" }) {
			s.switchClusters(ctx, topo.Replicated())
			sleep.For(ctx, standbyPause)
			continue
		}
		s.SetAlarm("")
		if _, err := s.Tables.WaitTopology(ctx, topo); err != nil {
			return
		}
	}
}

// switchClusters turns each standby on or off where that is due, and updates the alarm.
func (s *Leader) switchClusters(ctx context.Context, topo *fsm.Topology) {
	views := s.Pulses(ctx)
	for _, c := range topo.Clusters {
		if c.Spec.Standby == "" || !shouldSwitchStandby(c, views[c.ID], len(topo.Gateways)) {
			continue
		}
		cmd := &fsm.SwitchStandby{Cluster: c.Name, On: !c.OnStandby, IfVersion: c.Version}
		bounded, cancel := context.WithTimeout(ctx, proposeTimeout)
		_, err := s.Propose(bounded, cmd)
		cancel()
		if err != nil {
			s.Logger.Warn("the standby of a cluster could not be switched; trying again", "cluster", c.Name, "error", err)
			continue
		}
		s.Logger.Warn("standby switched", "cluster", c.Name, "standby", c.Spec.Standby, "in_use", !c.OnStandby)
	}
	s.SetAlarm(describeActiveStandbys(s.Tables.Topology().Replicated()))
}

// shouldSwitchStandby reports whether the cluster must move to its standby, or back. More than half of the gateways
// must have answered unless the cluster waives that, and all answers must agree.
// A gateway that has just started cannot know how long the state has
// lasted, so it is enough that another one has seen it for long enough.
func shouldSwitchStandby(c *fsm.Cluster, views []proxy.Pulse, gateways int) bool {
	after, back := c.Spec.StandbyTimes()
	limit := time.Duration(after) * time.Second
	if c.OnStandby {
		limit = time.Duration(back) * time.Second
	}
	long := false
	for _, v := range views {
		if v.Answers != c.OnStandby || v.Changed && v.For < limit {
			return false
		}
		long = long || v.For >= limit
	}
	return long && (c.Spec.StandbyWithoutQuorum || 2*len(views) > gateways)
}

func describeActiveStandbys(topo *fsm.Topology) string {
	var texts []string
	for _, c := range topo.Clusters {
		if c.OnStandby {
			texts = append(texts, fmt.Sprintf("no node of the cluster %s answered, so its devices go to %s", c.Name, c.Spec.Standby))
		}
	}
	return strings.Join(texts, "; ")
}
