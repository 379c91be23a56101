package application

import (
	"context"
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A broker that stands still publishes its devices' wills late, although it never lost the gateway. Such a will must not
// replace what its device has since retained at another broker.

// findOvertaken returns the write that a retained message follows, if the message may be a late will: it comes from a
// broker from which its device is being carried, and that write came from another. The caller holds the session's lock.
func (sh *Share) findOvertaken(c *crossing) *lastWrite {
	last, opts := sh.written[string(c.Topic)], &sh.srv.opts
	if earlier := sh.findUnfinished(last.number); earlier != nil && earlier.origin == c.origin {
		return earlier.overtaken
	}
	if last.origin == nil || last.origin == c.origin {
		return nil
	}
	stored := opts.Tables.StoredSession(opts.Router.DeviceKey(string(c.Topic)), fsm.Tenant{})
	if !slices.ContainsFunc(stored.Left, func(left fsm.LeftPlace) bool {
		return c.origin.serves(left.Place) && (left.Outcome.Waiting() || left.Retained == fsm.RetainedFailed)
	}) || !last.origin.serves(stored.At) {
		return nil
	}
	return &last
}

// dropLateWills returns the other messages of a device's lane. It takes the session's lock.
func (sh *Share) dropLateWills(key fsm.DeviceKey, messages []*message) []*message {
	isSuspect := func(m *message) bool { return !m.fixed && m.crossing.overtaken != nil && !isDeletion(m) }
	if !slices.ContainsFunc(messages, isSuspect) {
		return messages
	}
	ctx, cancel := context.WithTimeout(sh.legsCtx, sh.srv.timers.ask)
	defer cancel()
	places, will, _ := sh.srv.opts.Router.FindLatest(ctx, key, true)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(messages), func(m *message) bool {
		c := m.crossing
		if !isSuspect(m) || !will.Covers(m.Topic, m.Payload) || !slices.Equal(places, []fsm.Leg{c.overtaken.origin.place}) {
			return false
		}
		if m.failure = (outcome{}); sh.written[string(m.Topic)].number == c.number {
			sh.written[string(m.Topic)] = *c.overtaken
		}
		if from := sh.members[c.origin]; from != nil {
			const text = "had a late retained value on the will topic %.128q; the value from %s counts as newer"
			sh.noteLoss(from, fmt.Sprintf(text, m.Topic, c.overtaken.origin.name))
		}
		return true
	})
}
