package session

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// Moment says when the CONNECT of a session was complete. The time of the CONNACK would not do: a slow node may accept
// a device that has given up and has a session elsewhere by then. Moments order all sessions of the fleet. They count
// microseconds since 2020, followed by a number of the gateway, so that no two are equal.
type Moment int64

const gatewayBits = 12

var momentZero = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// Clock shows nearly the same time on all gateways, whatever their hosts say: it follows the fastest one it hears of.
type Clock struct {
	started time.Time
	gateway Moment
	ahead   atomic.Int64 // microseconds that the fastest clock is ahead of this host's
	last    atomic.Int64 // the last Moment
}

func newClock() *Clock { return &Clock{started: time.Now(), gateway: rand.N(Moment(1 << gatewayBits))} }

// hostMicros is monotonic, so setting the host's clock does not change it.
func (c *Clock) hostMicros() int64 {
	return c.started.Sub(momentZero).Microseconds() + time.Since(c.started).Microseconds()
}

// Next returns a Moment that is later than all before.
func (c *Clock) Next() Moment {
	for {
		last := c.last.Load()
		m := Moment(max(c.hostMicros()+c.ahead.Load(), last>>gatewayBits+1))<<gatewayBits | c.gateway
		if c.last.CompareAndSwap(last, int64(m)) {
			return m
		}
	}
}

// Observe takes in the time of another gateway.
func (c *Clock) Observe(m Moment) {
	for ahead := int64(m)>>gatewayBits - c.hostMicros(); ; {
		if old := c.ahead.Load(); ahead <= old || c.ahead.CompareAndSwap(old, ahead) {
			return
		}
	}
}
