package outage

import (
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

const (
	// manyRefused devices are enough for an alarm, however many recorded devices do not try to connect.
	manyRefused = 20
	minRefused  = 2
	minLost     = 3
	// latestAttempts is the time in which refusals must outnumber successes. Devices that connect only briefly hardly
	// show in the session count.
	latestAttempts = 20 * time.Second
	reconnectGrace = 3 * time.Second  // for devices to come back
	discoveryGrace = 15 * time.Second // for a new cluster to get its nodes
)

// finding is the worst that is wrong with a cluster. The zero value is nothing.
type finding struct {
	alarm, text string
	after       time.Duration // how long the cluster must fail before the alarm goes on
}

// findDownNodes returns the nodes that no gateway can use. A node keeps its state while votes are outstanding.
// suspected is whether any gateway doubts a node that is listed as up.
func findDownNodes(
	c *fsm.Cluster, reports []health.Report, before map[fsm.NodeID]bool,
) (down map[fsm.NodeID]bool, suspected bool) {
	down = map[fsm.NodeID]bool{}
	for _, n := range c.Nodes {
		cast := func(v health.Vote) bool {
			return slices.ContainsFunc(reports, func(r health.Report) bool { return r.Votes[n.ID] == v })
		}
		doubted := cast(health.Fails) || cast(health.Doubtful)
		suspected = suspected || doubted && n.State == fsm.NodeUp
		switch {
		case cast(health.Answers):
		case !cast(health.NoVote) && (!cast(health.Doubtful) || failsForMost(n.ID, reports)):
			down[n.ID] = cast(health.Fails)
		case !c.Spec.HasManagementAPI() && n.State != fsm.NodeSuspect:
			down[n.ID] = n.State == fsm.NodeDown
		default:
			down[n.ID] = before[n.ID] && doubted
		}
	}
	return down, suspected
}

// failsForMost reports whether most gateways are sure that a node fails. A gateway that has just started and shares
// their doubt need not be waited for.
func failsForMost(id fsm.NodeID, reports []health.Report) bool {
	failing := 0
	for _, r := range reports {
		if r.Votes[id] == health.Fails {
			failing++
		}
	}
	return 2*failing > len(reports)+1 // the leader reports twice
}

// judgeNodes looks for a usable node. A draining node is one: devices go there when no other accepts them.
func judgeNodes(c *fsm.Cluster, down map[fsm.NodeID]bool) finding {
	if slices.ContainsFunc(c.Nodes, func(n fsm.Node) bool { return n.Address != "" && !down[n.ID] }) {
		return finding{}
	}
	f := finding{alarm: peer.AlarmClusterDown, text: fmt.Sprintf("the cluster %s has no usable node", c.Name)}
	if len(c.Nodes) == 0 {
		f.after = discoveryGrace
	}
	return f
}

// judgeDevices compares the devices that a cluster fails with those that it serves.
func judgeDevices(name fsm.ClusterName, records int, s health.Summary, sample *health.Sample) finding {
	refused := sample.Count(health.Refused, health.Memory)
	enough := max(minRefused, min(manyRefused, max(records, s.Peak)/2+1))
	if refused >= enough && refused > s.Sessions && refusesLatestAttempts(sample) {
		about := ""
		if sample.Level > 0 {
			about = "about "
		}
		const text = "the cluster %s refuses most of its known devices: %s%d refused, %d connected"
		return finding{peer.AlarmClusterRefusing, fmt.Sprintf(text, name, about, refused, s.Sessions), reconnectGrace}
	}
	// The outcomes exclude sessions that were closed by order; the counts exclude devices that come and go all day.
	lost := min(refused+sample.Count(health.Lost, health.Memory), s.Peak-s.Sessions)
	if lost >= minLost && 2*lost > s.Peak {
		const text = "the cluster %s lost most of its connections unexpectedly: %d left"
		return finding{peer.AlarmSessionsLost, fmt.Sprintf(text, name, s.Sessions), reconnectGrace}
	}
	return finding{}
}

func refusesLatestAttempts(sample *health.Sample) bool {
	newest := health.Memory
	for _, r := range sample.Devices {
		newest = min(newest, r.Age)
	}
	age := newest + latestAttempts
	return sample.Count(health.Refused, age) > sample.Count(health.Accepted, age)+sample.Count(health.Lost, age)
}

func sumSummaries(id fsm.ClusterID, reports []health.Report) (sum health.Summary) {
	for _, r := range reports {
		s := r.Clusters[id]
		sum.Sessions += s.Sessions
		sum.Peak += s.Peak
		sum.Unserved += s.Unserved
	}
	return sum
}
