package directory

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

const offlineAfter = 2 * time.Second

// world is a fleet in memory, on a simulated clock, with a receiver that only applies events.
type world struct {
	*testing.T
	tables *tables.Tables
	hosts  []*host

	mu       sync.Mutex // guards what follows, and the hosts
	live     map[*session.Session]*host
	down     bool // the receiver takes nothing
	buffer   int
	events   []testEvent
	messages int // writes to streams, and calls
}

type testEvent struct {
	online bool
	Device
	gateway *GatewayEvent
}

// host is one gateway, with its Network and its Reporter.
type host struct {
	*world
	id      fsm.GatewayID
	dataDir string
	process      // that accepts devices
	away    bool // no process has the peer port
	cables  []*cable
	side    int       // of a partition
	changed time.Time // when side or dir did
	queue   []testEvent
	backlog Backlog
}

func runWorld(t *testing.T, gateways int, story func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour) // moments begin in 2020
		w := &world{T: t, tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse}), buffer: 1000}
		w.live = map[*session.Session]*host{}
		w.tables.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
		for i := range gateways {
			h := &host{world: w, id: fsm.GatewayID(fmt.Sprint("gw", i)), dataDir: t.TempDir()}
			w.tables.Write(&fsm.PutGateway{Gateway: fsm.Gateway{ID: h.id, Name: string(h.id), PeerAddress: "127.0.0.1:1"}})
			w.hosts = append(w.hosts, h)
		}
		for _, h := range w.hosts {
			h.start()
			defer h.crash()
		}
		w.pass(5 * time.Second)
		story(w)
	})
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// pass lets time go by, and delivers events.
func (w *world) pass(d time.Duration) {
	for ; d > 0; d -= time.Second {
		time.Sleep(min(d, time.Second))
		w.locked(func() {
			for _, h := range w.hosts {
				if !w.down && h.dir != nil {
					h.backlog.Done += uint64(len(h.queue))
					w.events, h.queue = append(w.events, h.queue...), nil
				}
			}
		})
	}
}

func (h *host) start() {
	if h.dir != nil {
		return
	}
	h.logStep("starts")
	p := h.newProcess()
	h.locked(func() { h.process, h.changed, h.backlog = p, time.Now(), Backlog{} })
	h.runProcess(&p)
	h.stopRun = p.stopRun
}

// process is what a host has twice during an upgrade.
type process struct {
	dir      *Directory // nil while it does not run
	sessions *session.Table
	transit  *transit.Transit
	stopRun  func()
}

func (h *host) newProcess() process {
	p := process{dir: New(), sessions: session.NewTable(func(*session.Session, relay.Stats, *session.Ending) {})}
	p.sessions.EndRelay = func(s *session.Session, _ relay.Ending) { h.end(s) }
	p.sessions.NoteAdopted = p.dir.NoteAdopted
	p.transit = &transit.Transit{Parts: []transit.Part{p.dir}, Logger: slog.New(slog.DiscardHandler)}
	p.transit.Announce = func(ctx context.Context, _ time.Duration) { h.renewLeases(ctx, p.transit) }
	return p
}

func (h *host) runProcess(p *process) {
	d := p.dir
	d.Open(Options{
		Self: h.id, Name: string(h.id), Tables: h.tables.Tables, Sessions: p.sessions, Network: port{h, d}, Takeover: true,
		Logger: slog.New(slog.DiscardHandler), Reporter: h, OfflineAfter: offlineAfter, DataDir: h.dataDir,
		Excuses: p.transit.Excuses,
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { d.Run(ctx) })
	running.Go(func() { p.transit.Follow(ctx) })
	p.stopRun = func() { cancel(); running.Wait() }
}

func (h *host) crash() {
	if h.dir != nil {
		h.logStep("crashes")
		h.stopRun()
		h.endSessions(func(_ *session.Session, at *host) bool { return at == h })
		h.locked(func() { h.dir, h.changed, h.queue = nil, time.Now(), nil })
	}
}

func (h *host) stop() {
	if h.dir != nil {
		h.endSessions(func(_ *session.Session, at *host) bool { return at == h })
		h.stopRun()
		h.logStep("stops")
		h.dir.Leave(context.Background())
		h.locked(func() { h.dir, h.changed = nil, time.Now() })
	}
}

func (h *host) moveToSide(side int) {
	if side != h.side {
		h.logStep("moves to side", side)
		h.locked(func() { h.side, h.changed = side, time.Now() })
	}
}

func (h *host) logStep(what ...any) { h.Log(time.Now().UnixMilli(), h.id, what) }

// connect begins a session. The broker node and the gateway each end their own older session of the device.
func (h *host) connect(key string, node fsm.NodeID) *session.Session {
	h.endSessions(func(s *session.Session, at *host) bool {
		return string(s.Key) == key && (s.Place.Node == node || at == h)
	})
	return h.adopt(session.Info{Key: fsm.DeviceKey(key), ClientID: key, Place: session.Place{Node: node}})
}

func (h *host) adopt(info session.Info) (s *session.Session) {
	time.Sleep(2 * time.Millisecond)
	info.Begun, info.Since = h.sessions.Clock.Next(), time.Now()
	h.locked(func() { s = h.sessions.Adopt(info, relay.Pair{}); h.live[s] = h })
	time.Sleep(2 * time.Millisecond)
	return s
}

func (h *host) connectMany(prefix string, n int) {
	for i := range n {
		h.connect(fmt.Sprint(prefix, i), 1)
	}
}

func (w *world) end(s *session.Session) {
	w.endSessions(func(other *session.Session, _ *host) bool { return other == s })
}

func (w *world) endSessions(selected func(*session.Session, *host) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for s, at := range w.live {
		if selected(s, at) {
			delete(w.live, s)
			s.SessionEnded(nil, relay.Stats{Cause: relay.CauseDeviceEnd})
		}
	}
}

// checkPicture waits for as long as promised, and compares the receiver's picture with the sessions.
func (w *world) checkPicture(applyResets bool) {
	w.Helper()
	w.pass(offlineAfter + 30*time.Second)
	w.mu.Lock()
	defer w.mu.Unlock()
	last := map[fsm.DeviceKey]testEvent{}
	for _, e := range w.events {
		if e.gateway == nil && e.At >= last[e.Key].At {
			last[e.Key] = e
		}
	}
	maps.DeleteFunc(last, func(_ fsm.DeviceKey, e testEvent) bool {
		return !e.online || applyResets && slices.ContainsFunc(w.listChanges(GatewayReset), func(g *GatewayEvent) bool {
			return g.ID == e.Gateway && e.At < g.Before.UnixMilli()
		})
	})
	for s, at := range w.live {
		if last[s.Key].Gateway != at.id {
			w.Errorf("%s has a session at %s; events: %v", s.Key, at.id, w.listEvents(s.Key))
		}
		delete(last, s.Key)
	}
	for key := range last {
		w.Errorf("%s is gone; events: %v", key, w.listEvents(key))
	}
}

func (w *world) listEvents(key fsm.DeviceKey) []testEvent {
	return slices.DeleteFunc(slices.Clone(w.events), func(e testEvent) bool { return e.Key != key })
}

func (w *world) listChanges(change GatewayChange) (list []*GatewayEvent) {
	for _, e := range w.events {
		if e.gateway != nil && e.gateway.Change == change {
			list = append(list, e.gateway)
		}
	}
	return list
}

func (w *world) listOffline() []testEvent {
	return slices.DeleteFunc(slices.Clone(w.events), func(e testEvent) bool { return e.online || e.gateway != nil })
}

func (h *host) ReportDevice(online bool, d *Device) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.queue = append(h.queue, testEvent{online: online, Device: *d}); len(h.queue) > h.buffer {
		oldest := slices.IndexFunc(h.queue, func(e testEvent) bool { return e.gateway == nil }) // as the webhook does
		h.queue = slices.Delete(h.queue, oldest, oldest+1)
		h.backlog.Done++
		h.backlog.Overflows++
	}
	return h.backlog.Done + uint64(len(h.queue))
}

func (h *host) ReportGateway(g GatewayEvent) {
	h.locked(func() { h.queue = append(h.queue, testEvent{gateway: &g}) })
}

func (h *host) Backlog() (b Backlog) {
	h.locked(func() {
		b = h.backlog
		b.Room, b.Failing, b.Last = h.buffer/2-len(h.queue), h.down, b.Done+uint64(len(h.queue))
	})
	return b
}

func (w *world) findHost(id fsm.GatewayID) *host {
	return w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.id == id })]
}

// Alive is late like gossip, and notices the gateways one after the other.
func (h *host) Alive(id fsm.GatewayID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	other := h.findHost(id)
	lag := time.Duration(4+2*slices.Index(h.hosts, other)) * time.Second
	return other.dir != nil && !other.away && other.side == h.side ||
		min(time.Since(other.changed), time.Since(h.changed)) < lag
}

// reach waits while a partition separates two gateways, as TCP does.
func (h *host) reach(ctx context.Context, other *host) (d *Directory, err error) {
	for joined := false; ; {
		h.locked(func() { d, joined = other.dir, other.side == h.side && !other.away; h.messages++ })
		switch {
		case joined && d == nil:
			return nil, errors.New("connection refused")
		case joined:
			return d, nil
		case !sleep.For(ctx, 300*time.Millisecond):
			return nil, ctx.Err()
		}
	}
}

func (h *host) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error) {
	d, err := h.reach(ctx, h.findHost(id))
	if err != nil {
		return nil, err
	}
	return d.Calls()[call](ctx, request)
}

// port is the Network of one process.
type port struct {
	*host
	of *Directory
}

func (p port) OpenStream(ctx context.Context, id fsm.GatewayID, _ string) (net.Conn, error) {
	h, other := p.host, p.findHost(id)
	d, err := h.reach(ctx, other)
	if err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.away || h.dir != p.of {
		return nil, errors.New("the peer is suspended")
	}
	near, far := net.Pipe()
	open, cancel := context.WithCancel(context.Background())
	go d.ServeStream(h.id, &cable{far, other, h, open, cancel})
	c := &cable{near, h, other, open, cancel}
	h.cables, other.cables = append(h.cables, c), append(other.cables, c)
	return c, nil
}

type cable struct {
	net.Conn
	from, to *host
	open     context.Context
	cancel   context.CancelFunc
}

func (c *cable) Write(b []byte) (int, error) {
	if _, err := c.from.reach(c.open, c.to); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func (c *cable) Close() error {
	c.cancel()
	return c.Conn.Close()
}
