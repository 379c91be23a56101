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
// for a carried device. align.go puts them in their place, but nothing proves that it has found them all. So the carrier
// reports such devices.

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

// noteSharedTopics sees the packets of all brokers.
func (t *transfer) noteSharedTopics(p piece) {
	if p.kind != mqtt.PUBLISH || t.finished {
		return
	}
	for _, shared := range t.carrier.tables.Topology().SharedTopics {
		if _, heard := t.gaps[shared.ID]; heard {
			continue
		}
		head, _ := mqtt.ParsePublishHead(p.data)
		if !head.Retain && fsm.FiltersOverlap(string(head.Topic), shared.Filter) {
			if t.gaps == nil {
				t.gaps = map[uint64]bool{}
			}
			t.gaps[shared.ID] = false
		}
	}
}

// reportGaps runs at every step, because the tables may learn of a loss after the messages have come.
func (t *transfer) reportGaps() {
	hasFailed := slices.ContainsFunc(t.sources, (*source).hasFailed)
	hasTwoQueues, overtakes := t.resumed || len(t.sources) > 1 || hasFailed, t.unordered && (hasFailed || !t.isSwitched())
	if len(t.gaps) == 0 || !hasTwoQueues && !overtakes {
		return
	}
	topo := t.carrier.tables.Topology()
	for _, shared := range topo.SharedTopics {
		if reported, heard := t.gaps[shared.ID]; reported || !heard {
			continue
		}
		hasGap := func(s *source) bool {
			isEmptied := s.denies && (s.wasDown || s.retried) && len(t.sources) > 1
			return isEmptied || t.hasGap(topo, shared, s.place)
		}
		if overtakes || slices.ContainsFunc(t.sources, hasGap) || t.resumed && t.hasGap(topo, shared, t.arrival.At) {
			t.gaps[shared.ID] = true
			t.layer.beginAlignment(shared)
			t.carrier.gaps.add(time.Now(), shared.ID, t.arrival.Owner.Key)
		}
	}
}

func (s *source) hasFailed() bool { return s.retried || !s.outage.IsZero() }

// hasAnyGap is hasGap for all shared topics and all places of the device.
func (t *transfer) hasAnyGap() bool {
	topo := t.carrier.tables.Topology()
	return slices.ContainsFunc(topo.SharedTopics, func(shared *fsm.SharedTopic) bool {
		return t.hasGap(topo, shared, t.arrival.At) ||
			slices.ContainsFunc(t.sources, func(s *source) bool { return t.hasGap(topo, shared, s.place) })
	})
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
