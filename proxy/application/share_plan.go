package application

import (
	"bytes"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// MQTT gives a retained value no time. So when two members differ, the gateway goes by what it knows: which messages a
// member has missed, and which values are copies. A value that is no copy was written at its own broker.

// values are retained messages by topic.
type values map[string]storedValue

// storedValue is a retained message without its mark.
type storedValue struct {
	packet.Publish
	copied time.Time // zero unless it had one
}

// lastWrite describes the latest live retained message on a topic.
type lastWrite struct {
	origin  *leg
	at      time.Time
	number  uint64 // of its crossing; 0 if the journal had it
	sum     uint32 // of the payload
	former  uint32 // sum of the message before it; 0 if there was none
	deletes bool
	missed  bool // by a member; see Share.noteMissedWrite
	queued  bool // it had QoS 1, so a broker would queue the writer's next one for the gateway
	// repeat is the message without its retain flag, or nil. See [Share.keepValue].
	repeat *packet.Publish
}

// fillPlan is what makes a member's values agree with those of the others.
type fillPlan struct {
	toMember, toOthers []packet.Publish
	undecided          []string // topics that stay different, because nothing shows which side is newer
	hasLeftovers       bool     // the member has values that the others may have deleted
}

// noteValue remembers what a fill must know of a live retained message, just before its crossing starts. The caller
// holds the session's lock.
func (sh *Share) noteValue(from *leg, p *packet.Publish) {
	// EMQX can acknowledge a rival's copy before it delivers the value that the copy has replaced, so spread misses that.
	if last, m := sh.written[string(p.Topic)], sh.members[from]; last.origin != from && m.unsure.IsZero() &&
		time.Since(last.at) < sh.srv.timers.check && sh.srv.opts.Router.DeviceKey(string(p.Topic)) == "" {
		m.unsure = time.Now()
	}
	if sh.journal.inUse {
		sh.journalValue(string(p.Topic))
	}
	delete(sh.members[from].refused.topics, string(p.Topic))
	if sh.touched != nil {
		sh.touched[string(p.Topic)] = true
	}
	for _, m := range sh.members {
		if m.undecided[string(p.Topic)] {
			delete(m.undecided, string(p.Topic))
			m.Outdated = m.Outdated && (!m.Filled || len(m.undecided) > 0)
		}
	}
	if len(sh.written) >= maxMissedTopics {
		for _, m := range sh.members {
			m.refused.removeFunc(sh.isReplaced)
		}
		sh.written, sh.journal.readUntil = map[string]lastWrite{}, time.Time{}
	}
	sh.written[string(p.Topic)] = lastWrite{
		origin: from, at: time.Now(), number: sh.arrivals + 1, sum: crc32.ChecksumIEEE(p.Payload),
		former: sh.written[string(p.Topic)].sum, deletes: len(p.Payload) == 0, queued: p.QoS > 0, repeat: sh.keepValue(p),
	}
}

// planFill compares the values of a member with those of a filled one. It deletes only what is known to be deleted,
// because a listing may be incomplete. Nor does it bring back a value that a member has had and may have deleted.
// partial says that the other member has not had all values.
func (m *member) planFill(own, others values, partial bool, written map[string]lastWrite) (plan fillPlan) {
	isWritten := func(topic string) bool {
		last, seen := written[topic]
		return seen && !last.deletes
	}
	isOld := func(topic string) bool {
		return m.OnlyReceives || m.Outdated && !m.Filled && (m.missedTopics == nil || m.missedTopics[topic]) ||
			written[topic].queued && !m.emptied
	}
	for _, topic := range slices.Sorted(maps.Keys(others)) {
		value, has := own[topic]
		other, last := others[topic], written[topic]
		switch isCopy := !value.copied.IsZero(); {
		case has && bytes.Equal(value.Payload, other.Payload):
		case m.Filled && last.queued && last.deletes && !has:
			plan.undecided = append(plan.undecided, topic)
		case m.Filled && last.queued && has && last.sum == crc32.ChecksumIEEE(value.Payload): // the other has not stored it
			plan.toOthers = append(plan.toOthers, value.Publish)
		case has && m.fresh && m.founder, !has && m.Filled && !m.OnlyReceives && !other.copied.IsZero() && !isWritten(topic):
			plan.undecided = append(plan.undecided, topic)
		case !has || isOld(topic) || isCopy && (other.copied.IsZero() || other.copied.After(value.copied)):
			plan.toMember = append(plan.toMember, other.Publish)
		case !other.copied.IsZero() || m.emptied:
			plan.toOthers = append(plan.toOthers, value.Publish)
		default:
			plan.undecided = append(plan.undecided, topic)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(own)) {
		switch _, common := others[topic]; {
		case common:
		case written[topic].deletes && (isOld(topic) || !own[topic].copied.IsZero()):
			plan.toMember = append(plan.toMember, packet.Publish{Topic: []byte(topic), Retain: true})
		case m.OnlyReceives:
		case isOld(topic) && !m.fresh, m.Filled && !partial && (m.Outdated || !own[topic].copied.IsZero()) && !isWritten(topic):
			plan.undecided, plan.hasLeftovers = append(plan.undecided, topic), true
		default:
			plan.toOthers = append(plan.toOthers, own[topic].Publish)
		}
	}
	return plan
}
