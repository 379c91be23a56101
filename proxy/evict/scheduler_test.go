package evict

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// closings is a scheduler over tables with the clusters west and east, and a relay that ends sessions at once. The tests run it in a synctest bubble.
type closings struct {
	*tables.Tables
	*Scheduler
	t       *testing.T
	started time.Time

	mu      sync.Mutex // guards ended and started
	ended   []closedSession
	reasons sync.Map // device key → detail and text of its last ending
}

type closedSession struct {
	key   fsm.DeviceKey
	after time.Duration // since the start of the test
	cause relay.Cause
	told  bool // DISCONNECT to the broker
}

func newClosings(t *testing.T) *closings {
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	w.AddCluster("west", 1, tables.Up("w1", "h:1"), tables.Up("w2", "h:2"))
	w.AddCluster("east", 1, tables.Up("e1", "h:3"))
	c := &closings{Tables: w, t: t, started: time.Now()}
	c.Scheduler = New(Options{
		Tables: w.Tables, Sessions: session.NewTable(c.noteReason), Nodes: answeringNodes{},
		View: func() *route.View { v, _ := route.NextView(nil, w.Topology()); return v },
		Bind: func(s *session.Session) {
			w.Write(&fsm.Bind{Bindings: []fsm.Binding{{Key: s.Key, Cluster: s.Place.Cluster, Node: s.Place.Node}}})
		},
	})
	c.Sessions.EndRelay = func(s *session.Session, e relay.Ending) {
		c.mu.Lock()
		c.ended = append(c.ended, closedSession{s.Key, time.Since(c.started), e.Cause, e.ToUpstream != nil})
		c.mu.Unlock()
		s.SessionEnded(nil, relay.Stats{})
	}
	return c
}

// restart has the times of closed sessions count from now on.
func (c *closings) restart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = time.Now()
}

// begin runs the scheduler until the returned function is called.
func (c *closings) begin() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { c.Run(ctx) })
	synctest.Wait()
	return func() { cancel(); wg.Wait() }
}

// connect enters a session at a place that its device's record names now.
func (c *closings) connect(key fsm.DeviceKey, node fsm.NodeName) *session.Session {
	cluster := "west"
	if node[0] == 'e' {
		cluster = "east"
	}
	s := session.Info{Key: key, Version: 5, Index: c.Index(), Place: session.Place{Cluster: c.Topology().Cluster(fsm.ClusterName(cluster)).ID, Node: c.FindNode(fsm.ClusterName(cluster), node).ID}}
	return c.adopt(s)
}

// devices connects n devices to west.
func (c *closings) devices(prefix string, n int) (keys []fsm.DeviceKey) {
	for i := range n {
		key := fsm.DeviceKey(fmt.Sprintf("%s-%d", prefix, i))
		c.Assign(key, "west")
		c.connect(key, "w1")
		keys = append(keys, key)
	}
	return keys
}

// move assigns devices to east, in one change.
func (c *closings) move(keys []fsm.DeviceKey, order *fsm.CloseOrder) {
	cmd := &fsm.PutDevices{Close: order}
	for _, key := range keys {
		cmd.Changes = append(cmd.Changes, fsm.DeviceChange{Key: key, Cluster: new(fsm.ClusterName("east"))})
	}
	c.Write(cmd)
}

func (c *closings) closing(perSecond uint32, stopped bool) {
	c.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{PerSecond: &perSecond, Stopped: &stopped}})
}

func (c *closings) closed(prefix string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range c.ended {
		if len(e.key) >= len(prefix) && string(e.key[:len(prefix)]) == prefix {
			n++
		}
	}
	return n
}

// about wants a number of sessions closed, one more or less.
func (c *closings) about(prefix string, want float64) {
	c.t.Helper()
	synctest.Wait()
	if n := c.closed(prefix); math.Abs(float64(n)-want) > 1 {
		c.t.Errorf("%d of %q closed after %s, want %.0f", n, prefix, time.Since(c.started), want)
	}
}

func TestOrderCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		c.devices("stays", 3)
		moved := c.devices("moved", 2)
		c.connect(moved[0], "w2") // a second session of one key
		c.connect("", "w1")
		late := c.connect("late", "w1")
		c.move(moved, &fsm.CloseOrder{Mode: fsm.CloseDisconnect})
		synctest.Wait()
		c.connect(moved[1], "e1")
		c.Write(&fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "stays-0", Pin: new(fsm.NodeName("w2"))}}, Close: &fsm.CloseOrder{Mode: fsm.ClosePlain}})
		c.Write(&fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "stays-1", Blocked: new(true)}}}) // at its next CONNECT
		pass(maxScanPause)
		if len(c.ended) != 4 || c.closed("moved") != 3 || c.closed("stays-0") != 1 {
			t.Errorf("closed: %v", c.ended)
		}
		for _, e := range c.ended {
			if e.cause != relay.CauseMoved || e.told != (e.key != "stays-0") {
				t.Errorf("%+v", e)
			}
		}
		c.move([]fsm.DeviceKey{"late"}, &fsm.CloseOrder{Mode: fsm.ClosePlain})
		pass(maxScanPause)
		if c.closed("late") != 1 || c.Sessions.Get(late.ID) != nil {
			t.Error("a device that had no record is not closed")
		}
		if c.Sessions.Len() != 4 {
			t.Errorf("%d left", c.Sessions.Len())
		}
	})
}

func TestClosingIsPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		c.AddGateway(1)
		c.AddGateway(2) // each closes half
		defer c.begin()()
		slow, quick, rest := c.devices("slow", 200), c.devices("quick", 2000), c.devices("rest", 2000)
		c.started = time.Now()
		c.move(slow, &fsm.CloseOrder{Mode: fsm.ClosePlain, PerSecond: 2})
		pass(orderDelay)
		c.started = time.Now()
		c.move(quick, &fsm.CloseOrder{Mode: fsm.CloseDisconnect, PerSecond: 21}) // 20
		c.about("", 1)                                                           // of the order that was walked for
		time.Sleep(10 * time.Second)
		c.about("slow", 10)
		c.about("quick", 10*9)
		c.move(rest, &fsm.CloseOrder{Mode: fsm.ClosePlain}) // as fast as the fleet may: 100 a second, less the others
		c.mu.Lock()
		c.ended = nil
		c.mu.Unlock()
		time.Sleep(maxScanPause)
		c.mu.Lock()
		c.ended = nil
		c.mu.Unlock()
		time.Sleep(10 * time.Second)
		c.about("slow", 10)
		c.about("", 500)
		if n := c.closed("quick"); n < 90 || n > 101 {
			t.Errorf("%d closed at 10 a second in 10 seconds", n)
		}
		c.AddGateway(3)
		c.AddGateway(4)
		c.closing(1000, false)
		synctest.Wait()
		c.mu.Lock()
		c.ended = nil
		c.mu.Unlock()
		time.Sleep(2 * time.Second)
		if n := c.closed(""); n < 480 || n > 520 {
			t.Errorf("%d closed in 2 s by one of four gateways that may 1000 a second", n)
		}
	})
}

func TestStopSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		keys := c.devices("dev", 300)
		c.move(keys, &fsm.CloseOrder{Mode: fsm.ClosePlain})
		time.Sleep(orderDelay + time.Second)
		c.about("", 101)
		c.closing(0, true)
		synctest.Wait()
		at := c.closed("")
		for range 12 {
			c.Request(c.connect("hand", "w1").ID, fsm.ClosePlain, relay.CauseClosed)
		}
		pass(time.Hour)
		if n := c.closed("dev"); n != at {
			t.Errorf("%d closed while closing is stopped", n-at)
		}
		if n := c.closed("hand"); n != 0 {
			t.Errorf("%d closed by hand while closing is stopped", n)
		}
		c.closing(0, false)
		pass(10 * time.Second)
		if n := c.closed(""); n != 312 {
			t.Errorf("%d closed after closing was allowed again", n)
		}
	})
}

// TestStopInTheMiddle has the switch thrown by the very session before: not one more.
func TestStopInTheMiddle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		keys := c.devices("dev", 100)
		c.closing(fsm.MaxRate, false) // bursts of more than all of them
		end := c.Sessions.EndRelay
		c.Sessions.EndRelay = func(s *session.Session, e relay.Ending) {
			end(s, e)
			if len(c.ended) == 7 {
				c.closing(fsm.MaxRate, true)
			}
		}
		c.move(keys, &fsm.CloseOrder{Mode: fsm.ClosePlain})
		if c.runStep(t.Context(), time.Now()); len(c.ended) > 0 {
			t.Error("an order is followed before the other gateways can have it")
		}
		c.runStep(t.Context(), time.Now().Add(orderDelay))
		if len(c.ended) != 7 {
			t.Errorf("%d closed, stopped after 7", len(c.ended))
		}
	})
}

func TestOrderTakenBackOrChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		back, changed := c.devices("back", 100), c.devices("changed", 100)
		c.move(back, &fsm.CloseOrder{Mode: fsm.ClosePlain, PerSecond: 1})
		c.move(changed, &fsm.CloseOrder{Mode: fsm.ClosePlain, PerSecond: 1})
		time.Sleep(maxScanPause)
		c.move(back, nil)
		c.move(changed, &fsm.CloseOrder{Mode: fsm.CloseDisconnect, PerSecond: 50})
		synctest.Wait()
		at := c.closed("back")
		pass(time.Minute)
		if n := c.closed("back"); n != at || n == 0 {
			t.Errorf("%d closed, %d of them after the order was taken back", n, n-at)
		}
		if c.closed("changed") != 100 {
			t.Errorf("%d of 100 closed at the new pace", c.closed("changed"))
		}
		if last := c.ended[len(c.ended)-1]; !last.told || last.after > 20*time.Second {
			t.Errorf("the new order is not followed: %+v", last)
		}
	})
}

// TestStreamOfOrders sees to it that many orders make few walks, and that none is missed.
func TestStreamOfOrders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		keys := c.devices("dev", 500)
		c.closing(fsm.MaxRate, false)
		walks, seen := 0, uint64(0)
		now := time.Now()
		began := now
		for i := 0; len(c.ended) < len(keys); i++ {
			if i < len(keys) {
				c.move(keys[i:i+1], &fsm.CloseOrder{Mode: fsm.ClosePlain})
			}
			pause := c.runStep(t.Context(), now)
			if c.scannedOrders != seen {
				walks, seen = walks+1, c.scannedOrders
			}
			if now.Sub(began) > orderDelay+minPause && len(c.ended) == 0 {
				t.Error("the first orders wait")
			}
			if i >= len(keys) {
				now = now.Add(pause)
			}
			now = now.Add(10 * time.Millisecond)
			if i > 2000 {
				t.Fatalf("%d of %d closed", len(c.ended), len(keys))
			}
		}
		if walks < 2 || walks > 7 {
			t.Errorf("%d walks in 5 s of orders", walks)
		}
		if pause := c.runStep(t.Context(), now); pause != idlePause {
			t.Errorf("a scheduler that has nothing to do wakes after %s", pause)
		}
	})
}

// TestSessionAddedBehindTheWalk decides before an order and arrives after its walk.
func TestSessionAddedBehindTheWalk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		c.Assign("dev", "west")
		s := session.Info{Key: "dev", Index: c.Index(), Place: session.Place{Cluster: c.Topology().Cluster("west").ID, Node: c.FindNode("west", "w1").ID}}
		c.move([]fsm.DeviceKey{"dev"}, &fsm.CloseOrder{Mode: fsm.ClosePlain})
		synctest.Wait()
		c.adopt(s)
		pass(maxScanPause)
		if len(c.ended) != 1 {
			t.Error("still at the wrong place")
		}
	})
}

// TestRestoreCloses is a gateway that took over a snapshot while it was running.
func TestRestoreCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		keys := c.devices("dev", 3)
		other := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
		other.AddCluster("west", 1, tables.Up("w1", "h:1"), tables.Up("w2", "h:2"))
		other.AddCluster("east", 1, tables.Up("e1", "h:3"))
		for _, key := range keys {
			other.Assign(key, "west")
		}
		for range 10 {
			other.Assign("anybody", "west")
		}
		other.Write(&fsm.PutDevices{
			Changes: []fsm.DeviceChange{{Key: keys[1], Cluster: new(fsm.ClusterName("east"))}}, Close: &fsm.CloseOrder{Mode: fsm.ClosePlain},
		})
		restore(t, c.Tables.Tables, other.Tables)
		pass(maxScanPause)
		if len(c.ended) != 1 || c.ended[0].key != keys[1] {
			t.Errorf("closed: %v", c.ended)
		}
	})
}

// TestCloseByHand asks for sessions while an order makes others due: both take from one budget, and those that are asked for go first.
func TestCloseByHand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		c.AddGateway(1)
		c.AddGateway(2) // each closes half
		c.closing(20, false)
		if c.Request(4711, fsm.ClosePlain, relay.CauseClosed) {
			t.Error("there is no such session")
		}
		var all []*session.Session
		for range 60 {
			all = append(all, c.connect("hand", "w1"))
		}
		if !c.Request(all[0].ID, fsm.CloseNextConnect, relay.CauseClosed) || len(c.requests.endings) > 0 {
			t.Error("closed though not before the next CONNECT")
		}
		c.move(c.devices("moved", 40), &fsm.CloseOrder{Mode: fsm.CloseDisconnect})
		defer c.begin()()
		pass(orderDelay)
		c.mu.Lock()
		c.started, c.ended = time.Now(), nil
		c.mu.Unlock()
		for range 2 { // the second time for nothing
			for _, s := range all {
				if !c.Request(s.ID, fsm.CloseDisconnect, relay.CauseDuplicate) {
					t.Error("a live session is not found")
				}
			}
		}
		time.Sleep(2 * time.Second)
		c.about("", 20)
		c.about("hand", 20)
		time.Sleep(8 * time.Second)
		c.about("", 100)
		if c.Request(all[0].ID, fsm.CloseDisconnect, relay.CauseDuplicate) {
			t.Error("a session that has ended is found")
		}
		for _, e := range c.ended {
			if e.key == "hand" && e.cause != relay.CauseDuplicate || !e.told {
				t.Errorf("%+v", e)
			}
		}
	})
}

func TestCloseAllAt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		for i := range 1000 {
			c.connect(fsm.DeviceKey(fmt.Sprint(i)), "w1")
		}
		c.started = time.Now()
		var late sync.WaitGroup
		late.Go(func() {
			time.Sleep(5 * time.Second)
			c.connect("late", "w1") // was being connected
		})
		if err := CloseAll(t.Context(), c.Sessions, 100, session.NewEnding(fsm.CloseDisconnect, relay.CauseDrained), nil); err != nil {
			t.Error(err)
		}
		late.Wait()
		if took := time.Since(c.started); took < 9900*time.Millisecond || took > 10200*time.Millisecond || len(c.ended) != 1001 {
			t.Errorf("%d closed in %s at 100 a second", len(c.ended), took)
		}
		for i, e := range c.ended {
			if want := time.Duration(i) * 10 * time.Millisecond; e.after < want-20*time.Millisecond || e.after > want+50*time.Millisecond {
				t.Fatalf("number %d closed after %s", i, e.after)
			}
		}
		if err := CloseAll(t.Context(), c.Sessions, 1, session.NewEnding(fsm.CloseDisconnect, relay.CauseDrained), nil); err != nil {
			t.Error(err)
		}
	})
}

func TestCloseAllAtEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		for range 100 {
			c.connect("dev", "w1")
		}
		c.Sessions.EndRelay = func(*session.Session, relay.Ending) {} // none of them comes to its end
		ctx, cancel := context.WithTimeout(t.Context(), 10100*time.Millisecond)
		defer cancel()
		if err := CloseAll(ctx, c.Sessions, 5, session.NewEnding(fsm.CloseDisconnect, relay.CauseDrained), nil); err == nil {
			t.Error("returned while sessions are left")
		}
		told := 0
		c.Sessions.EndRelay = func(*session.Session, relay.Ending) { told++ }
		now := time.Now()
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := CloseAll(ctx, c.Sessions, 0, session.NewEnding(fsm.CloseDisconnect, relay.CauseShutdown), nil); err == nil || time.Since(now) != time.Second {
			t.Error("did not wait for the sessions")
		}
		if told != 49 {
			t.Errorf("%d told at once, want the 49 that the first call did not reach", told)
		}
	})
}

// TestCloserConcurrently is for the race detector: orders, sessions, settings and closing by hand at once.
func TestCloserConcurrently(t *testing.T) {
	c := newClosings(t)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { c.Run(ctx) })
	c.closing(fsm.MaxRate, false)
	var work sync.WaitGroup
	for loop := range 3 {
		work.Go(func() {
			for i := range 300 {
				key := fsm.DeviceKey(fmt.Sprintf("dev-%d-%d", loop, i))
				c.Assign(key, "west")
				s := c.connect(key, "w1")
				c.move([]fsm.DeviceKey{key}, &fsm.CloseOrder{Mode: fsm.ClosePlain})
				if i%10 == 0 {
					c.Request(s.ID, fsm.ClosePlain, relay.CauseClosed)
				}
			}
		})
	}
	work.Go(func() {
		for i := range 50 {
			c.AddGateway(i % 3)
			c.Sessions.Counts()
		}
	})
	work.Wait()
	await.True(t, "all closed", func() bool { return c.Sessions.Len() == 0 })
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.ended) != 900 {
		t.Errorf("%d sessions told to end, some of them twice", len(c.ended))
	}
}

// restore replaces tables by a snapshot of others.
func restore(t *testing.T, to, from *fsm.Tables) {
	t.Helper()
	snap, err := from.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var s snapshotSink
	if err := snap.Persist(&s); err != nil {
		t.Fatal(err)
	}
	snap.Release()
	if err := to.Restore(io.NopCloser(&s.Buffer)); err != nil {
		t.Fatal(err)
	}
}

// snapshotSink is a snapshot in memory.
type snapshotSink struct{ bytes.Buffer }

func (*snapshotSink) ID() string    { return "memory" }
func (*snapshotSink) Close() error  { return nil }
func (*snapshotSink) Cancel() error { return nil }

// adopt adds a session without connections.
func (c *closings) adopt(info session.Info) *session.Session {
	s := c.Sessions.Adopt(info, relay.Pair{})
	c.Added(s)
	return s
}

// answeringNodes answer probes, and are never steady.
type answeringNodes struct{}

func (answeringNodes) Watch(map[fsm.NodeID]fsm.ClusterID) {}
func (answeringNodes) Answers(fsm.NodeID) bool            { return true }
func (answeringNodes) Steady(fsm.NodeID) bool             { return false }

// pass lets virtual time pass until all goroutines wait.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
