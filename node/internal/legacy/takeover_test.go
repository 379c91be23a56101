package legacy

import (
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// heir stands for the sessions of one gateway. It keeps what it hears of others.
type heir struct {
	begun chan []proxy.Begun

	mu      sync.Mutex
	heard   []proxy.Begun
	newer   []proxy.Begun // its answer to anything
	dropped int
}

func (h *heir) Begun() <-chan []proxy.Begun { return h.begun }
func (h *heir) Now() proxy.Moment           { return 5 }

func (h *heir) TakeOver(_ proxy.Moment, begun []proxy.Begun) []proxy.Begun {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.heard = append(h.heard, begun...)
	if len(begun) == 0 {
		return nil
	}
	return h.newer
}

func (h *heir) NoticesDropped(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropped += n
}

func (h *heir) state() (heard []proxy.Begun, dropped int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.heard), h.dropped
}

// town is a fleet in memory. A dead gateway never answers.
type town struct {
	*tables.Tables
	calls map[fsm.GatewayID]rpc.Mux
	dead  fsm.GatewayID
	asked atomic.Int64
}

func newTown(t *testing.T, ids ...fsm.GatewayID) *town {
	w := &town{Tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse}), calls: map[fsm.GatewayID]rpc.Mux{}}
	for _, id := range ids {
		w.Write(&fsm.PutGateway{Gateway: fsm.Gateway{ID: id, Name: string(id), PeerAddress: "127.0.0.1:7400"}})
		w.calls[id] = rpc.Mux{}
	}
	return w
}

func (w *town) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error) {
	if w.asked.Add(1); id == w.dead {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if len(request) > peer.MaxCallRequest {
		return nil, errors.New("too large")
	}
	reply, err := w.calls[id][call](ctx, request)
	if len(reply) > peer.MaxCallReply {
		return nil, errors.New("too large")
	}
	return reply, err
}

// takeovers runs a Takeover on each gateway of a town until the test ends.
func takeovers(t *testing.T, w *town, level fsm.Features) map[fsm.GatewayID]*heir {
	if level > w.Topology().Features {
		w.Write(&fsm.RaiseFeatures{Level: level})
	}
	heirs := map[fsm.GatewayID]*heir{}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for id := range w.calls {
		h := &heir{begun: make(chan []proxy.Begun, 8)}
		heirs[id] = h
		x := NewTakeover(w.Tables.Tables)
		x.Connect(w, func() fsm.GatewayID { return id }, h)
		maps.Copy(w.calls[id], x.Calls())
		defer running.Go(func() { x.Run(ctx) }) // when all can be asked
	}
	t.Cleanup(func() { cancel(); running.Wait() })
	return heirs
}

func begun(n int) (list []proxy.Begun) {
	for i := range n {
		list = append(list, proxy.Begun{Device: proxy.DeviceHash{Key: uint64(i), Client: 1 << 63}, At: proxy.Moment(1)<<62 + 7, Node: 1<<32 - 1, Clean: i%2 == 0})
	}
	return list
}

// TestBegunReachesAll tells all other gateways of new sessions, in more than one call, and takes in what they know to be newer.
func TestBegunReachesAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c")
		heirs := takeovers(t, w, fsm.FeaturesSecond)
		heirs["b"].newer = begun(1)
		list := begun(maxBegun + 500)
		heirs["a"].begun <- list
		time.Sleep(time.Second)
		for _, id := range []fsm.GatewayID{"b", "c"} {
			if heard, dropped := heirs[id].state(); !slices.Equal(heard, list) || dropped > 0 {
				t.Errorf("%s heard of %d sessions", id, len(heard))
			}
		}
		if heard, dropped := heirs["a"].state(); !slices.Equal(heard, append(begun(1), begun(1)...)) || dropped > 0 {
			t.Errorf("a heard of %+v, and dropped %d", heard, dropped)
		}
	})
}

// TestBegunIsBounded has one gateway that never answers. The others hear of everything at once, and what it misses is counted.
func TestBegunIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c")
		w.dead = "c"
		heirs := takeovers(t, w, fsm.FeaturesSecond)
		const batches = 2 * maxWaiting / maxBegun
		for range batches {
			heirs["a"].begun <- begun(maxBegun)
			synctest.Wait()
		}
		heard, _ := heirs["b"].state()
		if _, dropped := heirs["a"].state(); len(heard) != batches*maxBegun || dropped < maxWaiting-2*maxBegun || dropped > maxWaiting {
			t.Errorf("b heard of %d sessions, %d were dropped", len(heard), dropped)
		}
	})
}

// TestOlderReleasesAreNotAsked keeps quiet until every gateway knows the call.
func TestOlderReleasesAreNotAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b")
		heirs := takeovers(t, w, fsm.FeaturesFirst)
		heirs["a"].begun <- begun(1)
		time.Sleep(3 * time.Second)
		if n := w.asked.Load(); n > 0 {
			t.Errorf("%d calls", n)
		}
	})
}

// TestDeparturesGoToTheFirstTaker skips this gateway, a silent one, one without a webhook and one that stops too.
func TestDeparturesGoToTheFirstTaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c", "d", "e", "f")
		w.dead = "b"
		var takers []fsm.GatewayID
		handlers := map[fsm.GatewayID]*StopHandlers{}
		for id, mux := range w.calls {
			handlers[id] = &StopHandlers{Departures: func([]byte) error { takers = append(takers, id); return nil }}
			handlers[id].Serve(mux)
		}
		handlers["c"].Departures, handlers["d"].Departures = nil, func([]byte) error { return errors.New("stopping") }
		g := &rpc.Gateways{Tables: w.Tables.Tables, Asker: w}
		if err := PassDepartures(t.Context(), g, "a", []byte("[]")); err != nil || !slices.Equal(takers, []fsm.GatewayID{"e"}) {
			t.Errorf("taken by %v: %v", takers, err)
		}
		g.Tables = newTown(t, "a").Tables.Tables
		if err := PassDepartures(t.Context(), g, "a", []byte("[]")); !errors.Is(err, rpc.ErrUnreachable) {
			t.Errorf("alone: %v", err)
		}
	})
}

// TestBytesOfNotices compares a request with what release 71954ad sends, without routing rules and with one.
func TestBytesOfNotices(t *testing.T) {
	w := newTown(t, "a", "b")
	var got []string
	w.calls["b"][begunCall.Name] = func(_ context.Context, request []byte) ([]byte, error) {
		got = append(got, hex.EncodeToString(request))
		return request, nil
	}
	h, list := &heir{}, begun(1)
	list[0].Tenant = fsm.Tenant{1}
	x := NewTakeover(w.Tables.Tables)
	x.Connect(w, func() fsm.GatewayID { return "a" }, h)
	x.Repeat(t.Context(), slices.Values(list))
	w.AddCluster("west", 1)
	w.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "all", Match: fsm.RuleMatch{Listener: "tls"}, Action: fsm.RuleCluster, Cluster: "west"}})
	x.Repeat(t.Context(), slices.Values(list))
	want := []string{
		"a2010502581d000000000000000080000000000000004000000000000007ffffffff01",
		"a3010502581d000000000000000080000000000000004000000000000007ffffffff0103814e0100000000000000000000000000",
	}
	if heard, _ := h.state(); !slices.Equal(got, want) || !slices.Equal(heard, append(begun(1), list...)) {
		t.Errorf("sent %q, heard %v", got, heard)
	}
}
