package retained

import (
	"context"
	"maps"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// readTarget brings the copy's record up to date with the target, and notes the values that may be outdated.
func (r *run) readTarget(ctx context.Context, known []string) error {
	r.asked = r.To
	h, err := r.readHolding(ctx, r.brokers, r.To, known)
	if err != nil {
		return err
	}
	before := !r.switched.Load()
	keptState := h.record.Stay == r.record.Stay || !h.connected.After(r.targetRead)
	if r.record.Stay == 0 {
		r.beginRecord(h.record)
		keptState = true
	}
	// A missing value proves nothing if the broker has restarted, or if somebody cleaned up after the device had left.
	trustsGaps := keptState && (before && r.unmerged || !before && r.suspects != fsm.AllOutdated)
	if trustsGaps && h.lacksAny(r.record) {
		if err := r.checkReading(ctx, h, true); err != nil {
			return err
		}
	}
	r.dateChanges(*h, before, trustsGaps)
	r.listSuspects(h, before)
	r.target, r.targetRead = h, time.Now()
	return nil
}

// beginRecord continues the record that the target has, and names the present and the previous stay.
func (c *Copy) beginRecord(stored record) {
	c.record, c.earlier = stored, stored.Stay
	if !c.arriving && stored.Stay != 0 && c.suspects != fsm.AllOutdated {
		c.earlier = firstStay // an earlier copy has recorded the arrival
		return
	}
	if c.returning || c.suspects != "" {
		c.earlier = max(c.earlier, firstStay)
	}
	c.record.Stay = max(stay(time.Now().UnixMicro()), stored.findLatest()+2) // leaves room for a source without a record
}

// dateChanges records how the target differs from the record. Changes before the switch are from the previous stay.
func (c *Copy) dateChanges(h holding, before, trustsGaps bool) {
	h.marks = maps.Clone(h.marks)
	for topic, mark := range h.marks {
		if c.marks[topic] == mark.Payload {
			delete(h.marks, topic)
		}
		c.marks[topic] = mark.Payload
	}
	old, changed := c.record, c.record.Stay
	if before {
		changed = c.earlier
	}
	c.record.Topics = h.listVersions(old, changed)
	for topic, v := range c.record.Topics {
		_, marked := h.marks[topic]
		m, exists := h.Messages[topic]
		switch {
		case marked, v == old.Topics[topic] && (exists || v.Digest == 0):
		case !exists && (!trustsGaps || v.Digest != 0):
			delete(c.record.Topics, topic)
		case exists && !before && c.suspects.Names(topic, m.Payload):
			c.record.Topics[topic] = version{v.Digest, c.earlier, v.Count} // the target has no record of the arrival
		}
	}
}

// listSuspects hides the values that the target has kept from an earlier stay of the device.
func (c *Copy) listSuspects(h *holding, before bool) {
	if c.suspects == fsm.AllOutdated {
		c.wasHidden, c.suspects, c.earlier = c.wasHidden || !before, "", max(c.earlier, firstStay)
		before = true // all that it has may be old
	}
	for topic, m := range h.Messages {
		if before && c.earlier != foreign {
			c.suspects = c.suspects.With(topic, m.Payload)
		}
	}
	c.hideSuspects()
}
