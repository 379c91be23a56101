package upstream

import (
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// outvoted returns how many missing members answer MQTT, if those are more than the running ones of the answer; otherwise 0. Then the answer comes from a
// node that left its cluster, and no other management URL knew better.
func (p *planner) outvoted() int {
	if !p.in.Cluster.Spec.HasManagementAPI() {
		return 0 // no node has answered
	}
	stayed, running := 0, 0
	addresses := map[string]bool{}
	for _, m := range p.in.Answer {
		addresses[m.Address] = true
		if m.State == fsm.NodeUp || m.State == fsm.NodeEvacuating {
			running++
		}
	}
	for _, n := range p.in.Cluster.Nodes {
		// A node that was renamed answers under its old name, too.
		if p.in.Probes[n.Name] == ProbeAnswered && !driver.HasMember(p.in.Answer, n.Name) && !addresses[n.Address] {
			stayed++
		}
	}
	if stayed <= running {
		return 0
	}
	return stayed
}

// disbelieve plans for an answer that was outvoted: the nodes that it lists left the cluster, and the missing ones that answer MQTT stayed.
func (p *planner) disbelieve(stayed int) {
	for _, n := range p.in.Cluster.Nodes {
		switch {
		case driver.HasMember(p.in.Answer, n.Name):
			p.alarm(AlarmUnlisted, n.Name, "its answer does not list %d other nodes, which answer MQTT: it left the cluster; give more management URLs to be sure", stayed)
			p.suspect(n, &p.in.Cluster.Spec)
		case p.in.Probes[n.Name] == ProbeAnswered && n.State != fsm.NodeUp:
			p.upsert(n.Name, n.Address, fsm.NodeUp, n.State.String()+" before, now it answers MQTT")
		}
	}
}
