package carry

import (
	"math"
	"math/bits"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A broker sends only a window of messages without an acknowledgement. It queues the others where the gateway cannot see them,
// and drops them when that queue is full. So once the target's window is full, its messages wait only briefly for an idle
// source. A late message is better than a lost one.

const (
	// safeQueue is half of what Mosquitto and EMQX queue for a session by default.
	safeQueue = 500
	// smallestUsualWindow is the default of RabbitMQ.
	smallestUsualWindow = 10
)

// noteHeld sees each message of the target before it enters the feed.
func (l *layer) noteHeld(p piece) {
	if p.id != 0 {
		l.lastHeld = l.t.loop.Now()
	}
}

// risksOverflow reports whether the device has had nothing to do for so long that the target's queue could soon be full.
func (t *transfer) risksOverflow() bool {
	l := t.layer
	if t.greeted.IsZero() || len(l.open) > 0 || !t.mayFillWindow(l.target.numbered) {
		return false
	}
	idleSince := l.lastHeld
	for _, f := range l.feeds {
		if f.progress.After(idleSince) {
			idleSince = f.progress
		}
	}
	return t.hasPassed(t.limitBlindWait(), idleSince)
}

// limitBlindWait returns how long the target may queue unseen. One message fills a tiny window, and such a device cannot be
// very busy. So it may wait longer, judging by its rate so far.
func (t *transfer) limitBlindWait() time.Duration {
	count, waits := time.Duration(t.layer.target.numbered), &t.carrier.timing
	if count < smallestUsualWindow {
		return max(waits.slow, t.layer.lastHeld.Sub(t.subscribed)/count*safeQueue)
	}
	return waits.blind
}

// limitCalmWait returns how long a proof waits for a pause in a source's traffic, which would make its next step safer. Group
// messages keep a source busy, and fill the target's queue meanwhile.
func (t *transfer) limitCalmWait() time.Duration {
	waits := &t.carrier.timing
	if target := &t.layer.target; target.isFull() || t.mayFillWindow(target.numbered) {
		return min(waits.slow, waits.blind/2)
	}
	return waits.slow
}

// mayFillWindow reports whether the target may have stopped sending because of so many open messages. MQTT 3 does not
// state the window, so a round number counts, unless the broker has told an MQTT 5 device.
func (t *transfer) mayFillWindow(count int) bool {
	ownLimit, announced := int(t.connect.ReceiveMaximum), t.carrier.places.findWindow(t.arrival.At)
	switch {
	case count == 0:
		return false
	case count >= ownLimit, count == announced:
		return true
	case announced == 0:
		return count >= smallestUsualWindow && (count%10 == 0 || bits.OnesCount(uint(count)) == 1)
	}
	return count > announced && ownLimit == math.MaxUint16 // Mosquitto follows a device's limit, and oversteps its own
}

// noteWindow remembers the Receive Maximum of a broker. Mosquitto and EMQX use it in both directions. EMQX lowers it to
// that of the device.
func (p *places) noteWindow(at fsm.Place, connect *mqtt.Connect, connack *mqtt.Connack) {
	if window := int(connack.ReceiveMaximum); window < int(connect.ReceiveMaximum) && window != p.findWindow(at) {
		p.windows.Store(at, window)
	}
}

// findWindow returns 0 if the broker has announced none.
func (p *places) findWindow(at fsm.Place) int {
	stored, _ := p.windows.Load(at)
	window, _ := stored.(int)
	return window
}
