package application

import (
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// An outage can outlast the gateway that carries the topic. So the tables describe the retained messages that cross while a
// member is away, and those that a member still lacks. The next gateway reads them into Share.written and member.refused.
// Except for NeedsTables, this file needs the session's lock.

// maxJournalNote bounds the changes in one Raft entry. It leaves room for the members and one more topic.
const maxJournalNote = fsm.MaxCommandBytes / 2

// journal keeps [fsm.SharedTopic.Writes] up to date.
type journal struct {
	changed       map[string]bool // topics on which the tables may be out of date
	inUse         bool            // a member is away, or the tables may have writes
	overflowed    bool            // changed had no room
	members, away int             // how many there were at the last note
	// The last note of the previous gateway can reach these tables late, so this one reads them for a while.
	readUntil time.Time
	read      *fsm.SharedTopic
}

func (j *journal) noteChange(topic string) {
	if j.changed == nil {
		j.changed = map[string]bool{}
	}
	if j.inUse = true; len(j.changed) < 2*maxMissedTopics { // it grows while there is no quorum
		j.changed[topic] = true
	} else if !j.changed[topic] {
		j.overflowed = true
	}
}

func (j *journal) noteChanges(writes fsm.SharedWrites, topics []string) {
	for _, w := range writes {
		j.noteChange(w.Topic)
	}
	for _, topic := range topics {
		j.noteChange(topic)
	}
}

func (m *member) needsJournal() bool { return m.AwayMicros != 0 || !m.refused.isEmpty() }

// journalValue follows a live retained message. A carry believes the tables, so a replaced miss must leave them at once.
func (sh *Share) journalValue(topic string) {
	sh.journal.noteChange(topic)
	for l, m := range sh.members {
		if m.refused.topics[topic].unheard && l.link != nil {
			notify(sh.saveNow)
		}
	}
}

// journalHeld follows a value that its origin would not send to the next gateway.
func (sh *Share) journalHeld(c *crossing) {
	if c.Retain && c.released {
		sh.journal.noteChange(string(c.Topic))
	}
}

// findHeld returns the latest value on a topic if this gateway holds it for a member, and otherwise nil.
func (sh *Share) findHeld(topic string, l *leg) *crossing {
	c := sh.findUnfinished(sh.written[topic].number)
	if c == nil || !c.released || !slices.ContainsFunc(c.copies, func(m *message) bool { return !m.finished && sh.findAwaited(m) == l }) {
		return nil
	}
	return c
}

// watchAbsence notes when a member's outage begins, and when the gateway has fetched the queue from that time.
func (sh *Share) watchAbsence(l *leg, m *member) {
	switch k := l.link; {
	case m.AwayMicros == 0 && k == nil && m.late && m.joined && !l.retired:
		m.AwayMicros, sh.journal.inUse = m.moved.UnixMicro(), true
		for topic, last := range sh.written {
			if !last.at.Before(m.moved) {
				sh.journal.noteChange(topic)
			}
		}
	case m.AwayMicros != 0 && k != nil && (l.subscribed && (k.probe.proofs > 0 || !k.sessionPresent) || time.Since(k.began) > sh.srv.timers.hold):
		m.AwayMicros = 0
		notify(sh.saveNow)
	}
}

// findAbsence returns the start of the latest outage that had begun at a time and still lasts, or 0.
func (sh *Share) findAbsence(micros int64) (start int64) {
	for _, m := range sh.members {
		if m.AwayMicros <= micros {
			start = max(start, m.AwayMicros)
		}
	}
	return start
}

// describeWrite returns what the tables should have in place of stored. Both may be nil.
func (sh *Share) describeWrite(topic string, stored *fsm.SharedWrite) (w *fsm.SharedWrite) {
	for _, l := range sh.legs {
		v, lacks := sh.members[l].refused.topics[topic]
		if held := sh.findHeld(topic, l); held != nil {
			v = sh.describeMiss(l, held)
		} else if !lacks || sh.isReplaced(topic, v) {
			continue
		}
		if w == nil {
			w = &fsm.SharedWrite{Topic: topic}
		}
		if v.sent.UnixMicro() > w.Micros {
			w.Origin, w.Micros, w.Sum, w.Deletes = v.origin.place, v.sent.UnixMicro(), v.sum, v.deletes
		}
		w.Misses = append(w.Misses, fsm.SharedMiss{Leg: l.place, Former: v.former, Unheard: v.unheard, Wins: v.wins})
	}
	if w != nil {
		if stored != nil && stored.Micros == w.Micros && stored.Sum == w.Sum && slices.Equal(stored.Misses, w.Misses) {
			return stored
		}
		return w
	}
	last := sh.written[topic]
	switch absence := sh.findAbsence(last.at.UnixMicro()); {
	case absence == 0:
		return nil
	case stored != nil && len(stored.Misses) == 0 && stored.Micros >= absence &&
		stored.Origin == last.origin.place && stored.Deletes == last.deletes:
		return stored // a busy topic costs one write in each outage
	}
	return &fsm.SharedWrite{Topic: topic, Origin: last.origin.place, Micros: last.at.UnixMicro(), Sum: last.sum, Deletes: last.deletes}
}

// addWrites moves changes of the journal into a note.
func (sh *Share) addWrites(note *fsm.NoteSharedTopic, stored fsm.SharedWrites) {
	j, away := &sh.journal, 0
	for _, m := range sh.members {
		if m.AwayMicros != 0 {
			away++
		}
		m.Unrecorded = (m.Unrecorded || j.overflowed) && m.needsJournal()
	}
	if away < j.away || j.overflowed || len(sh.members) != j.members {
		j.noteChanges(stored, nil)
	}
	if j.away, j.members, j.overflowed = away, len(sh.members), false; len(j.changed) == 0 {
		j.changed, j.inUse = nil, len(stored)+away > 0
		return
	}
	total, noted := stored.Size(), 0
	for topic := range j.changed {
		delete(j.changed, topic)
		old := stored.Find(topic)
		w := sh.describeWrite(topic, old)
		if w.Size() > old.Size() && !sh.admitWrite(w, total-old.Size()) {
			w = nil
		}
		switch w {
		case old:
			continue
		case nil:
			note.Settled = append(note.Settled, topic)
		default:
			note.Writes = append(note.Writes, w)
		}
		if total, noted = total+w.Size()-old.Size(), noted+max(w.Size(), old.Size()); noted >= maxJournalNote {
			break
		}
	}
	slices.SortFunc(note.Writes, func(a, b *fsm.SharedWrite) int { return strings.Compare(a.Topic, b.Topic) })
}

// admitWrite keeps half of the room for missed values, and marks the members for which a write does not fit.
func (sh *Share) admitWrite(w *fsm.SharedWrite, used int) bool {
	room := fsm.MaxSharedWritesBytes
	if len(w.Misses) == 0 {
		room /= 2
	}
	if used+w.Size() <= room && w.Valid() {
		return true
	}
	for _, m := range sh.members {
		if _, lacks := m.refused.topics[w.Topic]; lacks || m.AwayMicros != 0 {
			m.Unrecorded = true
		}
	}
	return false
}

// readJournal takes over the writes that other gateways have seen.
func (sh *Share) readJournal() {
	j, t := &sh.journal, sh.srv.opts.Tables.Topology()
	stored := sh.findStored(t)
	if stored == nil || stored == j.read || time.Now().After(j.readUntil) {
		return
	}
	j.read = stored
	for _, w := range stored.Writes {
		j.noteChange(w.Topic)
		last, seen := sh.written[w.Topic]
		if seen && (last.number != 0 || last.sum == w.Sum && (last.missed || len(w.Misses) == 0)) {
			continue
		}
		origin, at := sh.findLeg(w.Origin), time.UnixMicro(min(w.Micros, time.Now().UnixMicro()))
		if origin == nil {
			origin = &leg{session: sh.session, place: w.Origin, name: legPrefix + t.LegName(w.Origin)}
		}
		sh.written[w.Topic] = lastWrite{origin: origin, at: at, sum: w.Sum, deletes: w.Deletes, missed: len(w.Misses) > 0}
		for _, miss := range w.Misses {
			if m := sh.members[sh.findLeg(miss.Leg)]; m != nil {
				m.refused.put(w.Topic, refusedValue{
					origin: origin, sent: at, sum: w.Sum, deletes: w.Deletes, inherited: true,
					former: miss.Former, unheard: miss.Unheard,
					wins: miss.Wins && m.AwayMicros != 0, // or the last gateway may have fetched a newer value from there
				})
			}
		}
	}
}

// NeedsTables reports whether the Share's last note matters: a member is away, or may miss retained values now.
func (sh *Share) NeedsTables() bool {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return slices.ContainsFunc(sh.legs, func(l *leg) bool {
		m := sh.members[l]
		return m.AwayMicros != 0 || len(sh.written) > 0 && (m.late || m.needsJournal())
	})
}
