package carry

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A broker that has missed messages of a shared topic has a gap in its queues. Another broker may have queued those messages
// for a carried device, which then gets them after later ones. Nothing in a queue shows where its gap is, so the
// carrier only reports such devices.

const (
	// gapAge is how long after a loss a queue counts as having a gap, unless a carry has seen its broker down.
	gapAge       = 24 * time.Hour
	gapMemory    = 10 * time.Minute // for which a device is reported
	maxGapsNamed = 10
)

// gaps has the latest devices that may have got messages out of order. The zero value is ready.
type gaps struct {
	mu      sync.Mutex
	byTopic map[uint64][]gap // by the ID of the shared topic, oldest first
}

type gap struct {
	device fsm.DeviceKey
	at     time.Time
}

func (g *gaps) add(now time.Time, topic uint64, device fsm.DeviceKey) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byTopic == nil {
		g.byTopic = map[uint64][]gap{}
	}
	maps.DeleteFunc(g.byTopic, func(_ uint64, all []gap) bool { return now.Sub(all[len(all)-1].at) >= gapMemory })
	all := append(slices.DeleteFunc(g.byTopic[topic], func(x gap) bool { return x.device == device }), gap{device, now})
	g.byTopic[topic] = all[max(0, len(all)-maxGapsNamed-1):] // one more shows that the list is cut
}

func (g *gaps) list(now time.Time, topic uint64) (devices []fsm.DeviceKey, more bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, x := range slices.Backward(g.byTopic[topic]) {
		if now.Sub(x.at) < gapMemory {
			devices = append(devices, x.device)
		}
	}
	return devices[:min(len(devices), maxGapsNamed)], len(devices) > maxGapsNamed
}

// ListReordered returns the latest devices that may have got the messages of a shared topic out of order in the last ten
// minutes, and whether there were more. Any goroutine may call it.
func (c *Carrier) ListReordered(topic uint64) (devices []fsm.DeviceKey, more bool) {
	return c.gaps.list(time.Now(), topic)
}

// noteGap sees each message of a source.
func (s *source) noteGap(p piece) {
	t, topo := s.t, s.t.carrier.tables.Topology()
	if hasOtherQueue := t.resumed || s.retried || len(t.sources) > 1; p.kind != mqtt.PUBLISH || !hasOtherQueue {
		return
	}
	for _, shared := range topo.SharedTopics {
		hasGap := func(other *source) bool { return t.hasGap(topo, shared, other.place) }
		anyGap := slices.ContainsFunc(t.sources, hasGap) || t.resumed && t.hasGap(topo, shared, t.arrival.At)
		if !anyGap || slices.Contains(t.gaps, shared.ID) {
			continue
		}
		if head, _ := mqtt.ParsePublishHead(p.data); fsm.FiltersOverlap(string(head.Topic), shared.Filter) {
			t.gaps = append(t.gaps, shared.ID)
			t.carrier.gaps.add(time.Now(), shared.ID, t.arrival.Owner.Key)
		}
	}
}

// hasGap reports whether the device's queue at a place may lack messages of a shared topic.
func (t *transfer) hasGap(topo *fsm.Topology, shared *fsm.SharedTopic, at fsm.Place) bool {
	cluster := topo.ClusterByID(at.Cluster)
	if cluster == nil {
		return false
	}
	member, _ := shared.Member(cluster.LegOf(at.Node))
	return member.LossMillis != 0 && (t.sawOutage || time.Since(time.UnixMilli(member.LossMillis)) < gapAge)
}
