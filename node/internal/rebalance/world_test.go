package rebalance

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// world has gateways with real session tables, and plays their devices and load balancer in simulated time.
type world struct {
	*tables.Tables
	t     *testing.T
	hosts []*host

	mu      sync.Mutex
	choose  func(from *host) *host // the load balancer; nil for a device that stays away
	newKeys bool                   // devices take a new client ID for each connection
	closed  map[fsm.DeviceKey]int
	silent  *host
	alarm   string
}

type host struct {
	*Balancer
	w        *world
	id       fsm.GatewayID
	sessions *session.Table
}

// play runs a test with one gateway for each count of sessions. They have just started.
func play(t *testing.T, counts []int, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted}), t: t, closed: map[fsm.DeviceKey]int{}}
		w.choose = w.chooseEmptiest
		for i, n := range counts {
			h := &host{w: w, id: fsm.GatewayID(fmt.Sprint("gw-", i+1))}
			h.sessions = session.NewTable(func(*session.Session, relay.Stats, *session.Ending) {})
			h.Balancer = New(Options{
				Tables: w.Tables.Tables, Asker: w, Mux: rpc.Mux{}, Propose: w.Propose, Devices: h, MaxSessions: 2_000_000,
				Ready: func() bool { return true }, Upgrading: func() bool { return false }, Logger: slog.New(slog.DiscardHandler),
				SetAlarm: func(text string) { w.lockFor(func() { w.alarm = text }) },
			})
			w.hosts = append(w.hosts, h)
			h.enterZone("")
			h.addDevices("dev", n, session.Info{KeepAlive: 60})
		}
		test(w)
	})
}

func (w *world) lockFor(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) chooseEmptiest(*host) *host {
	return slices.MinFunc(w.hosts, func(x, y *host) int { return cmp.Compare(x.sessions.Len(), y.sessions.Len()) })
}

func (w *world) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) (_ []byte, err error) {
	h := w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.id == id })]
	var silent bool
	if w.lockFor(func() { silent = w.silent == h }); silent {
		return nil, rpc.ErrUnreachable
	}
	return h.Mux[call](ctx, request)
}

func (h *host) enterZone(zone string) {
	h.w.Write(&fsm.PutGateway{Gateway: fsm.Gateway{ID: h.id, Name: string(h.id), Zone: zone, PeerAddress: "h:1"}})
}

func (h *host) addDevices(kind string, n int, like session.Info) {
	for i := range n {
		h.connect(fmt.Sprint(kind, "-", h.id, "-", i), like)
	}
}

func (h *host) connect(key string, info session.Info) {
	info.Key, info.ClientID, info.Index = fsm.DeviceKey(key), key, h.w.Index()
	h.sessions.Adopt(info, relay.Pair{})
}

func (h *host) SessionTable() *session.Table { return h.sessions }

func (*host) ForecastReturns() func(*session.Session) bool {
	return func(s *session.Session) bool { return !strings.HasPrefix(string(s.Key), "reassigned") }
}

func (h *host) ShedSessions(_ context.Context, list []*session.Session) []*session.Session {
	w := h.w
	for _, s := range list {
		s.SessionEnded(nil, relay.Stats{})
		w.lockFor(func() { w.closed[s.Key]++ })
	}
	time.AfterFunc(3100*time.Millisecond, func() { // never at the instant of a survey, whose order would be random
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, s := range list {
			key := string(s.Key)
			if w.newKeys {
				key += "+"
			}
			if to := w.choose(h); to != nil {
				to.connect(key, session.Info{KeepAlive: s.KeepAlive()})
			}
		}
	})
	return list
}

// leadFor lets a gateway lead for some time.
func (w *world) leadFor(leader int, d time.Duration) {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()
	w.hosts[leader].Lead(ctx)
}

func (w *world) start()                    { w.Write(&fsm.ChangeRebalance{State: fsm.RebalanceRunning}) }
func (w *world) set(c fsm.RebalanceChange) { w.Write(&fsm.PutSettings{Rebalance: &c}) }

func (w *world) rebalance() {
	w.start()
	w.leadFor(0, time.Hour)
}

// want checks the state of the rebalance, and that it closed least to most devices, each of them once.
func (w *world) want(state fsm.RebalanceState, reason string, least, most int) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	r, n := w.Topology().Rebalance, len(w.closed)
	if r.State != state || !strings.Contains(r.Reason, reason) || n < least || n > most {
		w.t.Fatalf("%d devices were closed by %+v; want %s (%s) after %d to %d", n, r, state, reason, least, most)
	}
	for key, times := range w.closed {
		if times > 1 {
			w.t.Fatalf("%s was closed %d times", key, times)
		}
	}
}

func (w *world) wantNear(counts ...int) {
	w.t.Helper()
	for i, want := range counts {
		if got := w.hosts[i].sessions.Len(); max(got-want, want-got) > want/20 {
			w.t.Errorf("gateway %d has %d sessions, want about %d", i+1, got, want)
		}
	}
}
