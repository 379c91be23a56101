package limit

import (
	"math"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// maxOverdraft bounds how long a device pays for packets that had to pass an empty bucket.
const maxOverdraft = time.Minute

// trafficKinds are the buckets of a meter.
var trafficKinds = [2]Kind{KindMessages, KindBytes}

// Debts say how long the buckets for messages and bytes of a session need to be full again.
type Debts = [2]time.Duration

// meter is the relay.Limiter of one session. Only the session's loop uses it.
type meter struct {
	owner       *Limits
	session     *session.Session
	limits      fsm.DeviceLimits
	fullAt      [2]time.Duration // since the epoch of the owner's buckets
	savedFullAt time.Duration
	scarce      int // the bucket that caused the last wait
}

func (m *meter) listRates() [2]float64 {
	return [2]float64{float64(m.limits.MessagesPerSecond), float64(m.limits.BytesPerSecond)}
}

func toDuration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

func (m *meter) findDebts(now time.Time) Debts {
	at := now.Sub(m.owner.buckets.epoch)
	return Debts{max(0, m.fullAt[0]-at), max(0, m.fullAt[1]-at)}
}

// Allow implements relay.Limiter.
func (m *meter) Allow(now time.Time) (messages, bytes int, wait time.Duration) {
	room, debts := [2]float64{math.MaxInt32, math.MaxInt32}, m.findDebts(now)
	for i, rate := range m.listRates() {
		if rate == 0 || m.limits.Mode == fsm.LimitReport {
			continue
		}
		left := findWindow(m.limits) - debts[i]
		room[i] = max(1, min(room[i], left.Seconds()*rate))
		if lacking := toDuration(1/rate) - left; lacking > wait {
			wait, m.scarce = lacking, i
		}
	}
	return int(room[0]), int(room[1]), wait
}

// Spend implements relay.Limiter.
func (m *meter) Spend(now time.Time, messages, bytes uint64, delayed bool) {
	at, window := now.Sub(m.owner.buckets.epoch), findWindow(m.limits)
	amounts, debts := [2]uint64{messages, bytes}, m.findDebts(now)
	for i, rate := range m.listRates() {
		if rate == 0 || amounts[i] == 0 {
			continue
		}
		debt := debts[i] + toDuration(float64(amounts[i])/rate)
		switch {
		case m.limits.Mode == fsm.LimitReport && debt > window:
			excess := min(math.Ceil((debt-window).Seconds()*rate), float64(amounts[i]))
			debt -= toDuration(excess / rate)
			m.owner.offenders.noteExcess(now, describeSession(m.session), trafficKinds[i], ActionReported, uint64(excess))
		case delayed && i == m.scarce:
			m.owner.offenders.noteExcess(now, describeSession(m.session), trafficKinds[i], ActionSlowed, amounts[i])
		}
		m.fullAt[i] = at + min(debt, window+maxOverdraft)
	}
	// The next session of the device may begin before this one ends.
	if latest := max(m.fullAt[0], m.fullAt[1]); latest-max(at, m.savedFullAt) > window/8 {
		m.savedFullAt = latest
		m.saveDebts(now)
	}
}

func (m *meter) saveDebts(now time.Time) {
	client := describeSession(m.session)
	for i, debt := range m.findDebts(now) {
		if debt > 0 && client.isNamed() {
			id := m.owner.hashBucket(&client, trafficKinds[i], m.limits)
			m.owner.buckets.changeDebt(now, id, func(old time.Duration) time.Duration { return max(old, debt) })
		}
	}
}

// loadDebts begins with the debts of the device's previous session, or with inherited ones if those are higher.
func (m *meter) loadDebts(now time.Time, inherited Debts) {
	client := describeSession(m.session)
	for i, kind := range trafficKinds {
		debt, _ := m.owner.buckets.findDebt(now, m.owner.hashBucket(&client, kind, m.limits))
		m.fullAt[i] = now.Sub(m.owner.buckets.epoch) + max(debt, inherited[i])
	}
}
