package application

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// An application's messages on a shared topic change members when their device does, or around an outage. A PUBACK does not
// say that the subscribers have the message, so the next one could overtake it by way of the other member.

// headStart is how long the last message at the former member travels alone. It covers several delayed TCP acknowledgements.
const headStart = 250 * time.Millisecond

// entries remembers where the latest messages have entered, the newer generation first. The session's lock guards it.
type entries struct {
	recent  [2]map[entryKey]entry
	rotated time.Time
}

type entryKey struct {
	share uint64
	lane  fsm.DeviceKey
}

type entry struct {
	legs []*leg
	at   time.Time
}

// noteEntry remembers the brokers that have taken the last message of a batch. It takes s.mu.
func (s *session) noteEntry(key fsm.DeviceKey, messages []*message) {
	if messages[0].share == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e, now := &s.outbound.entries, time.Now()
	if now.Sub(e.rotated) > headStart {
		e.recent, e.rotated = [2]map[entryKey]entry{{}, e.recent[0]}, now
	}
	for _, m := range slices.Backward(messages) {
		if len(m.takenBy) > 0 {
			e.recent[0][entryKey{m.share.ID, key}] = entry{slices.Clone(m.takenBy), now}
			return
		}
	}
}

// findHeadStart returns how long a message for some places must still wait. It takes s.mu.
func (s *session) findHeadStart(key entryKey, places []fsm.Leg) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.outbound.entries.recent[0][key]
	if !known {
		last = s.outbound.entries.recent[1][key]
	}
	if slices.ContainsFunc(last.legs, func(l *leg) bool { return !slices.Contains(places, l.place) }) {
		return headStart - time.Since(last.at)
	}
	return 0
}

// routeInOrder is routeMessages, but waits before a change of members. It holds up no carry meanwhile.
func (s *session) routeInOrder(ctx context.Context, key fsm.DeviceKey, messages []*message) (_ []fsm.Leg, done func(), _ error) {
	places, done, err := s.routeMessages(ctx, messages)
	if err != nil || messages[0].share == nil {
		return places, done, err
	}
	wait := s.findHeadStart(entryKey{messages[0].share.ID, key}, places)
	if wait <= 0 {
		return places, done, nil
	}
	if done != nil {
		done()
	}
	pause(ctx, wait)
	return s.routeMessages(ctx, messages)
}
