package duty

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const (
	capacityPercent = 80
	capacityPause   = 5 * time.Second // between two checks
	maxCapacityText = 5               // clusters that the alarm names
)

// Capacity raises an alarm while a cluster is nearly full, or would overfill its standby.
type Capacity struct {
	Tables *fsm.Tables
	// CountSessions returns the sessions of each cluster, and how many gateways it counted; 0 if a running one is silent.
	CountSessions func(context.Context) (map[fsm.ClusterID]int, int)
	SetAlarm      func(text string)
}

// Lead updates the alarm until ctx ends. It rests while no cluster has a capacity.
func (c *Capacity) Lead(ctx context.Context) {
	defer c.SetAlarm("")
	var sessions map[fsm.ClusterID]int // the last complete count
	for ctx.Err() == nil {
		topo := c.Tables.Topology()
		if !slices.ContainsFunc(topo.Clusters, func(c *fsm.Cluster) bool { return c.Spec.DeviceCapacity() > 0 }) {
			c.SetAlarm("")
			_, _ = c.Tables.WaitTopology(ctx, topo) // it fails only when ctx ends
			continue
		}
		if counts, gateways := c.CountSessions(ctx); gateways > 0 {
			sessions = counts
		}
		c.SetAlarm(c.describeFullClusters(topo, sessions))
		sleep.For(ctx, capacityPause)
	}
}

func (c *Capacity) describeFullClusters(topo *fsm.Topology, sessions map[fsm.ClusterID]int) string {
	// Records include the devices that are offline. Sessions include those without a record, and a standby's guests.
	count := func(of *fsm.Cluster) int { return max(c.Tables.DevicesIn(of.ID), sessions[of.ID]) }
	var texts []string
	for _, cluster := range topo.Clusters {
		devices, capacity := count(cluster), cluster.Spec.DeviceCapacity()
		if capacity > 0 && 100*devices >= capacityPercent*capacity {
			texts = append(texts, fmt.Sprintf("cluster %s has %d devices, %d %% of its capacity of %d",
				cluster.Name, devices, 100*devices/capacity, capacity))
		}
		// max_devices does not limit a standby, because its guests get no records there.
		if standby := topo.Cluster(cluster.Spec.Standby); standby != nil && standby.Spec.Capacity > 0 && !cluster.OnStandby {
			if room := max(0, int(standby.Spec.Capacity)-count(standby)); room < devices {
				texts = append(texts, fmt.Sprintf("standby %s has room for %d of the %d devices of cluster %s",
					standby.Name, room, devices, cluster.Name))
			}
		}
	}
	if more := len(texts) - maxCapacityText; more > 0 {
		texts = append(texts[:maxCapacityText], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(texts, "; ")
}
