package application

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Carries and fills wait here for the messages that are on their way. Except for Flush, this file needs the session's lock.

// Flush waits until the messages that connected members have accepted so far have crossed. It reports whether they have.
// switched are devices that have their subscriptions at a new place. See [arrival].
func (sh *Share) Flush(ctx context.Context, switched []fsm.DeviceKey) bool {
	places := make([]fsm.Place, len(switched))
	for i, key := range switched {
		places[i] = sh.srv.opts.Tables.StoredSession(key, fsm.Tenant{}).At
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for i, key := range switched {
		sh.beginRepeats(key, places[i])
	}
	if !sh.fetchQueues(ctx) {
		return false
	}
	for i, key := range switched {
		// A retry of the switch keeps the number, or messages that the device has would be repeated. After a skipped copy, a new
		// number would also let those that still wait in the lane follow the gap.
		if last := sh.arrived[key]; last.at != places[i] || !last.skipped && time.Since(last.noted) > 2*sh.srv.timers.hold {
			gaps := slices.DeleteFunc(last.gaps, func(place fsm.Leg) bool {
				l := sh.findLeg(place)
				return l == nil || l.serves(places[i])
			})
			sh.noteArrival(key, arrival{at: places[i], number: sh.arrivals, gaps: gaps, noted: time.Now()})
			sh.repeatWaiting(key)
		}
	}
	return sh.awaitCrossings(ctx, sh.selectCrossingsFor(switched)) && sh.ctx.Err() == nil // or the next gateway has messages
}

// arrival says that a device had subscribed at a place before the crossings after a number were published. Those do
// not wait for its former broker if that is down.
type arrival struct {
	at      fsm.Place
	number  uint64
	noted   time.Time
	skipped bool      // the former session has missed one of them, so it must get no later one
	gaps    []fsm.Leg // the members with such sessions, also from earlier arrivals
	repeats bool      // the next arrival has begun; see beginRepeats
}

func (sh *Share) noteArrival(key fsm.DeviceKey, a arrival) {
	if sh.arrived == nil || len(sh.arrived) >= maxMissedTopics {
		sh.arrived = map[fsm.DeviceKey]arrival{}
	}
	sh.arrived[key] = a
}

// flush is Flush for a caller that holds the session's lock.
func (sh *Share) flush(ctx context.Context) bool {
	return sh.fetchQueues(ctx) && sh.awaitCrossings(ctx, func(*crossing) bool { return true })
}

// fetchQueues waits until each member that answers has shown an empty queue.
func (sh *Share) fetchQueues(ctx context.Context) bool {
	asked := map[*link]uint64{} // how many proofs the link had
	isFetched := func() bool {
		done := true
		for _, l := range sh.legs {
			k := l.link
			if k == nil {
				done = done && sh.members[l].late
				continue
			}
			if _, ok := asked[k]; !ok {
				asked[k] = k.probe.proofs
				k.doubtQueue()
				k.writePing()
			}
			done = done && (k.probe.proofs > asked[k] && l.inbox.len() == 0 || sh.members[l].late || k.version != mqtt.V5)
		}
		return done
	}
	sh.waitUntil(ctx, 2*sh.srv.timers.hold, isFetched)
	return isFetched()
}

// awaitCrossings waits for the present crossings that matter to the caller.
func (sh *Share) awaitCrossings(ctx context.Context, matters func(*crossing) bool) bool {
	next, last := sh.arrivals+1-uint64(sh.crossings.len()), sh.arrivals
	hasCrossed := func() bool {
		for ; next <= last; next++ {
			if c := sh.findUnfinished(next); c != nil && matters(c) {
				return false
			}
		}
		return true
	}
	sh.waitUntil(ctx, 2*sh.srv.timers.hold, hasCrossed)
	return hasCrossed()
}

// selectCrossingsFor leaves out the crossings that wait only for dead members at which none of some devices has a session.
func (sh *Share) selectCrossingsFor(keys []fsm.DeviceKey) func(*crossing) bool {
	t, devices, used := sh.srv.opts.Tables.Topology(), map[fsm.DeviceKey]bool{}, map[*leg]bool{}
	for _, key := range keys {
		stored := sh.srv.opts.Tables.StoredSession(key, fsm.Tenant{})
		devices[key], used[sh.findLegAt(t, stored.At)] = true, true
		for _, place := range sh.listWaitingSessions(t, key) {
			used[sh.findLeg(place)] = true
		}
	}
	isForUsed := func(m *message) bool { return !m.finished && !m.replaced && used[sh.findAwaited(m)] }
	return func(c *crossing) bool {
		return len(keys) == 0 || c.parked || devices[c.device] || !sh.waitsOnlyForLate(c) || slices.ContainsFunc(c.copies, isForUsed)
	}
}
