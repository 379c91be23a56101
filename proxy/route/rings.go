package route

import (
	"fmt"
	"maps"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Rings are hash rings that were built for the clusters of a view.
type Rings []builtRing

type builtRing struct {
	cluster *fsm.Cluster
	ring    *ring
	err     error
}

// Complete reports whether the routing rules are compiled, and the ring of each cluster is built or cannot be built.
func (v *View) Complete() bool { return v.waiting == 0 && !v.rulesWait() }

// BuildRings builds rings that the view lacks, but not more than limit. It leaves half of the processors to the event loops, which must not call it:
// the ring of a cluster of 200 nodes takes about a millisecond, and fifty with the largest spec.
func (v *View) BuildRings(limit int) Rings {
	var rings Rings
	for _, cv := range v.clusters {
		if len(rings) == limit {
			break
		}
		if cv.state == ringWaiting {
			rings = append(rings, builtRing{cluster: cv.cluster})
		}
	}
	var next atomic.Int64
	var workers sync.WaitGroup
	for range min(max(1, runtime.GOMAXPROCS(0)/2), len(rings)) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(rings)); i = next.Add(1) - 1 {
				b := &rings[i]
				members, _ := ringMembers(b.cluster)
				b.ring, b.err = buildRing(b.cluster.Spec.Ring, members)
			}
		})
	}
	workers.Wait()
	return rings
}

// WithRings returns the view with rings that were built for it or for an earlier one. A ring that is out of date by now is left out. problems says
// which rings cannot be built: those clusters keep an old ring, which serves the nodes that are left.
func (v *View) WithRings(rings Rings) (next *View, problems []error) {
	n := *v
	n.clusters = maps.Clone(v.clusters)
	for _, b := range rings {
		old := n.clusters[b.cluster.ID]
		if old == nil || old.state != ringWaiting {
			continue
		}
		cv := *old
		switch members, _ := ringMembers(cv.cluster); {
		case b.err != nil && cv.cluster == b.cluster:
			cv.state = ringFailed
			problems = append(problems, fmt.Errorf("cluster %q: %w", string(cv.cluster.Name), b.err))
		case b.ring.madeOf(cv.cluster.Spec.Ring, members):
			cv.state = ringCurrent
			cv.setRing(b.ring)
		}
		n.clusters[b.cluster.ID] = &cv
	}
	n.index()
	return &n, problems
}

// Decides reports whether the view can route this request: not while the device needs a ring that is not built yet, or rules that are not compiled yet.
// A device whose home node answers needs no ring, one that an operator assigned no rules.
func (v *View) Decides(req *Request, health Health) bool {
	dev := &req.Device
	if v.Complete() || req.Found && dev.Blocked {
		return true
	}
	if v.rulesWait() && (dev.Cluster == 0 || dev.Others != "" || dev.Origin != fsm.OriginAssigned && dev.Pin == 0) {
		return false
	}
	c := v.chooseCluster(req)
	if c.refusal != Routed || c.cluster.state != ringWaiting {
		return true
	}
	if c.instead != nil {
		return false
	}
	pin, binding := homes(c.cluster.cluster, dev)
	if dev.PinStrict && dev.Pin != 0 {
		return true
	}
	home := pin
	if home == nil {
		home = binding
	}
	return home != nil && home.Address != "" && !health.Cooling(home.ID)
}
