package application

import (
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A copy is held once its origin has the acknowledgement, while it still waits for a member that does not answer. It is lost
// if this gateway fails. So the tables say that copies are held before the first such acknowledgement, and the next gateway
// reports the loss. This file needs the session's lock.

// holdNotice is the state of that write for one member.
type holdNotice struct {
	asked  time.Time // zero unless copies are held, or about to be
	stored bool
}

// announceHold asks for the write, and reports whether the origin may be acknowledged. That waits only briefly for the
// tables, because a dead member must not stop the others while there is no quorum.
func (sh *Share) announceHold(c *crossing) bool {
	announced := true
	for _, m := range c.copies {
		to := sh.members[sh.findAwaited(m)]
		if to == nil || m.finished || m.QoS == 0 {
			continue
		}
		if to.hold.asked.IsZero() {
			to.hold.asked = time.Now()
			notify(sh.saveNow)
		}
		announced = announced && (to.hold.stored || time.Since(to.hold.asked) > sh.srv.timers.check)
	}
	return announced
}

// updateHold returns the count for the tables. It withdraws a notice that is no longer needed.
func (m *member) updateHold(held uint64) uint64 {
	if held == 0 && (m.hold.stored || !m.late) {
		m.hold = holdNotice{}
	}
	if m.hold.asked.IsZero() {
		return held
	}
	return max(held, 1)
}

// countHeld counts, for each member, the waiting copies that their origin would not send to the next gateway.
func (sh *Share) countHeld() map[*leg]uint64 {
	if sh.lateBytes == 0 {
		return nil
	}
	held := map[*leg]uint64{}
	for _, c := range sh.crossings.items[sh.crossings.head:] {
		for _, m := range c.copies {
			if c.released && !m.finished {
				held[sh.findAwaited(m)]++
			}
		}
	}
	return held
}

// confirmHolds acknowledges the messages that have waited for these members to be in the tables.
func (sh *Share) confirmHolds(stored []fsm.ShareMember) {
	for _, state := range stored {
		if m := sh.members[sh.findLeg(state.Leg)]; m != nil && state.Held > 0 && !m.hold.stored {
			m.hold.stored = true
			sh.reviewAll()
			notify(sh.saveNow) // for their number
		}
	}
}

// MustStay reports whether a planned change of gateways has to wait, because it would lose the held copies or their order.
// It waits about as long as a copy does. Unlike the rest of this file, it takes the session's lock.
func (sh *Share) MustStay() bool {
	if sh.ctx.Err() != nil || sh.IsContested() {
		return false
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	holds := sh.lateBytes > 0 || sh.hasUnrecordedSkip()
	for _, m := range sh.members {
		holds = holds || !m.hold.asked.IsZero() // or the next gateway would report the count in the tables as lost
	}
	limit := sh.srv.timers.hold + sh.srv.timers.check
	if holds && time.Since(sh.stayed) > 3*limit {
		sh.stayed = time.Now()
	}
	return holds && time.Since(sh.stayed) < limit
}
