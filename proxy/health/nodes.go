package health

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
)

const (
	answeringPause = 5 * time.Second  // between two probes of a node that answers
	failingPause   = time.Second      // and of one that fails
	overdueAfter   = 2 * time.Second  // a probe that takes longer puts its node in doubt
	failingAfter   = 4 * time.Second  // a node that fails for less may only be restarting
	watchTime      = 10 * time.Second // for which one question keeps a node probed
	maxProbes      = 512              // in flight
	// devicesOutweighProbe is how long the failures of several devices mark a node that answers probes.
	devicesOutweighProbe = 30 * time.Second
)

// Check probes a node and returns why it cannot serve devices: the zero Cause if it can. unclear means that the failure
// may be about the probe, which has no credentials, or about this gateway.
type Check func(context.Context, *fsm.Cluster, fsm.Node) (why cause.Cause, unclear bool)

// Vote is what one gateway says about a node. Gateways send these numbers to each other.
type Vote uint8

// The votes.
const (
	NoVote   Vote = 0 // not probed lately
	Answers  Vote = 1 // it answered a probe, even with a refusal, or accepted a device
	Unclear  Vote = 2 // it drops probes, and no devices show whether it works
	Doubtful Vote = 3 // it has just begun to fail, or its answer is overdue
	Fails    Vote = 4
)

// nodeProber probes the nodes that the leader asks about, and those at which devices have failed.
type nodeProber struct {
	tracker *Tracker
	check   Check
	probes  sync.WaitGroup
	// served has the nodes that accepted a device since the last tick. A collision only costs a probe.
	served [1024]atomic.Uint32

	mu       sync.Mutex // guards the rest
	nodes    map[fsm.NodeID]*probedNode
	inFlight int
}

type probedNode struct {
	address      string
	expected     bool // its brokers do not report it as stopped or leaving
	watchedUntil time.Time
	started      time.Time // of the probe in flight; zero: there is none
	vote         Vote
	votedAt      time.Time
	failingSince time.Time
	why          cause.Cause
}

func (n *probedNode) isFailing() bool { return n.vote == Doubtful || n.vote == Fails }

func (n *probedNode) answeredSince(t time.Time) bool { return n.vote == Answers && n.votedAt.After(t) }

func (p *nodeProber) servedSlot(id fsm.NodeID) *atomic.Uint32 {
	return &p.served[uint(id)%uint(len(p.served))]
}

func (p *nodeProber) noteServed(id fsm.NodeID) {
	if slot := p.servedSlot(id); slot.Load() != uint32(id) {
		slot.Store(uint32(id))
	}
}

func (p *nodeProber) startDueProbes(ctx context.Context, topo *fsm.Topology, sessions map[fsm.NodeID]int) {
	now, failed := time.Now(), p.tracker.standingCauses()
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.nodes, func(id fsm.NodeID, _ *probedNode) bool { return topo.ClusterOfNode(id) == nil })
	type dueProbe struct {
		*probedNode
		cluster *fsm.Cluster
		node    fsm.Node
	}
	var due []dueProbe
	for _, c := range topo.Clusters {
		for _, node := range c.Nodes {
			n := p.nodes[node.ID]
			if n == nil || n.address != node.Address {
				n = &probedNode{address: node.Address}
				p.nodes[node.ID] = n
			}
			n.expected = node.State == fsm.NodeUp || !c.Spec.HasManagementAPI() && node.State != fsm.NodeSuspect
			failedAt := failed[node.ID].At
			if p.servedSlot(node.ID).CompareAndSwap(uint32(node.ID), 0) {
				n.vote, n.votedAt = Answers, now
				if !failedAt.IsZero() {
					n.votedAt = failedAt // the success came first
				}
			}
			if n.isDue(now, failedAt) {
				due = append(due, dueProbe{n, c, node})
			}
		}
	}
	slices.SortFunc(due, func(a, b dueProbe) int { return a.votedAt.Compare(b.votedAt) })
	for _, d := range due[:min(len(due), maxProbes-p.inFlight)] {
		d.started = now
		p.inFlight++
		p.probes.Go(func() {
			why, unclear := p.check(ctx, d.cluster, d.node)
			p.recordProbe(d.probedNode, p.weighProbe(d.node.ID, why, unclear, sessions[d.node.ID]), why)
		})
	}
}

// isDue reports whether to probe now. failedAt is when a device last failed at the node, unless one succeeded since.
func (n *probedNode) isDue(now, failedAt time.Time) bool {
	switch {
	case n.address == "" || !n.started.IsZero():
		return false
	case n.isFailing() && n.expected:
		return now.Sub(n.votedAt) >= failingPause
	}
	wanted := now.Before(n.watchedUntil) || !failedAt.IsZero() && !n.answeredSince(failedAt)
	return wanted && now.Sub(n.votedAt) >= answeringPause
}

// weighProbe lets devices decide where a probe cannot: some brokers refuse a client without credentials by closing the
// connection, or with "server unavailable".
func (p *nodeProber) weighProbe(id fsm.NodeID, why cause.Cause, unclear bool, sessions int) Vote {
	switch {
	case why.Reason == "":
		return Answers
	case !unclear:
		return Fails
	case why.Reason == cause.Resources:
		return Unclear
	case p.tracker.failsSeveralDevices(id) && (sessions == 0 || why.Reason == cause.CannotServe):
		return Fails
	case sessions > 0:
		return Answers
	}
	return Unclear
}

func (p *nodeProber) recordProbe(n *probedNode, vote Vote, why cause.Cause) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, started := time.Now(), n.started
	n.started = time.Time{}
	p.inFlight--
	if n.answeredSince(started) { // it accepted a device meanwhile
		return
	}
	if !n.isFailing() {
		n.failingSince = started
	}
	if vote == Fails && now.Sub(n.failingSince) < failingAfter {
		vote = Doubtful
	}
	n.vote, n.votedAt, n.why = vote, now, why
}

// collectVotes returns the votes on these nodes and on all failing ones. It keeps the former probed.
func (p *nodeProber) collectVotes(ids []fsm.NodeID) map[fsm.NodeID]Vote {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, votes := time.Now(), map[fsm.NodeID]Vote{}
	for id, n := range p.nodes {
		if n.isFailing() && n.expected {
			votes[id] = n.vote
		}
	}
	for _, id := range ids {
		n := p.nodes[id]
		if n == nil {
			continue
		}
		n.watchedUntil = now.Add(watchTime)
		probing := !n.started.IsZero() && !n.answeredSince(n.started)
		switch {
		case probing && n.vote != Fails && now.Sub(n.started) >= overdueAfter:
			votes[id] = Doubtful
		case probing && n.vote == Fails, now.Sub(n.votedAt) <= watchTime:
			votes[id] = n.vote
		}
	}
	return votes
}

func (p *nodeProber) listFailures() (out []NodeFailure) {
	failed := p.tracker.standingCauses()
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, n := range p.nodes {
		if n.vote == Fails && n.expected {
			out = append(out, NodeFailure{Node: id, Cause: n.why, At: n.votedAt})
			delete(failed, id)
		}
	}
	for id, c := range failed {
		n := cmp.Or(p.nodes[id], &probedNode{})
		stands := !n.answeredSince(c.At)
		if c.maybeDevice {
			stands = n.vote != Answers && n.vote != NoVote ||
				c.senders.isFull() && time.Since(c.At) < devicesOutweighProbe
		}
		if stands {
			out = append(out, c.NodeFailure)
		}
	}
	slices.SortFunc(out, func(a, b NodeFailure) int { return cmp.Compare(a.Node, b.Node) })
	return out
}
