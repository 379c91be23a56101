package moves

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
)

const (
	// A move starts with firstInFlight devices that are disconnected and have not arrived. Each arrival allows one more,
	// up to maxInFlight, or as many as the move disconnects in maxTransitSeconds if that is more.
	firstInFlight     = 10
	maxInFlight       = 2000
	maxTransitSeconds = 5
	// maxCredit is how many arrivals under an earlier leader count for that.
	maxCredit = 200
	// probeMemory is how long a successful probe counts.
	probeMemory = 5 * time.Second
)

// target is what a worker knows about one place that it sends devices to: a cluster, or in a rebalance a node. It
// bounds the devices in flight as TCP's slow start bounds packets.
type target struct {
	place    proxy.Place // Node is 0 for a whole cluster
	answered time.Time   // when a probe last succeeded
	failing  time.Time   // since when probes fail; zero: they do not
	inFlight int
	limit    int
	peak     int       // of inFlight; the limit grows only as far as it is used
	accepted time.Time // when the latest device that has arrived was moved
	failures int       // devices that were moved after that one and did not arrive
}

// countRoom returns how many more devices may be disconnected.
func (t *target) countRoom() int {
	if t.failures > 0 {
		return min(t.limit, minMissing-t.failures) - t.inFlight
	}
	return t.limit - t.inFlight
}

// noteArrival raises the limit. The move may disconnect perSecond devices in a second.
func (t *target) noteArrival(moved time.Time, perSecond uint32) {
	t.limit = max(firstInFlight, min(t.limit+1, 2*t.peak, max(maxInFlight, maxTransitSeconds*int(perSecond))))
	t.accepted, t.failures = later(t.accepted, moved), 0
}

// noteFailure counts a device against the target, unless one that was moved with it or later has arrived.
func (t *target) noteFailure(moved time.Time) {
	if moved.After(t.accepted) {
		t.failures++
	}
}

func (t *target) noteRefusal(moved time.Time) {
	if moved.After(t.accepted) {
		t.limit = max(firstInFlight, t.limit/2)
	}
}

func (w *worker) findTarget(p proxy.Place) *target {
	if w.targets[p] == nil {
		w.targets[p] = &target{place: p, limit: firstInFlight + w.credit, peak: w.credit, failures: w.inherited}
	}
	return w.targets[p]
}

// probeTarget reports whether the target has answered lately. It probes again when that is due.
func (w *worker) probeTarget(ctx context.Context, t *target) bool {
	now := time.Now()
	if now.Sub(t.answered) < probeMemory {
		return true
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c := w.tables.Topology().ClusterByID(t.place.Cluster)
	if c != nil && !c.OnStandby && len(w.probeNodes(ctx, c, t.place.Node, cancel)) > 0 {
		t.answered, t.failing = time.Now(), time.Time{}
		return true
	}
	t.failing, t.limit = cmp.Or(t.failing, now), firstInFlight
	return false
}

// probeNodes returns the nodes of a cluster that take devices and answer. only is one node, or 0 for all. It calls
// onAnswer for each answer.
func (m *Moves) probeNodes(ctx context.Context, c *fsm.Cluster, only fsm.NodeID, onAnswer func()) []fsm.NodeID {
	answering := make([]fsm.NodeID, len(c.Nodes))
	var probes sync.WaitGroup
	for i, n := range c.Nodes {
		if !n.Takes() || only != 0 && n.ID != only {
			continue
		}
		probes.Go(func() {
			if m.probe == nil || m.probe(ctx, c, n) {
				answering[i] = n.ID
				onAnswer()
			}
		})
	}
	probes.Wait()
	return slices.DeleteFunc(answering, func(id fsm.NodeID) bool { return id == 0 })
}

// describePlace names a cluster or a node for people.
func describePlace(topo *fsm.Topology, p proxy.Place) string {
	c := topo.ClusterByID(p.Cluster)
	if c == nil {
		return "a removed cluster"
	}
	if n, ok := c.Node(p.Node); ok {
		return fmt.Sprintf("node %s of cluster %s", n.Name, c.Name)
	}
	return "cluster " + string(c.Name)
}
