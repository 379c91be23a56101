package assess

import (
	"fmt"

	"github.com/turnout-mqtt/turnout/fsm"
)

// listNewStandbys returns the clusters of the later topology that get a standby, or another one.
func (t *Tally) listNewStandbys() (list []*fsm.Cluster) {
	for _, c := range t.after.topo.Clusters {
		if old := t.before.topo.ClusterByID(c.ID); c.Spec.Standby != "" && (old == nil || old.Spec.Standby != c.Spec.Standby) {
			list = append(list, c)
		}
	}
	return list
}

// reportStandbys says what a switch to a new standby would cost, because nobody is asked when it happens. It adds
// the brokers whose channels the switch would need.
func (t *Tally) reportStandbys(channels map[fsm.ClusterID]fsm.Place) {
	t.reportStandbyQuorums()
	for _, c := range t.listNewStandbys() {
		if !c.Spec.CarrySessions {
			t.report.add(ofDevices(sessionsLeft, fmt.Sprintf("will lose any subscriptions, queued messages and retained messages "+
				"each time they go to the standby %s or return", c.Spec.Standby),
				fmt.Sprintf(`"turnout cluster set %s --carry-sessions" carries them`, c.Name)),
				group{count: t.assessor.o.Tables.DevicesIn(c.ID)})
			continue
		}
		standby, n := t.after.topo.Cluster(c.Spec.Standby), t.standbys[c.ID]
		if standby == nil || n == nil || len(c.Nodes) == 0 || len(standby.Nodes) == 0 {
			continue
		}
		from, to := fsm.Place{Cluster: c.ID, Node: c.Nodes[0].ID}, fsm.Place{Cluster: standby.ID, Node: standby.Nodes[0].ID}
		if t.reportCarried(&path{session: from, to: destination{Place: to}}, n) {
			channels[from.Cluster], channels[to.Cluster] = from, to
		}
	}
	for _, old := range t.before.topo.Clusters {
		if c := t.after.topo.ClusterByID(old.ID); c != nil && old.OnStandby && c.Spec.Standby != old.Spec.Standby {
			t.report.add(ofDevices(devicesRefused, fmt.Sprintf("will be sent back from the standby %s, although cluster %s "+
				"has not recovered", old.Spec.Standby, c.Name), "wait until it has, or move the devices"),
				group{count: t.assessor.o.Tables.DevicesIn(c.ID)})
		}
	}
}

// addStandbyUser counts a device whose cluster gets a standby.
func (t *Tally) addStandbyUser(h *fsm.Holding) {
	n := t.standbys[h.Cluster]
	n.devices.add(string(h.Key))
	if !h.Session.Clean && !t.before.topo.HasAllFilters(h) {
		n.unknownSubscriptions.add(string(h.Key))
	}
}

// reportStandbyQuorums names the risk of either choice: a failover that needs a quorum, or one that a partition can cause.
func (t *Tally) reportStandbyQuorums() {
	for _, c := range t.after.topo.Clusters {
		old := t.before.topo.ClusterByID(c.ID)
		switch {
		case c.Spec.Standby == "":
		case old != nil && old.Spec.Standby == c.Spec.Standby && old.Spec.StandbyWithoutQuorum == c.Spec.StandbyWithoutQuorum:
		case c.Spec.StandbyWithoutQuorum:
			t.report.add(wording{
				kind: standbySplit, before: "a network partition can split the devices of", noun: "cluster",
				after: fmt.Sprintf("between its brokers and the standby %s. Messages do not cross the split, and "+
					"acknowledged ones can be lost at the standby", c.Spec.Standby),
				remedy: "with gateways in three zones, a failover needs no --standby-without-quorum",
			}, groupOf(string(c.Name)))
		case t.assessor.o.FindQuorumZone != nil:
			zone, voters := t.assessor.o.FindQuorumZone()
			t.report.add(wording{
				kind: standbyQuorum, before: fmt.Sprintf("zone %q holds", zone), noun: "gateway",
				after:  fmt.Sprintf("that the quorum needs. If it is lost, no device of %s reaches the standby", c.Name),
				remedy: "spread the gateways over three zones, or add --standby-without-quorum",
			}, group{len(voters), voters})
		}
	}
}
