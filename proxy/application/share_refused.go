package application

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// A broker can refuse a retained message in its PUBACK, and gives no sign when its access rules or quotas change. So the
// gateway retries with back-off. It keeps only the topic and a checksum, reads the value from a member that has it, and
// sends it to the refusing member alone. Deletions and values of devices that a member has missed in an outage take the same
// way. This file needs the session's lock.

// Bounds of the back-off.
const (
	minRefusalPause = 2 * time.Second
	maxRefusalPause = time.Minute
)

// lastRefusal is the last copy that a member has refused, retained or not. It counts as a problem until the member takes
// a copy on that topic, or has refused none for longer than the pause between two retries.
type lastRefusal struct {
	topic string
	at    time.Time
}

func (r lastRefusal) describe() string {
	if time.Since(r.at) > 2*maxRefusalPause {
		return ""
	}
	return fmt.Sprintf("it refuses copies, such as one on %.128q; check its access rules and limits", r.topic)
}

// refusedValues are the retained messages that one member has refused.
type refusedValues struct {
	journal  *journal
	topics   map[string]refusedValue
	example  string // the topic that the warning names
	pause    time.Duration
	retryAt  time.Time
	followAt time.Time
}

// refusedValue identifies the latest retained message on a topic.
type refusedValue struct {
	origin        *leg
	sent          time.Time
	sum           uint32 // of the payload
	former        uint32 // sum of the value that the member had before its first refusal
	deletes       bool
	unheard, wins bool // see [fsm.SharedMiss]
	inherited     bool // from a gateway that may have copied a newer value after its last note
	passedTo      *leg // the member to which the device has gone; see followDevices
}

// mayBeOlderThan reports whether a client may have written a value at the member since. Access rules that refuse the
// gateway's copies often hide such a write from it too.
func (v refusedValue) mayBeOlderThan(stored storedValue) bool {
	return len(stored.Payload) > 0 && stored.copied.IsZero() && !v.matches(stored) && crc32.ChecksumIEEE(stored.Payload) != v.former
}

func (v refusedValue) matches(stored storedValue) bool {
	return len(stored.Payload) > 0 && crc32.ChecksumIEEE(stored.Payload) == v.sum
}

func (r *refusedValues) isEmpty() bool { return len(r.topics) == 0 }

func (r *refusedValues) add(m *message, former uint32) {
	r.put(string(m.Topic), refusedValue{
		origin: m.crossing.origin, sent: m.arrived, sum: crc32.ChecksumIEEE(m.Payload), former: former, deletes: len(m.Payload) == 0,
		unheard: m.crossing.unheard,
	})
}

// put keeps the former value of a topic that it knows already.
func (r *refusedValues) put(topic string, v refusedValue) {
	if r.isEmpty() {
		r.topics, r.pause, r.retryAt = map[string]refusedValue{}, minRefusalPause, time.Now().Add(minRefusalPause)
	}
	earlier, known := r.topics[topic]
	if known {
		v.former = earlier.former
	}
	if known || len(r.topics) < maxMissedTopics {
		r.topics[topic] = v
		r.journal.noteChange(topic)
	}
}

// doubtAll follows the loss of the gateway's session, which would have shown newer values.
func (r *refusedValues) doubtAll() {
	for topic, v := range r.topics {
		v.wins = false
		r.put(topic, v)
	}
}

func (r *refusedValues) remove(topic string) {
	delete(r.topics, topic)
	r.journal.noteChange(topic)
}

func (r *refusedValues) removeFunc(isDone func(string, refusedValue) bool) {
	for topic, v := range r.topics {
		if isDone(topic, v) {
			r.remove(topic)
		}
	}
}

// isReplaced reports whether the topic has had a newer value.
func (sh *Share) isReplaced(topic string, v refusedValue) bool {
	last, seen := sh.written[topic]
	return seen && last.sum != v.sum && !last.at.Before(v.sent)
}

// noteSent follows a retained copy that was not refused. With QoS 0, only the next listing shows whether it was stored.
func (r *refusedValues) noteSent(m *message) {
	if _, known := r.topics[string(m.Topic)]; known && m.QoS == 0 {
		r.add(m, 0)
	} else if known {
		r.remove(string(m.Topic))
	}
}

func (r *refusedValues) describe() string {
	if _, known := r.topics[r.example]; !known {
		for r.example = range r.topics {
			break
		}
	}
	const text = "it has refused or missed %d retained values, such as %.128q; the gateway retries. If this lasts, check access rules and limits"
	return fmt.Sprintf(text, len(r.topics), r.example)
}

// noteRefusedCopy schedules a retry if the copy, which may be nil, is retained.
func (sh *Share) noteRefusedCopy(l *leg, m *message) {
	if to := sh.members[l]; to != nil && m != nil && m.Retain {
		to.refused.add(m, sh.written[string(m.Topic)].former)
	}
}

// retryRefusals makes one attempt for each member whose pause is over. It releases the lock while waiting.
func (sh *Share) retryRefusals() {
	for _, l := range slices.Clone(sh.legs) {
		m, began := sh.members[l], time.Now()
		if m != nil && began.After(m.refused.followAt) {
			sh.followDevices(l)
		}
		if m == nil || m.refused.isEmpty() || began.Before(m.refused.retryAt) || !sh.isReady(l) {
			continue
		}
		sh.resendRefused(l, &m.refused)
		m.refused.pause = min(2*m.refused.pause, maxRefusalPause)
		// Long listings load the brokers and delay fills, so they get at most a fifth of the time.
		m.refused.retryAt = time.Now().Add(max(m.refused.pause, 4*time.Since(began)))
	}
}

func (sh *Share) resendRefused(l *leg, r *refusedValues) {
	sh.touched = map[string]bool{}
	defer func() { sh.touched = nil }()
	if !sh.flush(sh.ctx) {
		return
	}
	r.removeFunc(func(topic string, v refusedValue) bool { return sh.isReplaced(topic, v) && !sh.touched[topic] })
	tried := maps.Clone(r.topics)
	if maps.DeleteFunc(tried, func(_ string, v refusedValue) bool { return v.passedTo != nil }); len(tried) == 0 {
		r.pause = minRefusalPause / 2 // this was no attempt
		return
	}
	found, postponed := sh.fetchRefused(l, tried)
	if !sh.flush(sh.ctx) { // a newer value that a listing has missed is now in sh.touched
		return
	}
	for i, p := range found {
		if sh.paceValues(i); !sh.touched[string(p.Topic)] && sh.ctx.Err() == nil {
			c := sh.addValueCrossing(p, tried[string(p.Topic)].origin)
			if c.retryFor, c.unheard = l, tried[string(p.Topic)].unheard; !p.Retain && c.origin == l {
				c.mark = c.mark.repeatAt(l.place)
			}
			sh.dispatch(c)
			sh.review(c)
		}
	}
	if sh.flush(sh.ctx) && sh.ctx.Err() == nil {
		// Another refusal has renewed its entry. The other values have arrived or expired, or their device has left.
		sh.followDevices(l)
		r.removeFunc(func(topic string, v refusedValue) bool {
			_, waits := postponed[topic]
			return v == tried[topic] && !waits
		})
	}
}

// fetchRefused returns the messages that a member still lacks. It postpones those that may be at an unreachable member.
func (sh *Share) fetchRefused(
	l *leg, refused map[string]refusedValue,
) (found []packet.Publish, postponed map[string]refusedValue) {
	missing, written := map[string]refusedValue{}, map[*leg]int{}
	own, err := sh.listAllValues(l)
	if err != nil || sh.members[l] == nil {
		return nil, refused
	}
	for topic, v := range refused {
		switch last := sh.written[topic]; {
		case sh.touched[topic]:
		case v.matches(own[topic]):
			if repeat := own[topic].Publish; v.unheard {
				repeat.CutRetainedMark()
				repeat.Retain = false // so that it cannot replace a newer value
				found = append(found, repeat)
			}
		case v.inherited && own[topic].copied.After(v.sent):
		case !v.wins && v.mayBeOlderThan(own[topic]):
			sh.members[l].noteUndecided(topic)
		case v.deletes: // no listing proves a deletion, because access rules can hide the value too
			found = append(found, packet.Publish{Topic: []byte(topic), Retain: true})
		case v.origin == l && last.repeat != nil && last.sum == v.sum: // a carry has overwritten the only stored one
			kept := *last.repeat
			kept.Retain = true
			found = append(found, kept)
		default:
			missing[topic] = v
			written[v.origin]++
		}
	}
	sources := slices.DeleteFunc(slices.Clone(sh.legs), func(other *leg) bool { return other == l })
	slices.SortStableFunc(sources, func(a, b *leg) int { return written[b] - written[a] })
	for _, source := range sources {
		if len(missing) == 0 {
			break
		}
		stored, err := sh.listAllValues(source)
		if err != nil {
			postponed = missing
			continue
		}
		for topic, v := range missing {
			if v.matches(stored[topic]) {
				delete(missing, topic)
				found = append(found, stored[topic].Publish)
			}
		}
	}
	for topic := range missing {
		if m := sh.members[l]; m != nil && postponed == nil && len(own[topic].Payload) > 0 && !sh.touched[topic] {
			m.noteUndecided(topic) // its successor has expired, or access rules hide it
		}
	}
	return found, postponed
}
