package health

import (
	"context"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// SteadyTime is how long a node must accept connections without a failure before devices are sent to it. A node
	// that joins its cluster opens its listeners, closes them and opens them again some seconds later.
	SteadyTime = 10 * time.Second
	// ProbePause is the pause between two probes of a node. While the node fails, it grows with the time since the
	// first failure, up to MaxProbePause.
	ProbePause    = time.Second
	MaxProbePause = 10 * time.Second
)

// Probe reports whether a node accepts devices.
type Probe func(context.Context, *fsm.Cluster, fsm.Node) bool

// Watcher finds out whether nodes that devices want to return to are back for good. It probes them, because devices
// that are connected elsewhere do not try. Nodes that no device waits for are not probed.
type Watcher struct {
	Probe       Probe         // may be replaced before Run
	SteadyAfter time.Duration // likewise

	tables *fsm.Tables
	health *Tracker
	ready  func()        // called when a node has become steady
	more   chan struct{} // capacity 1

	mu    sync.Mutex // guards nodes
	nodes map[fsm.NodeID]*watchedNode
}

// watchedNode is a node that devices want to return to.
type watchedNode struct {
	cluster fsm.ClusterID
	since   time.Time // when the probes began to succeed, or to fail
	up      bool      // the last probe succeeded
	next    time.Time // of the next probe
	told    bool      // ready was called
}

// NewWatcher returns a watcher that calls ready whenever a node has become steady.
func NewWatcher(t *fsm.Tables, h *Tracker, probe Probe, ready func()) *Watcher {
	return &Watcher{
		Probe: probe, SteadyAfter: SteadyTime, tables: t, health: h, ready: ready,
		more: make(chan struct{}, 1), nodes: map[fsm.NodeID]*watchedNode{},
	}
}

// Watch replaces the nodes to find out about.
func (w *Watcher) Watch(nodes map[fsm.NodeID]fsm.ClusterID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id := range w.nodes {
		if _, wanted := nodes[id]; !wanted {
			delete(w.nodes, id)
		}
	}
	for id, cluster := range nodes {
		if w.nodes[id] == nil {
			w.nodes[id] = &watchedNode{cluster: cluster}
			select {
			case w.more <- struct{}{}:
			default:
			}
		}
	}
}

// Watched returns the number of nodes that are being probed.
func (w *Watcher) Watched() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.nodes)
}

// Steady reports whether a node that is watched has been up for long enough.
func (w *Watcher) Steady(id fsm.NodeID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.nodes[id]
	return n != nil && w.upLongEnough(n) && !w.health.FailedSince(id, n.since)
}

// Answers reports whether a node that is watched accepted the last probe, and no device has failed there since.
func (w *Watcher) Answers(id fsm.NodeID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.nodes[id]
	return n != nil && n.up && !w.health.FailedSince(id, n.since)
}

func (w *Watcher) upLongEnough(n *watchedNode) bool {
	return n.up && time.Since(n.since) >= w.SteadyAfter
}

// Run probes until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-w.more:
		case <-time.After(w.probeDueNodes(ctx)):
		}
	}
}

// probeDueNodes probes the nodes that are due, at the same time, and returns the pause until the next round.
func (w *Watcher) probeDueNodes(ctx context.Context) time.Duration {
	now := time.Now()
	topo := w.tables.Topology()
	var probes sync.WaitGroup
	w.mu.Lock()
	for id, n := range w.nodes {
		if now.Before(n.next) {
			continue
		}
		cluster := topo.ClusterByID(n.cluster)
		if cluster == nil {
			continue
		}
		if node, ok := cluster.Node(id); ok {
			usable := node.State == fsm.NodeUp && node.Address != ""
			probes.Go(func() { w.recordProbe(id, n, usable && w.Probe(ctx, cluster, node)) })
		}
	}
	w.mu.Unlock()
	probes.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	pause := time.Hour // without nodes, only Watch brings work
	for _, n := range w.nodes {
		pause = min(pause, max(time.Millisecond, time.Until(n.next)))
	}
	return pause
}

// recordProbe takes the result of a probe.
func (w *Watcher) recordProbe(id fsm.NodeID, n *watchedNode, up bool) {
	now := time.Now()
	w.mu.Lock()
	if n.since.IsZero() || n.up != up || up && w.health.FailedSince(id, n.since) {
		n.since, n.up, n.told = now, up, false
	}
	n.next = now.Add(ProbePause)
	if !up {
		n.next = now.Add(min(MaxProbePause, max(ProbePause, now.Sub(n.since)/30)))
	}
	ready := w.upLongEnough(n) && !n.told
	n.told = n.told || ready
	w.mu.Unlock()
	if ready {
		w.health.resetNode(id) // it needs no slow start: the devices come at a set pace
		w.ready()
	}
}
