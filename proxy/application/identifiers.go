package application

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// The packet identifiers towards an application are divided into slots, and each leg has one or more in a row. A message
// gets its identifier from that of its broker, so it has the same one when it is resent through any gateway
// [MQTT-4.4.0-1]. A late PUBACK from an earlier connection then cannot settle another message.

const (
	idsPerSlot = 65535 / maxLegs
	// restFactor is how many times more identifiers a leg has than it keeps open, so that each rests before it returns.
	restFactor = 4
	// prefetch is the largest Receive Maximum that brokers are told: the widest window.
	prefetch = 13107 / restFactor
	// resumeRest is how long a resumed session keeps its ranges, for resent messages and late PUBACKs.
	resumeRest = 30 * time.Second
)

// rangeSizes are the sizes of a range of several slots. They divide 65,535, so that a range continues without a jump when
// the broker's identifiers wrap around.
var rangeSizes = [...]uint16{13107, 4369, 1285}

// idRange is the packet identifiers of one leg.
type idRange struct{ slot, moreSlots uint16 }

func (r idRange) countIDs() uint16 {
	for _, size := range rangeSizes {
		if size/idsPerSlot <= r.moreSlots {
			return size
		}
	}
	return idsPerSlot
}

// window returns how many messages of the leg may be unacknowledged.
func (r idRange) window() int { return int(r.countIDs() / restFactor) }

func (r idRange) deriveID(brokerID uint16) uint16 {
	return 1 + r.slot*idsPerSlot + brokerID%r.countIDs()
}

// chooseID returns a free identifier for a message of a leg whose window has room. If its own is taken, as by a message
// that the application never acknowledges, it gets one from the other side of the range, which has rested longest.
// The caller holds the session's lock.
func (l *leg) chooseID(brokerID uint16) (id uint16, found bool) {
	open, size := l.session.inbound.open, l.ids.countIDs()
	if id = l.ids.deriveID(brokerID); open[id].link == nil {
		return id, true
	}
	for i := range size {
		if id = l.ids.deriveID(brokerID%size + size/2 + i); open[id].link == nil {
			return id, true
		}
	}
	return 0, false // a leg that had these slots before still has them all open
}

// chooseMoreSlots returns the widest range that each of n legs can have, with slots to spare for a change.
func chooseMoreSlots(n int) uint16 {
	for _, size := range rangeSizes {
		if more := size / idsPerSlot; n*int(more+2) <= maxLegs {
			return more
		}
	}
	return 0
}

// resizeRanges moves legs to ranges that suit their number. A new range has no identifier that is open or belongs to a
// leg. So nothing waits for the change, and if the record misses it, the next gateway only ignores some late PUBACKs.
// The caller holds s.mu.
func (s *session) resizeRanges() {
	more := chooseMoreSlots(len(s.legs))
	misfits := func(l *leg) bool { return l.ids.moreSlots != more }
	if s.resumed && time.Since(s.since) < resumeRest || !slices.ContainsFunc(s.legs, misfits) ||
		s.expiry > 0 && s.srv.opts.Tables.Topology().Features < fsm.Level7 {
		return
	}
	if s.moveRanges(more) {
		s.noteChange()
	}
	s.deliverMessages()
}

// moveRanges takes one step towards ranges of 1+more slots.
func (s *session) moveRanges(more uint16) (moved bool) {
	var taken slotMap
	for id := range s.inbound.open {
		taken[(id-1)/idsPerSlot] = true
	}
	for _, l := range s.legs {
		taken.take(l.ids)
	}
	for _, l := range s.legs {
		if r, found := taken.findFree(more); found && l.ids.moreSlots != more {
			taken.take(r)
			l.ids, moved = r, true
		}
	}
	for _, l := range s.legs {
		if !moved && l.ids.moreSlots < more {
			l.ids, moved = taken.makeWay(l.ids, more)
		}
	}
	return moved
}

// slotMap says which slots are taken.
type slotMap [maxLegs]bool

func (m *slotMap) take(r idRange) {
	for i := range r.moreSlots + 1 {
		m[r.slot+i] = true
	}
}

func (m *slotMap) findFree(more uint16) (_ idRange, found bool) {
	for slot := range maxLegs - more {
		if !slices.Contains(m[slot:slot+more+1], true) {
			return idRange{slot, more}, true
		}
	}
	return idRange{}, false
}

// makeWay returns a free range of the same size for a range that itself splits the room for a wider one, or else r.
func (m *slotMap) makeWay(r idRange, more uint16) (_ idRange, moves bool) {
	without, with := *m, *m
	clear(without[r.slot : r.slot+r.moreSlots+1])
	if room, found := without.findFree(more); found {
		with.take(room)
		if aside, found := with.findFree(r.moreSlots); found {
			return aside, true
		}
	}
	return r, false
}
