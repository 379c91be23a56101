package moves

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// world has the clusters west and east, and plays gateways, brokers and devices: sessions are closed as the records order, and a device connects again
// half a second later, to where its record sends it.
type world struct {
	*tables.Tables
	t     *testing.T
	moves *Moves
	late  func() // what another gateway has acknowledged, and these tables do not have yet; nil: nothing

	mu      sync.Mutex // guards everything below
	at      map[fsm.DeviceKey]proxy.Place
	offline map[fsm.DeviceKey]time.Time // since when; they connect again
	closed  map[fsm.DeviceKey]int
	refused map[fsm.DeviceKey]string
	refuse  func(fsm.DeviceKey) (reason, cause string)
	alarm   string
	away    time.Duration // how long a device takes to connect again
	guests  fsm.ClusterID // a standby whose guests stay there, as with --return-home=false
	silent  bool          // the gateway "gw-b" has all devices and does not answer
	alive   bool          // gossip shows it as running
}

const reconnectTime = 500 * time.Millisecond

func key(i int) fsm.DeviceKey { return fsm.DeviceKey(fmt.Sprintf("dev-%d", i)) }

// newWorld has n devices in west, bound to w1, of which every tenth is connected.
func newWorld(t *testing.T, n int) *world {
	w := &world{
		Tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted}), t: t, at: map[fsm.DeviceKey]proxy.Place{}, offline: map[fsm.DeviceKey]time.Time{},
		closed: map[fsm.DeviceKey]int{}, refused: map[fsm.DeviceKey]string{}, refuse: func(fsm.DeviceKey) (string, string) { return "", "" }, away: reconnectTime,
	}
	w.AddCluster("west", 1, tables.Up("w1", "h:1"), tables.Up("w2", "h:2"))
	w.AddCluster("east", 1, tables.Up("e1", "h:3"), tables.Up("e2", "h:4"))
	w.AddGateway(1)
	c, node := w.Topology().Cluster("west"), w.FindNode("west", "w1")
	var all []fsm.Binding
	for i := range n {
		all = append(all, fsm.Binding{Key: key(i), Cluster: c.ID, Node: node.ID})
		if i%10 == 0 {
			w.at[key(i)] = proxy.Place{Cluster: c.ID, Node: node.ID}
		}
	}
	for part := range slices.Chunk(all, fsm.MaxBatch) {
		w.Write(&fsm.Bind{Bindings: part})
	}
	w.moves = w.newMoves()
	return w
}

func (w *world) newMoves() *Moves {
	return New(Options{Tables: w.Tables.Tables, Proposer: w, Fleet: w, Barrier: w.barrier, Alarm: func(text string) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.alarm = text
	}})
}

// barrier brings what the tables were behind with.
func (w *world) barrier(context.Context) (uint64, error) {
	if late := w.late; late != nil {
		w.late = nil
		late()
	}
	return w.Index(), nil
}

// FindDevices implements Fleet.
func (w *world) FindDevices(_ context.Context, keys []fsm.DeviceKey, since time.Duration) ([]fleet.DeviceState, []fsm.GatewayID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := make([]fleet.DeviceState, len(keys))
	if w.silent {
		for i := range out {
			out[i].Unsure = w.alive
		}
		return out, []fsm.GatewayID{"gw-b"}
	}
	for i, k := range keys {
		if p, ok := w.at[k]; ok {
			out[i].Places = []proxy.Place{p}
		} else if since > 0 && w.refused[k] != "" {
			out[i].Refused, out[i].Cause = w.refuse(k)
		}
	}
	return out, nil
}

// run plays until ctx ends.
func (w *world) run(ctx context.Context) {
	for tick := time.NewTicker(100 * time.Millisecond); ; {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			w.tick(now)
		}
	}
}

func (w *world) tick(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for k, p := range w.at {
		d, _ := w.Device(k)
		leaves := d.Cluster != p.Cluster || d.Binding == 0 && d.Moved.Cluster == d.Cluster && d.Moved.Node == p.Node
		leaves = leaves || d.Moved.Stage.Returning() && d.Binding != p.Node
		leaves = leaves && !w.Topology().ClusterByID(d.Cluster).OnStandby && p.Cluster != w.guests
		if d.Enforce != fsm.CloseNextConnect && leaves {
			delete(w.at, k)
			w.closed[k]++
			w.offline[k] = now
		}
	}
	var binds []fsm.Binding
	for k, since := range w.offline {
		if now.Sub(since) < w.away {
			continue
		}
		if reason, _ := w.refuse(k); reason != "" {
			w.refused[k] = reason
			continue
		}
		d, _ := w.Device(k)
		home := d.Binding
		if home == 0 {
			owner, err := route.Owners(w.Topology().ClusterByID(d.Cluster))
			if err != nil {
				w.t.Error(err)
			}
			home = owner(k).ID
		}
		delete(w.offline, k)
		w.at[k] = proxy.Place{Cluster: d.Cluster, Node: home}
		binds = append(binds, fsm.Binding{Key: k, Cluster: d.Cluster, Node: home})
	}
	if len(binds) > 0 {
		w.Write(&fsm.Bind{Bindings: binds})
	}
}

// play runs a test in a bubble, with the world going on and a leader.
func play(t *testing.T, n int, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, n)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { w.run(ctx) })
		end := w.lead(w.moves)
		test(w)
		end()
		cancel()
		running.Wait()
	})
}

// lead has moves carried out until the returned function is called.
func (w *world) lead(m *Moves) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { m.Lead(ctx) })
	return func() { cancel(); running.Wait() }
}

func (w *world) start(spec client.MoveSpec) fsm.MoveID {
	w.t.Helper()
	m, _, err := w.moves.StartMove(w.t.Context(), spec, nil)
	if err != nil {
		w.t.Fatal(err)
	}
	return fsm.MoveID(m.ID)
}

// until lets time pass until the move is in a state, for an hour at most, and returns it.
func (w *world) until(id fsm.MoveID, is func(*fsm.Move) bool) *fsm.Move {
	w.t.Helper()
	for range 36_000 {
		time.Sleep(100 * time.Millisecond)
		if m := w.Move(id); is(m) {
			return m
		}
	}
	w.t.Fatalf("it stays %+v", w.Move(id))
	return nil
}

func in(s fsm.MoveState) func(*fsm.Move) bool { return func(m *fsm.Move) bool { return m.State == s } }

func westToEast(rate uint32) client.MoveSpec {
	return client.MoveSpec{From: "west", To: "east", Rate: rate}
}

// count returns how many devices are in each cluster, and checks that all that were connected are connected there.
func (w *world) count() (west, east int) {
	w.t.Helper()
	topo := w.Topology()
	w.mu.Lock()
	defer w.mu.Unlock()
	for k, p := range w.at {
		if d, _ := w.Device(k); d.Cluster != p.Cluster {
			w.t.Errorf("%s is connected to cluster %d and belongs to %d", k, p.Cluster, d.Cluster)
		}
	}
	return w.DevicesIn(topo.Cluster("west").ID), w.DevicesIn(topo.Cluster("east").ID)
}

// closedOnce checks that no device was disconnected more than n times.
func (w *world) closedAtMost(n int) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for k, times := range w.closed {
		if times > n {
			w.t.Errorf("%s was disconnected %d times", k, times)
		}
	}
}
