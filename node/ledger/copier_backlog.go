package ledger

import (
	"context"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/retained"
)

const (
	maxFailures    = 10              // of a copy although its brokers answer; then it waits for the device's next CONNECT
	backlogPause   = 2 * time.Second // between two pings of a broker
	backlogWorkers = 128
	gatewayWait    = 90 * time.Second // for a silent gateway; then it counts as one failure
)

// allGateways stands for a broker in the backlog. Its devices wait until every gateway answers, because one that has
// missed their switch still publishes retained messages at the old place.
var allGateways fsm.Place

// postpone repeats a copy as soon as a broker answers, whether or not the device is still connected. The backlog has
// the devices of each broker with their failures so far. One goroutine pings the broker for all of them.
func (c *copier) postpone(o fsm.SessionOwner, broker fsm.Place, failures int) {
	if failures >= maxFailures {
		return
	}
	c.mu.Lock()
	devices, watched := c.backlog[broker]
	if !watched {
		if devices = map[fsm.SessionOwner]int{}; c.backlog == nil {
			c.backlog = map[fsm.Place]map[fsm.SessionOwner]int{}
		}
		c.backlog[broker] = devices
	}
	devices[o] = failures
	c.mu.Unlock()
	if !watched {
		c.tasks.start(func(ctx context.Context) { c.serveBacklog(ctx, broker) })
	}
}

func (c *copier) serveBacklog(ctx context.Context, broker fsm.Place) {
	answers := false
	for began := time.Now(); !answers && sleep.For(ctx, backlogPause); {
		if answers = c.isWorthTrying(ctx, broker); broker == allGateways && time.Since(began) > gatewayWait {
			break
		}
	}
	c.mu.Lock()
	devices := c.backlog[broker]
	delete(c.backlog, broker)
	c.mu.Unlock()

	var copying sync.WaitGroup
	defer copying.Wait()
	workers := make(chan struct{}, backlogWorkers)
	for o, failures := range devices {
		if ctx.Err() != nil {
			return
		}
		if !answers {
			c.postpone(o, broker, failures+1)
			continue
		}
		workers <- struct{}{}
		copying.Go(func() {
			if broker == allGateways {
				c.fetchLateValues(o, failures)
			} else {
				c.repeatCopy(ctx, o, failures)
			}
			<-workers
		})
	}
}

// fetchLateValues repeats the copy from the last former place, although it has succeeded.
func (c *copier) fetchLateValues(o fsm.SessionOwner, failures int) {
	s := c.o.Tables.StoredSession(o.Key, o.Tenant)
	if len(s.Left) == 0 {
		return
	}
	last := s.Left[len(s.Left)-1]
	if c.o.Tables.Topology().CanCopyRetained(last, s.At) && !c.copyAfterSwitch(o, last.Place, s.At, 0) {
		c.postpone(o, allGateways, failures+1)
	}
}

// isWorthTrying reports whether a broker answers, or nothing can be expected of it any more.
func (c *copier) isWorthTrying(ctx context.Context, broker fsm.Place) bool {
	if broker == allGateways {
		return c.askGateways(ctx, "")
	}
	if cluster, _ := c.o.Tables.Topology().ResolvePlace(broker); !cluster.ReachesRetained() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, holdLease)
	defer cancel()
	return retained.Ping(ctx, c.o.Retained, broker) == nil
}
