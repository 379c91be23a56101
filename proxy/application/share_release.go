package application

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// This file acknowledges messages to their origin. The next gateway gets the unacknowledged ones again, so on each topic those
// must be the newest. It needs the session's lock.

// review acknowledges a message once the members have it. If it waits only for members that do not answer, that happens as
// soon as the origin's window is at stake, because a full window would stop the messages for all others.
func (sh *Share) review(c *crossing) {
	switch from := sh.members[c.origin]; {
	case c.released || sh.legsCtx.Err() != nil:
	case c.isFinished():
		sh.releaseInOrder(from, c)
	case !sh.waitsOnlyForLate(c):
	case c.receipt.qos > 0 && from != nil:
		if !c.stuck {
			i, _ := slices.BinarySearchFunc(from.stuck, c, func(a, b *crossing) int { return cmp.Compare(a.number, b.number) })
			c.stuck, from.stuck = true, slices.Insert(from.stuck, i, c)
		}
		sh.freeWindow(from)
	case sh.announceHold(c):
		sh.releaseInOrder(from, c)
	}
	if c.isFinished() {
		c.Publish, c.copies = packet.Publish{}, nil
	}
	for sh.crossings.len() > 0 && (*sh.crossings.first()).isFinished() {
		sh.crossings.pop()
	}
}

// freeWindow acknowledges the oldest stuck messages of a member until its window has room.
func (sh *Share) freeWindow(from *member) {
	for len(from.stuck) > 0 && from.stuck[0].origin.unacked >= smallestWindow {
		c := from.stuck[0]
		if sh.waitsOnlyForLate(c) { // unless its member is back
			if !sh.announceHold(c) {
				return
			}
			sh.release(c)
		}
		c.stuck, from.stuck[0] = false, nil
		from.stuck = from.stuck[1:]
	}
}

// releaseInOrder acknowledges a message behind the stuck ones that it replaces. from may be nil.
func (sh *Share) releaseInOrder(from *member, c *crossing) {
	if from != nil && (c.receipt.qos > 0 || c.Retain) {
		from.stuck = slices.DeleteFunc(from.stuck, func(older *crossing) bool {
			if older.number < c.number && bytes.Equal(older.Topic, c.Topic) && sh.waitsOnlyForLate(older) {
				sh.announceHold(older)
				sh.release(older)
			}
			return older == c || older.released
		})
	}
	sh.release(c)
}

func (sh *Share) release(c *crossing) {
	c.released = true
	c.receipt.send()
	c.origin.unacked--
	if sh.heldBytes -= c.cost; !c.isFinished() {
		sh.lateBytes += c.cost
		sh.journalHeld(c)
	}
}
