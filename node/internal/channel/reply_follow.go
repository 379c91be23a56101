package channel

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// followPeriod is how often a waiting command looks at the health of nodes, and retries failed subscriptions.
	followPeriod = 500 * time.Millisecond
	// followWait is how long a command for a device that may connect elsewhere waits for the subscriptions there.
	followWait = 500 * time.Millisecond
	// refusalPause is how long a command leaves a broker alone that has refused the login or the subscription.
	refusalPause = 10 * time.Second
)

// follower subscribes to the reply at each place where the device may answer. It keeps a subscription until the wait
// ends, because the device can stay at a place long after the tables have changed.
type follower struct {
	reply  *PendingReply
	places func() []fsm.Place
	wake   chan struct{}

	mu      sync.Mutex // guards the rest
	active  map[replySource]bool
	retryAt map[replySource]time.Time
}

// followDevice runs until the wait ends. It closes ready after the first attempt at each place.
func (f *follower) followDevice(ready chan<- struct{}) {
	c := f.reply.commander
	defer c.records.watchDevice(c, f)()
	var attempts sync.WaitGroup
	f.subscribeAtPlaces(&attempts)
	c.spawn(func() {
		attempts.Wait()
		close(ready)
	})
	tick := time.NewTicker(followPeriod)
	defer tick.Stop()
	for {
		select {
		case <-f.reply.ctx.Done():
			return
		case <-f.wake:
		case <-tick.C:
		}
		f.subscribeAtPlaces(new(sync.WaitGroup))
	}
}

func (f *follower) wakeUp() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// subscribeAtPlaces starts the subscriptions that are missing. One is enough for nodes that share messages.
func (f *follower) subscribeAtPlaces(attempts *sync.WaitGroup) {
	c, legs := f.reply.commander, f.listSources()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, sources := range legs {
		i := slices.IndexFunc(sources, func(at replySource) bool { return !time.Now().Before(f.retryAt[at]) })
		if i < 0 || slices.ContainsFunc(sources, func(at replySource) bool { return f.active[at] }) {
			continue
		}
		f.active[sources[i]] = true
		attempts.Add(1)
		if !c.spawn(func() { f.listenAt(sources[i], attempts.Done) }) {
			attempts.Done()
		}
	}
}

// legTopic stands for sources that deliver the same messages.
type legTopic struct {
	leg   fsm.Leg
	topic string
}

// listSources returns the command's response topic at each place, and the cluster's own reply topic if that differs.
func (f *follower) listSources() map[legTopic][]replySource {
	places, legs := f.places(), map[legTopic][]replySource{}
	t, topo := f.reply.target, f.reply.commander.o.Tables.Topology()
	for _, place := range places {
		if t.Cluster = topo.ClusterByID(place.Cluster); t.Cluster == nil {
			continue
		}
		t.Node, _ = t.Cluster.Node(place.Node)
		broker, why := listenChannel(t)
		if why != "" {
			continue
		}
		topics := []string{f.reply.message.ResponseTopic}
		if own, why := fillReplyTopic(t, f.reply.message); why == "" && own != topics[0] {
			topics = append(topics, own)
		}
		for _, topic := range topics {
			key := legTopic{t.Cluster.LegOf(place.Node), topic}
			legs[key] = append(legs[key], replySource{broker, topic})
		}
	}
	return legs
}

func (f *follower) listenAt(at replySource, attempted func()) {
	c := f.reply.commander
	ctx, cancel := context.WithTimeout(c.ctx, commandTimeout)
	sub, r := c.subscribeReply(ctx, f.reply, at)
	cancel()
	attempted()
	if sub == nil && !isUnreachable(r) {
		f.retryAfter(at, refusalPause)
		return
	}
	f.holdSubscription(at, sub)
}

// holdSubscription returns when the wait or the connection has ended. sub is nil if the attempt failed.
func (f *follower) holdSubscription(at replySource, sub *replySubscription) {
	if sub != nil {
		defer sub.release()
		select {
		case <-f.reply.ctx.Done():
			return
		case <-sub.session.lost():
		}
	}
	if f.places == nil {
		f.reply.stopWaiting()
	}
	f.retryAfter(at, followPeriod/2)
}

// retryAfter gives up a source for a while, and lets another node take its place.
func (f *follower) retryAfter(at replySource, pause time.Duration) {
	f.reply.hadGap.Store(true)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.active[at], f.retryAt[at] = false, time.Now().Add(pause)
	f.wakeUp()
}

// recordWatch wakes a follower as soon as the tables give its device another place. One goroutine serves all followers,
// because thousands may wait while a move writes to the tables.
type recordWatch struct {
	start     sync.Once
	mu        sync.Mutex // guards followers
	followers map[*follower]deviceRoute
}

// deviceRoute is the part of the tables that decides where a device connects.
type deviceRoute struct {
	topo         *fsm.Topology
	cluster      fsm.ClusterID
	pin, binding fsm.NodeID
}

func (f *follower) readRoute() deviceRoute {
	tables := f.reply.commander.o.Tables
	record, _ := tables.Device(f.reply.target.Key)
	return deviceRoute{tables.Topology(), record.Cluster, record.Pin, record.Binding}
}

func (w *recordWatch) watchDevice(c *Commander, f *follower) (stop func()) {
	w.start.Do(func() {
		w.followers = map[*follower]deviceRoute{}
		c.spawn(func() { w.watchTables(c.ctx, c.o.Tables) })
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	w.followers[f] = f.readRoute()
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.followers, f)
	}
}

func (w *recordWatch) watchTables(ctx context.Context, tables *fsm.Tables) {
	for index := uint64(0); tables.WaitIndex(ctx, index) == nil && ctx.Err() == nil; {
		index = tables.Index() + 1
		begun := time.Now()
		w.mu.Lock()
		for f, seen := range w.followers {
			if now := f.readRoute(); now != seen {
				w.followers[f] = now
				f.wakeUp()
			}
		}
		w.mu.Unlock()
		time.Sleep(4 * time.Since(begun)) // takes at most a fifth of a core
	}
}
