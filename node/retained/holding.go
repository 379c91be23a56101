package retained

import (
	"context"
	"maps"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// holding is what one broker has for a device.
type holding struct {
	Listing // with the device's values only
	place   fsm.Place
	record  record
	stored  Message            // the record as the broker has it
	marks   map[string]Message // by the topic that has changed
	denied  bool               // the broker denies the topics of gateways
	hidden  []string           // the device's filters that the channel may not read; see Copy.checkReading
}

// readHolding lists the device's topics, its record and its marks. If the broker cannot list wildcards, it asks for
// each topic that is known by name.
func (c *Copy) readHolding(ctx context.Context, b Brokers, at fsm.Place, known []string) (*holding, error) {
	recordTopic := nameRecord(c.key)
	all, err := b.Exchange(ctx, at, Request{Filters: append(slices.Clip(c.filters), recordTopic, recordTopic+"/+")})
	if err != nil {
		return nil, err
	}
	h := &holding{Listing: all, place: at, stored: all.Messages[recordTopic], marks: map[string]Message{}}
	h.record, h.denied = parseRecord(h.stored.Payload), slices.Contains(h.Unlisted, recordTopic)
	maps.DeleteFunc(h.record.Topics, func(topic string, _ version) bool { return !c.isInScope(topic) })
	if h.Unlisted = slices.DeleteFunc(h.Unlisted, isOwnTopic); len(h.Unlisted) > 0 {
		topics := slices.AppendSeq(slices.Concat(c.exact, known), maps.Keys(h.record.Topics))
		slices.Sort(topics)
		topics = slices.Compact(topics)
		for _, topic := range topics {
			topics = append(topics, nameMark(c.key, topic))
		}
		named, err := b.Exchange(ctx, at, Request{Filters: topics})
		if err != nil {
			return nil, err
		}
		maps.Copy(h.Messages, named.Messages)
		h.Unlisted = append(h.Unlisted, slices.DeleteFunc(named.Unlisted, isOwnTopic)...)
		if named.connected.After(h.connected) {
			h.connected = named.connected
		}
	}
	for topic, m := range h.Messages {
		if isOwnTopic(topic) {
			_, changed := parseMark(m)
			if delete(h.Messages, topic); topic == nameMark(c.key, changed) && c.isInScope(changed) {
				h.marks[changed] = m
			}
		}
	}
	return h, nil
}

// isInScope reports whether a topic that a record or a mark names is among those that the copy lists.
func (c *Copy) isInScope(topic string) bool { return isExact(topic) && matchesAny(c.filters, topic) }

// lacks reports whether the listing proves that the broker has no value for a topic.
func (h *holding) lacks(topic string) bool {
	_, exists := h.Messages[topic]
	return !exists && !slices.Contains(h.Unlisted, topic) && !matchesAny(h.hidden, topic)
}

// lacksAny reports whether a value of the record is missing.
func (h *holding) lacksAny(r record) bool {
	for topic, v := range r.Topics {
		if v.Digest != 0 && h.lacks(topic) {
			return true
		}
	}
	return false
}

// listVersions compares the broker with a record. Each difference, and each mark, is a change during the given stay.
func (h *holding) listVersions(r record, changed stay) map[string]version {
	versions := map[string]version{}
	for topic, v := range r.Topics {
		if versions[topic] = v; v.Digest != 0 && h.lacks(topic) {
			versions[topic] = v.change(0, changed)
		}
	}
	for topic, m := range h.Messages {
		if digest := digestPayload(m.Payload); digest != versions[topic].Digest {
			versions[topic] = versions[topic].change(digest, changed)
		}
	}
	for topic, mark := range h.marks {
		at, _ := parseMark(mark)
		if m, exists := h.Messages[topic]; exists || h.lacks(topic) {
			versions[topic] = r.Topics[topic].change(digestPayload(m.Payload), max(changed, at))
		}
	}
	return versions
}

// followTwins puts each new value after the other broker's version of the value that it has replaced. Two gateways that
// copy at once date the same value differently, and each broker can keep the record of another gateway.
func (h *holding) followTwins(versions map[string]version, other record) {
	for topic, v := range versions {
		old, twin := h.record.Topics[topic], other.Topics[topic]
		if v.Digest != 0 && v != old && old.Digest == twin.Digest && old.Count == twin.Count {
			versions[topic] = version{v.Digest, max(v.Stay, twin.Stay), v.Count}
		}
	}
}

// dateNewValues dates the values that the record lacks to a later stay. The device has returned to this broker without
// a copy, as it does from a cluster that does not carry sessions. Missing values keep their date, because somebody may
// have cleaned up while the device was away.
func (h *holding) dateNewValues(versions map[string]version, during stay) {
	for topic, v := range versions {
		if v.Digest != 0 && v != h.record.Topics[topic] {
			versions[topic] = version{v.Digest, max(v.Stay, during), v.Count}
		}
	}
}

func (h *holding) listTopics() []string { return slices.Sorted(maps.Keys(h.Messages)) }

func (h *holding) listMarkDeletions() (deletions []Message) {
	for _, m := range h.marks {
		deletions = append(deletions, Message{Topic: m.Topic, QoS: 1})
	}
	return deletions
}
