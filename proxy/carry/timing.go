package carry

import "time"

const (
	maxTick       = 500 * time.Millisecond // short enough for a keep alive of one second
	maxRetryPause = 30 * time.Second
	hurryTime     = time.Minute
)

// timing holds the waits of a transfer. Only tests change them.
type timing struct {
	tick     time.Duration // between two looks at the other waits
	login    time.Duration // a source may take to accept or refuse the device's credentials
	greeting time.Duration // the CONNACK waits for the switch or a source that seems dead; also linger for the holder
	slow     time.Duration // the device waits for a silent broker or for the switch
	blind    time.Duration // newer messages wait for an idle source once the target's window is full
	outage   time.Duration // newer messages wait for a source that is down or silent, from the first failure on
	retry    time.Duration // between two attempts at a source, at least
	giveUp   time.Duration // a source may be silent; TCP needs that long to get through a full accept queue
	ack      time.Duration // the device may be silent, or leave all messages of a source unacknowledged
	hold     time.Duration // newer messages wait for the queue, in total
	pause    time.Duration // of silence before the marker
	settle   time.Duration // for a device's first packets, and for a source's last messages
	linger   time.Duration // a source waits for the switch without the device, from the announcement on
	lifetime time.Duration // a transfer waits for others, and so keeps the credentials
}

func defaultTiming() timing {
	return timing{
		tick: 50 * time.Millisecond, login: time.Second, greeting: 250 * time.Millisecond, slow: 3 * time.Second,
		outage: 10 * time.Second, retry: 500 * time.Millisecond, giveUp: 45 * time.Second, ack: 30 * time.Second,
		hold: 5 * time.Minute, pause: 100 * time.Millisecond, settle: time.Second, linger: time.Second,
		lifetime: 15 * time.Minute, blind: time.Second,
	}
}

// hasPassed reports whether a step was taken at least d ago.
func (t *transfer) hasPassed(d time.Duration, since time.Time) bool {
	return !since.IsZero() && t.loop.Now().Sub(since) >= d
}

// backOff returns a pause that is a part of the transfer's age. While a gateway or a broker is down, transfers last and
// pile up.
func (t *transfer) backOff(least, most time.Duration, parts int) time.Duration {
	return max(least, min(most, t.loop.Now().Sub(t.started)/time.Duration(parts)))
}

// isOverdue reports whether the transfer must stop waiting for others. It still delivers a queue that is flowing.
func (t *transfer) isOverdue() bool {
	hurried, waits := t.carrier.hurried.Load(), &t.carrier.timing
	return t.hasPassed(waits.lifetime, t.started) ||
		hurried != nil && !t.hasPassed(hurryTime, *hurried) && t.hasPassed(waits.outage, t.started)
}
