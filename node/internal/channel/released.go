package channel

import (
	"container/list"
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const (
	maxInFlight     = 256
	idempotencyTime = 10 * time.Minute
	idempotencySize = 10_000
)

// DeleteSession deletes the session of a client identifier through the cluster's driver, whichever device it is of.
func (c *Commander) DeleteSession(ctx context.Context, cluster *fsm.Cluster, clientID string) (existed bool, err error) {
	if deleter := c.SessionDeleter(cluster); deleter != nil {
		return deleter.DeleteSession(ctx, clientID)
	}
	return false, driver.BadAnswer("the cluster's driver cannot delete sessions")
}

// Send is [Commander.Publish] for programs written for a released version. For 10 minutes, the same device, ID and
// payload give the earlier result, unless that was Rejected. A command goes on when ctx ends: the caller then gets
// Unknown, and a second call with the same ID the true outcome. Gateways share their IDs in package command instead.
func (c *Commander) Send(ctx context.Context, t Target, cmd Command) driver.Result {
	cmd.WantsReply = false
	flight, first, why := c.recent.begin(t.Key, cmd.ID, cmd.Payload)
	if why != "" {
		return driver.Reject(why)
	}
	if first && !c.launchFlight(flight, t, cmd) {
		c.recent.finish(flight, driver.Reject("the gateway has too many commands on their way, or is stopping"))
	}
	select {
	case <-flight.done:
	case <-ctx.Done():
	}
	if !isClosed(flight.done) {
		return driver.Result{Outcome: driver.Unknown, Detail: "the caller did not wait for the answer"}
	}
	return flight.result
}

// launchFlight publishes in a goroutine of its own; false when there is no room for it.
func (c *Commander) launchFlight(f *flight, t Target, cmd Command) bool {
	select {
	case c.slots <- struct{}{}:
	default:
		return false
	}
	ok := c.spawn(func() {
		defer func() { <-c.slots }()
		c.recent.finish(f, c.Publish(c.ctx, t, cmd).Result)
	})
	if !ok {
		<-c.slots
	}
	return ok
}

// recentCommands remembers results by device and command ID, so that a repeated request is not sent twice. It holds at most
// idempotencySize finished commands, the oldest go first, and besides them those on their way, which maxInFlight bounds.
type recentCommands struct {
	now func() time.Time

	mu      sync.Mutex // guards everything below, and result of a flight until its done is closed
	flights map[recentKey]*flight
	order   *list.List // finished *flight, the oldest in front
}

type recentKey struct {
	device fsm.DeviceKey
	id     string
}

// flight is one command. result is valid once done is closed.
type flight struct {
	key    recentKey
	hash   [sha256.Size]byte
	done   chan struct{}
	result driver.Result
	until  time.Time
	place  *list.Element // nil while on its way
}

func newRecentCommands(now func() time.Time) *recentCommands {
	return &recentCommands{now: now, flights: map[recentKey]*flight{}, order: list.New()}
}

// begin returns the flight of a command. first tells the caller to carry it out and to call finish. why refuses an ID that was used
// for another payload. A command without an ID is always a new one.
func (r *recentCommands) begin(device fsm.DeviceKey, id string, payload []byte) (f *flight, first bool, why string) {
	f = &flight{key: recentKey{device, id}, hash: sha256.Sum256(payload), done: make(chan struct{})}
	if id == "" {
		return f, true, ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire()
	if have := r.flights[f.key]; have != nil {
		if have.hash != f.hash {
			return nil, false, "the command id was used for another payload"
		}
		return have, false, ""
	}
	r.flights[f.key] = f
	return f, true, ""
}

// finish publishes the result and remembers it. What was rejected is certainly not on its way, and may be tried again under its ID: a quota or
// a busy broker passes.
func (r *recentCommands) finish(f *flight, result driver.Result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f.result = result
	close(f.done)
	if f.key.id == "" {
		return
	}
	if result.Outcome == driver.Rejected {
		delete(r.flights, f.key)
		return
	}
	f.until = r.now().Add(idempotencyTime)
	f.place = r.order.PushBack(f)
	r.expire()
}

// expire forgets what is too old or too much. The caller holds mu.
func (r *recentCommands) expire() {
	now := r.now()
	for e := r.order.Front(); e != nil; e = r.order.Front() {
		f := e.Value.(*flight)
		if r.order.Len() <= idempotencySize && now.Before(f.until) {
			return
		}
		r.order.Remove(e)
		delete(r.flights, f.key)
	}
}
