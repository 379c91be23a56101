package carry

import (
	"bytes"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// After a failover, a shared topic repeats the messages that were published at the new broker before the device subscribed
// there. A new message can slip in between, so that the queue begins 3, 1, 2, 3. Usually the old queue comes first and has them
// all. If that is lost, this file makes it 1, 2, 3, 3. As in align.go, a payload stands for a message, and nothing is dropped.

// copyMark names the user property of a shared topic's copies.
var copyMark = []byte("turnout-copy")

// countEarly notes how much of each feed came soon enough to be such a repeat.
func (t *transfer) countEarly() {
	if !t.hasPassed(t.carrier.timing.slow, t.started) {
		for _, f := range t.layer.feeds {
			f.early = len(f.queue)
		}
	}
}

// hasJustLostQueue reports whether the broker has come back empty, or is in the first part of an outage.
func (s *source) hasJustLostQueue() bool {
	if s.accepted {
		return s.denies && (s.wasDown || s.retried)
	}
	return !s.outage.IsZero() && !s.t.hasPassed(s.t.carrier.timing.giveUp, s.outage)
}

// sortRepeats runs once for each feed, before it delivers.
func (t *transfer) sortRepeats(f *feed) {
	if f.sorted || t.finished {
		return
	}
	f.sorted = true
	position, topo, at := slices.Index(t.layer.feeds, f), t.carrier.tables.Topology(), t.arrival.At
	if position < len(t.sources) {
		at = t.sources[position].place
	}
	cluster := topo.ClusterByID(at.Cluster)
	if cluster == nil || !slices.ContainsFunc(t.sources[:position], (*source).hasJustLostQueue) {
		return
	}
	for _, shared := range topo.SharedTopics {
		if member, joined := shared.Member(cluster.LegOf(at.Node)); !joined || member.OnlyReceives {
			continue
		}
		for _, slots := range t.groupOwnMessages(f.queue[:min(f.early, len(f.queue))], shared.Filter) {
			if t.advanceRepeated(f.queue, slots) {
				t.carrier.gaps.add(time.Now(), shared.ID, t.arrival.Owner.Key)
			}
		}
	}
}

// groupOwnMessages returns the positions of the device's live QoS 1 messages under a filter, by topic. It stops at a long one.
func (t *transfer) groupOwnMessages(queue []piece, filter string) map[string][]int {
	slots := map[string][]int{}
	for i := 0; i < len(queue) && !queue[i].more; i++ {
		if p := queue[i]; p.kind == mqtt.PUBLISH && p.qos == 1 && !isRetained(p) && t.isOwnMessage(p) {
			if head, _ := mqtt.ParsePublishHead(p.data); fsm.FiltersOverlap(string(head.Topic), filter) {
				slots[string(head.Topic)] = append(slots[string(head.Topic)], i)
			}
		}
	}
	return slots
}

// advanceRepeated looks for the repeat of a topic's first message. The messages before it that come only once go first.
// It reports whether there were any.
func (t *transfer) advanceRepeated(queue []piece, slots []int) bool {
	sums, copies, counts := make([]uint64, len(slots)), make([]bool, len(slots)), map[uint64]int{}
	for i, slot := range slots {
		data := queue[slot].data
		_, payload := mqtt.ParseMessage(data, t.connect.Version)
		sums[i] = xxhash.Sum64(payload)
		copies[i] = t.connect.Version != mqtt.V5 || bytes.Contains(data[:len(data)-len(payload)], copyMark)
		if counts[sums[i]]++; counts[sums[i]] > 2 {
			return false
		}
	}
	repeat := 1 + slices.Index(sums[1:], sums[0])
	if !copies[repeat] || t.connect.Version == mqtt.V5 && copies[0] || len(counts) < fewestPayloads {
		return false
	}
	var missed, others []piece
	for i, slot := range slots[:repeat] {
		if counts[sums[i]] == 1 && copies[i] {
			missed = append(missed, queue[slot])
		} else {
			others = append(others, queue[slot])
		}
	}
	for i, p := range slices.Concat(missed, others) {
		queue[slots[i]] = p
	}
	return len(missed) > 0
}
