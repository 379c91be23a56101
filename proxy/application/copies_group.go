package application

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A member of a $share group has no subscription at a broker that was added in its absence. The group still hears that broker
// through the other members, so the copies in this member's queues are repeats. This file needs the session's lock.

// noteGroupFilter records that a broker has just granted a $share filter.
func (l *leg) noteGroupFilter() { l.groupsSince = time.Now().Add(clockMargin).UnixMilli() }

// hasGroupHeard reports whether a message is only for $share groups, and a connected member of each had subscribed at a leg
// that is new to this one.
func (l *leg) hasGroupHeard(topic []byte, sent time.Time) bool {
	s := l.session
	if !l.isNew {
		return false
	}
	records := s.srv.opts.Tables.Topology().Applications
	isUnheard := func(f fsm.ApplicationFilter) bool {
		return !isShared(f) || !slices.ContainsFunc(records, func(other *fsm.Application) bool {
			state := other.Leg(l.place)
			return other.ID != s.key && other.Left == 0 && state != nil && state.Subscribed &&
				state.GroupsSince != 0 && state.GroupsSince < sent.UnixMilli() &&
				slices.ContainsFunc(other.Filters, func(theirs fsm.ApplicationFilter) bool { return theirs.Filter == f.Filter })
		})
	}
	return s.hasFilter(topic, isShared) && !s.hasFilter(topic, isUnheard)
}
