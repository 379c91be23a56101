// Package outage finds broker clusters that fail their devices. It is a duty of the leader.
//
// Every gateway gathers evidence with a health.Monitor. The [Judge] probes through its own, asks all gateways about the
// nodes that do not answer it, writes the state of static nodes to the tables, and raises alarms. The evidence stays
// with the gateways, so a new leader comes to the same result. rules.go has the decisions, without clocks or sockets.
package outage

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

const (
	roundPause    = 2 * time.Second
	writeTimeout  = 5 * time.Second
	samplesAtOnce = 16 // clusters in one question; a sample has up to 24 KiB
	maxNamed      = 20 // clusters in the text of an alarm
	// A new leader keeps the alarms of the last one while it gathers evidence: briefly if it finds nothing wrong.
	minInherit = 6 * time.Second
	maxInherit = 15 * time.Second
	// silentGrace is how long the judge changes nothing while a running gateway does not answer. After that it judges
	// without that gateway, so that one broken gateway cannot hide an outage.
	silentGrace = 10 * time.Second
)

// Judge judges the broker clusters. All exported fields but Upgrading are required.
type Judge struct {
	Tables   *fsm.Tables
	Propose  func(context.Context, fsm.Command) (fsm.Result, error)
	AskSelf  func(health.Question) health.Report
	AskAll   func(context.Context, health.Question) []health.Report // those that answer, this gateway included
	SetAlarm func(name, text string)                                // an empty text clears it
	Logger   *slog.Logger
	// Upgrading reports whether a gateway is handing over. Its report may then lack sessions that exist.
	Upgrading func() bool

	clusters  map[fsm.ClusterID]clusterState
	alarms    map[string]string // texts by name; replaced, never changed
	inherited map[string]string // from the last leader, until this one has judged

	partial      bool      // a running gateway gave no answer in this round
	partialSince time.Time // since when all rounds were partial
}

// clusterState is what one round leaves for the next.
type clusterState struct {
	down         map[fsm.NodeID]bool
	suspected    bool // a gateway cannot use one of its nodes
	failingSince time.Time
}

// Lead judges until ctx ends. Only one call may run at a time.
func (j *Judge) Lead(ctx context.Context) {
	j.clusters, j.partialSince = nil, time.Time{}
	j.inherited = j.AskSelf(health.Question{Recall: true}).Alarms
	j.setAlarms(nil)
	defer func() { // the next leader raises them
		j.inherited = nil
		j.setAlarms(nil)
	}()
	began := time.Now()
	for tick := time.Tick(roundPause); ctx.Err() == nil; {
		if led := time.Since(began); led >= maxInherit || led >= minInherit && !j.hasDoubts() {
			j.inherited = nil
		}
		j.judgeClusters(ctx, j.Tables.Topology())
		select {
		case <-ctx.Done():
		case <-tick:
		}
	}
}

// hasDoubts reports whether the last round found anything wrong.
func (j *Judge) hasDoubts() bool {
	if j.partial {
		return true
	}
	for _, c := range j.clusters {
		if c.suspected || !c.failingSince.IsZero() {
			return true
		}
	}
	return false
}

func (j *Judge) judgeClusters(ctx context.Context, topo *fsm.Topology) {
	j.partial = false
	reports := j.gatherReports(ctx, topo)
	samples := j.gatherSamples(ctx, topo, reports)
	if !j.partial {
		j.partialSince = time.Time{}
	} else if j.partialSince.IsZero() {
		j.partialSince = time.Now()
	}
	if ctx.Err() != nil || j.partial && time.Since(j.partialSince) < silentGrace {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	next, texts := map[fsm.ClusterID]clusterState{}, map[string][]string{}
	for _, c := range topo.Clusters {
		var state clusterState
		before := j.clusters[c.ID]
		state.down, state.suspected = findDownNodes(c, reports, before.down)
		j.writeNodeStates(ctx, c, state.down)
		f := judgeNodes(c, state.down)
		premature := before.failingSince.IsZero() && len(j.inherited) == 0 && j.Upgrading != nil && j.Upgrading()
		if sample := samples[c.ID]; f.alarm == "" && sample != nil && !premature {
			f = judgeDevices(c.Name, int(j.Tables.DevicesIn(c.ID)), sumSummaries(c.ID, reports), sample)
		}
		if f.alarm != "" {
			if state.failingSince = before.failingSince; state.failingSince.IsZero() {
				state.failingSince = time.Now()
			}
			if time.Since(state.failingSince) >= f.after {
				texts[f.alarm] = append(texts[f.alarm], f.text)
			}
		}
		next[c.ID] = state
	}
	j.clusters = next
	j.setAlarms(texts)
}

// askGateways returns the reports that came, and notes if one is missing.
func (j *Judge) askGateways(ctx context.Context, q health.Question) []health.Report {
	all := j.AskAll(ctx, q)
	answered := slices.DeleteFunc(all, func(r health.Report) bool { return r.Silent })
	j.partial = j.partial || len(answered) < len(all)
	return answered
}

// gatherReports has the other gateways probe only the nodes that do not answer this one. So a working node gets the
// same number of probes from 3 gateways as from 30.
func (j *Judge) gatherReports(ctx context.Context, topo *fsm.Topology) []health.Report {
	if len(topo.Clusters) == 0 {
		return nil
	}
	var watched []fsm.NodeID
	for _, c := range topo.Clusters {
		if !c.Spec.HasManagementAPI() || c.Trouble != "" || c.NodesTaking() == 0 || j.clusters[c.ID].suspected {
			for i := range c.Nodes {
				watched = append(watched, c.Nodes[i].ID)
			}
		}
	}
	own := j.AskSelf(health.Question{Nodes: watched})
	doubted := slices.DeleteFunc(watched, func(id fsm.NodeID) bool {
		return own.Votes[id] == health.Answers || own.Votes[id] == health.NoVote
	})
	return append(j.askGateways(ctx, health.Question{Nodes: doubted, Alarms: j.alarms}), health.Report{Votes: own.Votes})
}

// gatherSamples merges the samples of the clusters whose summaries look bad. Summaries count a device at each gateway.
func (j *Judge) gatherSamples(
	ctx context.Context, topo *fsm.Topology, reports []health.Report,
) map[fsm.ClusterID]*health.Sample {
	var ids []fsm.ClusterID
	samples := map[fsm.ClusterID]*health.Sample{}
	for _, c := range topo.Clusters {
		if s := sumSummaries(c.ID, reports); s.Unserved > s.Sessions && !c.OnStandby {
			ids, samples[c.ID] = append(ids, c.ID), &health.Sample{}
		}
	}
	for chunk := range slices.Chunk(ids, samplesAtOnce) {
		for _, r := range j.askGateways(ctx, health.Question{Samples: chunk}) {
			for _, id := range chunk {
				samples[id].Merge(r.Samples[id])
			}
		}
	}
	return samples
}

// writeNodeStates marks nodes from a list or from DNS up or down. The state of other nodes belongs to discovery.
func (j *Judge) writeNodeStates(ctx context.Context, c *fsm.Cluster, down map[fsm.NodeID]bool) {
	if c.Spec.HasManagementAPI() {
		return
	}
	change := &fsm.UpdateNodes{Cluster: c.Name, IfNodesVersion: &c.NodesVersion}
	for _, n := range c.Nodes {
		state := fsm.NodeUp
		if down[n.ID] {
			state = fsm.NodeDown
		}
		if state != n.State && n.State != fsm.NodeSuspect { // discovery says which nodes are listed
			change.Upsert = append(change.Upsert, fsm.NodeChange{Name: n.Name, Address: n.Address, State: state})
		}
	}
	if len(change.Upsert) == 0 {
		return
	}
	if res, err := j.Propose(ctx, change); err != nil || res.Err() != nil {
		j.Logger.Debug("node states not written; trying again", "cluster", c.Name, "error", err, "result", res.Err())
		return
	}
	for _, n := range change.Upsert {
		j.Logger.Warn("broker node changed state", "cluster", c.Name, "node", n.Name, "state", n.State.String())
	}
}

func (j *Judge) setAlarms(texts map[string][]string) {
	j.alarms = map[string]string{}
	for _, name := range []string{peer.AlarmClusterDown, peer.AlarmClusterRefusing, peer.AlarmSessionsLost} {
		list := texts[name]
		if more := len(list) - maxNamed; more > 0 {
			list = append(list[:maxNamed], fmt.Sprintf("and %d more", more))
		}
		if len(list) > 0 {
			delete(j.inherited, name)
			if j.partial {
				list = append(list, "not all gateways answered")
			}
		}
		j.alarms[name] = cmp.Or(strings.Join(list, "; "), j.inherited[name])
		j.SetAlarm(name, j.alarms[name])
	}
}
