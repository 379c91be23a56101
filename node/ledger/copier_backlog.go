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
)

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
	for sleep.For(ctx, backlogPause) && !c.isWorthTrying(ctx, broker) {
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
		workers <- struct{}{}
		copying.Go(func() {
			c.repeatCopy(ctx, o, failures)
			<-workers
		})
	}
}

// isWorthTrying reports whether a broker answers, or nothing can be expected of it any more.
func (c *copier) isWorthTrying(ctx context.Context, broker fsm.Place) bool {
	if cluster, _ := c.o.Tables.Topology().ResolvePlace(broker); !cluster.ReachesRetained() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, holdLease)
	defer cancel()
	return retained.Ping(ctx, c.o.Retained, broker) == nil
}
