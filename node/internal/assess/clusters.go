package assess

import (
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// reportTopology adds the findings that follow from the two topologies alone. records counts the devices of a cluster
// after the change.
func (t *Tally) reportTopology(ctx context.Context, records func(fsm.ClusterID) int) {
	tables, channels := t.assessor.o.Tables, map[fsm.ClusterID]fsm.Place{}
	for _, c := range t.after.topo.Clusters {
		old := t.before.topo.ClusterByID(c.ID)
		var open []fsm.Leg
		if old != nil && t.before.expectsDevices(old, tables.DevicesIn) {
			open = listOpenLegs(old)
		}
		if t.after.expectsDevices(c, records) {
			for _, leg := range listOpenLegs(c) {
				if !slices.Contains(open, leg) {
					t.arrivals[leg] = true
				}
			}
		}
		if t.after.placesIn(c) && (old == nil || !t.before.placesIn(old)) ||
			t.after.findRule(c) != nil && (old == nil || !t.before.placesIn(old) && t.before.findRule(old) == nil) {
			t.opened = append(t.opened, c.Name)
		}
		if old != nil && len(c.Nodes) > 1 && sharesSessions(c) && !sharesSessions(old) {
			t.report.add(ofDevices(brokerReplaced, fmt.Sprintf("may change their node, and will lose their sessions unless "+
				"the nodes of cluster %s really share them", c.Name), "keep independent brokers sticky and separate"),
				group{count: tables.DevicesIn(c.ID)})
		}
		if old != nil && hasOtherSource(&old.Spec, &c.Spec) {
			t.report.add(ofDevices(brokerReplaced, fmt.Sprintf("will lose their sessions if cluster %s now lists other "+
				"brokers or node names", c.Name), "for other brokers, add a cluster and move the devices"),
				group{count: tables.DevicesIn(c.ID)})
		}
		if hasNewChannel(old, c) && len(c.Nodes) > 0 {
			channels[c.ID] = fsm.Place{Cluster: c.ID, Node: c.Nodes[0].ID}
		}
	}
	t.reportStandbys(channels)
	if t.DryRun {
		t.tryChannels(ctx, channels)
	}
	if t.before.topo.Settings.Identity != t.after.topo.Settings.Identity {
		t.report.add(ofDevices(destinationUnknown, "may get another key, and with it another broker and no session",
			"import the records under the new keys first"), group{count: tables.Len()})
	}
	t.reportSharing()
	t.reportUnrecorded()
	t.reportConnected(ctx)
}

func sharesSessions(c *fsm.Cluster) bool { return c.Spec.NotSticky || c.Spec.NodesShare() }

// keepsSessionsPerNode reports whether a session ends with its node, although the other nodes can take it over until then.
func keepsSessionsPerNode(c *fsm.Cluster) bool {
	return (c.Spec.Driver == fsm.DriverEMQX || c.Spec.Driver == fsm.DriverEMQX4) && c.Spec.NodesShare()
}

// hasOtherSource reports whether a cluster learns its nodes somewhere else than before.
func hasOtherSource(old, now *fsm.ClusterSpec) bool {
	shared := slices.ContainsFunc(now.ManagementURLs, func(url string) bool { return slices.Contains(old.ManagementURLs, url) })
	return now.Driver != fsm.DriverStatic && !shared
}

// hasNewChannel reports whether a channel has to prove itself again. old may be nil.
func hasNewChannel(old, now *fsm.Cluster) bool {
	return now.Spec.Channel.Kind != fsm.ChannelNone &&
		(old == nil || old.Spec.Channel != now.Spec.Channel || now.Spec.CarrySessions && !old.Spec.CarrySessions)
}

// reportUnrecorded names the clusters whose devices have no records to count, if the change concerns those devices.
func (t *Tally) reportUnrecorded() {
	for _, c := range t.before.topo.Clusters {
		if !lacksRecords(c, t.assessor.o.Tables) && !c.HasKeyless() {
			continue
		}
		gets := t.before.placesIn(c) || t.before.findRule(c) != nil
		if later := t.after.topo.ClusterByID(c.ID); later == nil || gets && t.changesPlacement() || changesRing(c, later) {
			t.report.add(wording{
				kind: sessionsUnrecorded, before: "devices may lose their sessions in", noun: "cluster",
				after: "without being counted here, because not all of them have a record", remedy: "ask the broker for its sessions",
			}, groupOf(string(c.Name)))
		}
	}
}

// changesRing reports whether a device without a binding may get another one of the independent brokers of a cluster.
func changesRing(old, now *fsm.Cluster) bool {
	same := func(a, b fsm.Node) bool { return a.ID == b.ID && a.Leaving() == b.Leaving() }
	return !now.Spec.NodesShare() && len(old.Nodes) > 0 &&
		(old.Spec.Ring != now.Spec.Ring || !slices.EqualFunc(old.Nodes, now.Nodes, same))
}

// lacksRecords reports whether a cluster serves devices that it does not record.
func lacksRecords(c *fsm.Cluster, tables *fsm.Tables) bool {
	return c.Spec.NotSticky || c.Spec.MaxDevices > 0 && tables.DevicesIn(c.ID) >= int(c.Spec.MaxDevices)
}

// reportConnected counts the devices that are connected to a broker which the tables would forget.
func (t *Tally) reportConnected(ctx context.Context) {
	before, everything := t.before.topo, &application{clusters: []fsm.ClusterName{fsm.AllClusters}}
	forgotten := slices.DeleteFunc(t.listForgottenLegs(), func(leg fsm.Leg) bool { return t.keepsBroker(everything, leg) })
	if len(forgotten) == 0 {
		return
	}
	counts := t.assessor.o.CountSessions(ctx)
	t.report.addSilent(before, slices.DeleteFunc(counts.Missing, func(id string) bool {
		return !t.assessor.o.IsRunning(fsm.GatewayID(id))
	}), "which devices are connected")
	for _, at := range counts.Nodes {
		c := before.Cluster(fsm.ClusterName(at.Cluster))
		if c == nil {
			continue
		}
		node, _ := c.NodeByName(fsm.NodeName(at.Node))
		if leg := c.LegOf(node.ID); slices.Contains(forgotten, leg) {
			if t.after.topo.ClusterByID(c.ID) == nil {
				leg.Node = 0
			}
			t.report.add(ofDevices(devicesStranded, fmt.Sprintf("will stay connected to %s, which the tables forget: "+
				"commands and applications may not reach them", describePlace(before, fsm.Place(leg))),
				`move them or drain the node first, or close their connections afterwards with "turnout session close"`),
				group{count: at.Sessions})
		}
	}
}

// changesPlacement reports whether a device without a record may get another cluster.
func (t *Tally) changesPlacement() bool {
	weigh := func(topo *fsm.Topology) map[fsm.ClusterID]uint32 {
		weights := map[fsm.ClusterID]uint32{}
		for _, c := range topo.Clusters {
			if topo.Settings.Unknown.Kind == fsm.PolicyWeighted && c.Spec.Weight > 0 {
				weights[c.ID] = c.Spec.Weight
			}
		}
		return weights
	}
	before, after := t.before.topo, t.after.topo
	return before.Settings.Unknown != after.Settings.Unknown || len(listChangedRules(before, after)) > 0 ||
		!reflect.DeepEqual(weigh(before), weigh(after))
}

// listChangedRules returns the rules of both topologies that are new, gone, different or in another order.
func listChangedRules(before, after *fsm.Topology) (changed []fsm.Rule) {
	bare := func(topo *fsm.Topology) (list []fsm.Rule, has map[fsm.Rule]bool) {
		list, has = slices.Clone(topo.Rules.List()), map[fsm.Rule]bool{}
		for i := range list {
			list[i].Version, list[i].DeviceLimits = 0, fsm.DeviceLimits{} // limits route no device
			has[list[i]] = true
		}
		return list, has
	}
	old, inOld := bare(before)
	now, inNow := bare(after)
	keep := func(list []fsm.Rule, inOther map[fsm.Rule]bool) (kept []fsm.Rule) {
		for _, r := range list {
			if inOther[r] {
				kept = append(kept, r)
			} else {
				changed = append(changed, r)
			}
		}
		return kept
	}
	old, now = keep(old, inNow), keep(now, inOld)
	for i := range now {
		if now[i] != old[i] {
			changed = append(changed, now[i])
		}
	}
	return changed
}

func keepsAnAddress(old, now *fsm.Cluster) bool {
	return slices.ContainsFunc(now.Nodes, func(n fsm.Node) bool {
		return slices.ContainsFunc(old.Nodes, func(was fsm.Node) bool { return was.Address == n.Address })
	})
}

// listReplacedLegs returns the legs that stay in the tables, and may lead to other brokers.
func (t *Tally) listReplacedLegs() (legs []fsm.Leg) {
	if t.before == t.after {
		return nil
	}
	readdressed := t.listReaddressed()
	for _, old := range t.before.topo.Clusters {
		c := t.after.topo.ClusterByID(old.ID)
		for _, n := range old.Nodes {
			if c != nil && (readdressed[n.ID] != nil || hasOtherSource(&old.Spec, &c.Spec)) {
				legs = append(legs, old.LegOf(n.ID))
			}
		}
	}
	return slices.Compact(legs)
}

// listReaddressed returns the nodes that keep their id and get another address, unless another node has their sessions.
func (t *Tally) listReaddressed() map[fsm.NodeID]*group {
	nodes := map[fsm.NodeID]*group{}
	for _, old := range t.before.topo.Clusters {
		c := t.after.topo.ClusterByID(old.ID)
		if c == nil || c.Spec.NodesShare() && keepsAnAddress(old, c) {
			continue
		}
		for _, was := range old.Nodes {
			if n, kept := c.Node(was.ID); kept && was.Address != "" && n.Address != was.Address {
				nodes[n.ID] = &group{}
			}
		}
	}
	return nodes
}

// concernsRecords reports whether the change of the topology can matter to a recorded device. Most changes cannot, and
// need no pass over the records.
func (t *Tally) concernsRecords() bool {
	before, after, homeless := t.before.topo, t.after.topo, t.assessor.o.Tables.Len()
	for _, old := range before.Clusters {
		homeless -= t.assessor.o.Tables.DevicesIn(old.ID)
		c := after.ClusterByID(old.ID)
		if c == nil || old.Spec.CarrySessions && !c.Spec.CarrySessions || c.Spec.CarrySessions && old.Spec.Standby != c.Spec.Standby ||
			c.Spec.NotSticky != old.Spec.NotSticky || old.ReachesRetained() && !c.ReachesRetained() {
			return true
		}
		if changesRing(old, c) {
			return true // imported devices follow the hash ring until they connect
		}
		for _, was := range old.Nodes {
			if n, kept := c.Node(was.ID); !kept || n.Leaving() != was.Leaving() || n.Address != was.Address {
				return true
			}
		}
	}
	followsPolicy := homeless > 0 || after.Settings.OtherTopics.Kind != fsm.OtherTopicsAll // see lookalike
	return followsPolicy && t.changesPlacement() || len(listChangedRules(before, after)) > 0 ||
		before.Settings.OtherTopics != after.Settings.OtherTopics || !slices.Equal(before.DeviceTopics(), after.DeviceTopics())
}
