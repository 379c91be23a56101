package history

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/problems"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const (
	// settleTime is how long a new process or leader may need to raise an alarm again. Some checks run once a minute.
	settleTime = 90 * second
	// gossipTime is how long a new process may need to hear of the other gateways.
	gossipTime = 15 * second

	noLeader = "no_leader"
)

// View is what a gateway knows at one moment, without asking another.
type View struct {
	Status    peer.Status
	Topology  *fsm.Topology
	Failures  map[fsm.NodeID]string // why this gateway cannot use a node
	Upgrading func(fsm.GatewayID) bool
	Stopping  bool // the gateway is letting go of its clients, which clears the alarms about them
}

func (v *View) hasAlarm(names ...string) bool {
	return slices.ContainsFunc(v.Status.Alarms, func(a peer.Alarm) bool { return slices.Contains(names, a.Name) })
}

var shortenedList = regexp.MustCompile(`; and \d+ more`)

// isAlarmShortened reports whether an alarm is about more brokers than its text may name.
func (v *View) isAlarmShortened(name string) bool {
	return slices.ContainsFunc(v.Status.Alarms, func(a peer.Alarm) bool { return a.Name == name && shortenedList.MatchString(a.Text) })
}

func (v *View) hasCurrentTables() bool { return v.Status.Leader != "" && v.Status.Complete }

func (v *View) findMember(id fsm.GatewayID) (_ peer.Member, known bool) {
	if i := slices.IndexFunc(v.Status.Members, func(m peer.Member) bool { return m.ID == id }); i >= 0 {
		return v.Status.Members[i], true
	}
	return peer.Member{}, false
}

// observer turns views into samples, and knows when the absence of a problem proves its end. It is reset to its zero
// value when the gateway has not been watching.
type observer struct {
	since     int64 // the first sample
	term      uint64
	ledSince  int64 // since when the present leader is known
	hadLeader bool
}

func (o *observer) recordView(j *journal, now int64, v *View) {
	if o.since == 0 || now < j.Updated || now-j.Updated > maxPause {
		*o = observer{since: now, ledSince: now}
	}
	if !v.hasCurrentTables() || v.Status.Term != o.term {
		o.term, o.ledSince = v.Status.Term, now
	}
	o.hadLeader = o.hadLeader || v.Status.Leader != ""
	j.Gateway, j.Name = string(v.Status.ID), cmp.Or(v.Status.Name, string(v.Status.ID))

	found := findings{}
	found.addAlarms(v, j.Name)
	found.addBrokers(v)
	found.addLostGateways(v, now-o.since >= gossipTime)
	if v.hasAlarm(noLeader) || o.hadLeader && v.Status.Leader == "" && v.Status.State != peer.StateRemoved {
		found.addMissingLeader(v)
	}
	j.recordSample(now, found, func(e *entry) bool { return o.wouldNotice(e, now, v) })
	if now-o.ledSince >= settleTime {
		j.Led = extendPeriods(j.Led, now)
	}
}

// wouldNotice reports whether the problem would be in the view, or in the leader's journal, if it still lasted.
func (o *observer) wouldNotice(e *entry, now int64, v *View) bool {
	settled := e.Seen >= o.since || now-o.since >= settleTime
	switch s := e.Subject; {
	case s.Alarm == noLeader:
		return v.Status.Leader != ""
	case s.Kind == "gateway":
		return settled || now-o.since >= gossipTime
	case s.Kind != "alarm":
		return settled && v.hasCurrentTables()
	case v.Stopping || v.isAlarmShortened(s.Alarm):
		return false
	case e.Finding.FleetWide: // a leader clears these when it steps down
		return v.Status.State == peer.StateLeader && e.Seen >= o.ledSince || now-o.ledSince >= settleTime
	}
	return settled
}

// findings are the problems of one sample.
type findings map[subject]finding

func (found findings) addFinding(s subject, f finding) {
	if f.Text != "" {
		s.Cluster, s.Node, f.Text = cutText(s.Cluster, maxName), cutText(s.Node, maxName), cutText(f.Text, maxText)
		found[s] = f
	}
}

func (found findings) addAlarms(v *View, self string) {
	for _, a := range v.Status.Alarms {
		if a.Name == noLeader {
			continue
		}
		for _, p := range problems.SplitByBroker(client.HealthProblem{Alarm: a.Name, Text: a.Text}) {
			s := subject{Kind: "alarm", Alarm: a.Name, Cluster: p.Cluster, Node: p.Node}
			if !a.FollowsLeader() {
				s.Gateway = self
			}
			found.addFinding(s, finding{Text: p.Text, FleetWide: a.FollowsLeader()})
		}
	}
}

func (found findings) addBrokers(v *View) {
	current := v.hasCurrentTables()
	for _, c := range v.Topology.Clusters {
		if current {
			found.addFinding(subject{Kind: "discovery", Cluster: string(c.Name)}, finding{Text: c.Trouble, FleetWide: true})
		}
		for _, n := range c.Nodes {
			s, failure, state := subject{Kind: "node", Cluster: string(c.Name), Node: string(n.Name)}, v.Failures[n.ID], ""
			if current {
				state = problems.DescribeNodeState(n.State)
			}
			found.addFinding(s, finding{Text: cmp.Or(failure, state), Vague: failure == "", FleetWide: state != ""})
			if s.Kind = "drain"; current && n.Draining {
				found.addFinding(s, finding{Text: "an operator is draining the node", FleetWide: true})
			} else if current && n.Leaving() {
				found.addFinding(s, finding{Text: "its cluster is evacuating the node", FleetWide: true})
			}
		}
	}
}

func (found findings) addLostGateways(v *View, heardOfAll bool) {
	for _, g := range v.Topology.Gateways {
		m, known := v.findMember(g.ID)
		if g.ID == v.Status.ID || m.Alive || !known && !heardOfAll || v.Upgrading(g.ID) {
			continue
		}
		f := finding{Text: "the gateway does not answer", Vague: true, FleetWide: true}
		if m.Draining {
			f.Text, f.Vague = "the gateway was stopped", false
		}
		found.addFinding(subject{Kind: "gateway", Gateway: cmp.Or(g.Name, string(g.ID))}, f)
	}
}

// addMissingLeader also records elections that are too short for the alarm.
func (found findings) addMissingLeader(v *View) {
	voters, reached := 0, 0
	for _, s := range v.Status.Servers {
		if s.Voter {
			voters++
			if m, _ := v.findMember(s.ID); m.Alive {
				reached++
			}
		}
	}
	f := finding{Text: "no leader is known, so nothing can be written", Vague: true, FleetWide: true}
	if 2*reached <= voters {
		f.Text, f.Vague = fmt.Sprintf("no quorum: %d of %d voters in reach, so nothing can be written", reached, voters), false
	}
	found.addFinding(subject{Kind: "alarm", Alarm: noLeader}, f)
}
