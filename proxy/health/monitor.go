package health

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// monitorTick is the time between two looks for due probes and at the session counts.
const monitorTick = time.Second

// Monitor gathers this gateway's evidence about brokers, for the leader to judge: a vote on each node that is in doubt,
// and the outcomes of devices in each cluster. Any goroutine may call the methods.
type Monitor struct {
	tables   *fsm.Tables
	sessions func() map[fsm.NodeID]int
	nodes    nodeProber
	clusters sync.Map // of fsm.ClusterID to *clusterOutcomes
	alarms   atomic.Pointer[heardAlarms]
}

// alarmMemory is how long a gateway keeps the leader's alarms for the next leader.
const alarmMemory = 20 * time.Second

type heardAlarms struct {
	texts map[string]string
	at    time.Time
}

// Question is what the leader asks a gateway.
type Question struct {
	Nodes   []fsm.NodeID      `cbor:"1,keyasint,omitempty"` // to probe from now on, and to vote on
	Samples []fsm.ClusterID   `cbor:"2,keyasint,omitempty"`
	Alarms  map[string]string `cbor:"3,keyasint,omitempty"` // the leader's texts by name; "" is off
	Recall  bool              `cbor:"4,keyasint,omitempty"` // asks for the last Alarms
}

// Report answers a Question.
type Report struct {
	Votes    map[fsm.NodeID]Vote       `cbor:"1,keyasint,omitempty"` // also on failing nodes that nobody asked about
	Clusters map[fsm.ClusterID]Summary `cbor:"2,keyasint,omitempty"`
	Samples  map[fsm.ClusterID]Sample  `cbor:"3,keyasint,omitempty"`
	Alarms   map[string]string         `cbor:"4,keyasint,omitempty"` // with Recall
	// Silent marks an empty report that stands for running gateways without an answer.
	Silent bool `cbor:"-"`
}

// NewMonitor allocates. It sends no probe before Run.
func NewMonitor(t *fsm.Tables, h *Tracker, check Check, sessions func() map[fsm.NodeID]int) *Monitor {
	return &Monitor{
		tables: t, sessions: sessions,
		nodes: nodeProber{tracker: h, check: check, nodes: map[fsm.NodeID]*probedNode{}},
	}
}

// Run probes and counts until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	defer m.nodes.probes.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Until(time.Now().Add(monitorTick).Round(monitorTick))): // shares a wake-up with other tasks
		}
		topo, sessions := m.tables.Topology(), m.sessions()
		m.nodes.startDueProbes(ctx, topo, sessions)
		m.updateSummaries(topo, sessions)
	}
}

func (m *Monitor) updateSummaries(topo *fsm.Topology, sessions map[fsm.NodeID]int) {
	for id := range m.clusters.Range {
		if c := topo.ClusterByID(id.(fsm.ClusterID)); c == nil || c.OnStandby { // its devices are served elsewhere
			m.clusters.Delete(id)
		}
	}
	for _, c := range topo.Clusters {
		sum := 0
		for i := range c.Nodes {
			sum += sessions[c.Nodes[i].ID]
		}
		m.outcomesOf(c.ID).updateSummary(time.Now(), sum)
	}
}

// Answer reports what is known now. It does not wait for probes.
func (m *Monitor) Answer(q Question) Report {
	r := Report{
		Votes: m.nodes.collectVotes(q.Nodes), Clusters: map[fsm.ClusterID]Summary{}, Samples: map[fsm.ClusterID]Sample{},
	}
	for id, c := range m.clusters.Range {
		if s := c.(*clusterOutcomes).readSummary(); s != (Summary{}) {
			r.Clusters[id.(fsm.ClusterID)] = s
		}
	}
	if len(q.Alarms) > 0 {
		m.alarms.Store(&heardAlarms{q.Alarms, time.Now()})
	}
	if heard := m.alarms.Load(); q.Recall && heard != nil && time.Since(heard.at) < alarmMemory {
		r.Alarms = maps.Clone(heard.texts)
	}
	for _, id := range q.Samples {
		r.Samples[id] = m.outcomesOf(id).copySample()
	}
	return r
}

// Failures returns the nodes that this gateway cannot use, sorted by id. Unlike [Tracker.Failures] it includes what
// probes found, and leaves out failures that are over or may be the fault of one device.
func (m *Monitor) Failures() []NodeFailure { return m.nodes.listFailures() }

// Problem returns the cause that Failures has for a node, "" for none.
func (m *Monitor) Problem(id fsm.NodeID) string {
	for _, f := range m.Failures() {
		if f.Node == id {
			return f.Cause.Text
		}
	}
	return ""
}

// ProbeNode is a [Probe] that also believes a node's sessions if the node drops clients without credentials.
func (m *Monitor) ProbeNode(ctx context.Context, c *fsm.Cluster, n fsm.Node) bool {
	why, unclear := m.nodes.check(ctx, c, n)
	if !unclear {
		return why.Reason == ""
	}
	return m.nodes.weighProbe(n.ID, why, unclear, m.sessions()[n.ID]) == Answers
}
