package legacy

import (
	"context"
	"encoding/binary"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy"
)

// begunCall tells a gateway which sessions began on another one.
var begunCall = rpc.Method[begunMessage, begunMessage]{Name: "sessions-begun", Timeout: begunWait}

// Limits of what is on its way to one gateway.
const (
	begunBytes   = 29                     // of one session
	maxBegun     = 1000                   // sessions in one call
	maxWaiting   = 100_000                // sessions; more are dropped
	begunWait    = time.Second            // for one answer
	begunTries   = 3                      // for one call
	begunPause   = 200 * time.Millisecond // before the next try
	helloRefresh = time.Minute            // between two calls without sessions, which keep the clocks together
)

// Successions ends the older session of a device that connects again elsewhere. *proxy.Gateway does it for one gateway.
type Successions interface {
	// Begun returns batches of sessions that began on this gateway.
	Begun() <-chan []proxy.Begun
	// TakeOver ends the sessions here that are older than these of another gateway, and returns those that are newer.
	TakeOver(now proxy.Moment, begun []proxy.Begun) (newer []proxy.Begun)
	Now() proxy.Moment
	NoticesDropped(n int)
}

// Takeover tells the other gateways which sessions began here, and answers their notices.
type Takeover struct {
	gateways rpc.Gateways
	self     func() fsm.GatewayID
	sessions Successions

	running sync.WaitGroup // one for each gateway that is being told something
	mu      sync.Mutex     // guards what follows
	others  map[fsm.GatewayID]*outbox
}

// outbox holds the notices for one other gateway.
type outbox struct {
	waiting []proxy.Begun
	busy    bool      // a goroutine is sending
	told    time.Time // the last call
}

// begunMessage is a request with sessions that began, or the reply with the newer sessions of the same devices.
type begunMessage struct {
	Now      proxy.Moment `cbor:"1,keyasint"`
	Sessions []byte       `cbor:"2,keyasint,omitempty"` // of begunBytes each
	Tenants  []fsm.Tenant `cbor:"3,keyasint,omitempty"`
}

// NewTakeover returns a Takeover that works once [Takeover.Connect] was called.
func NewTakeover(tables *fsm.Tables) *Takeover {
	return &Takeover{gateways: rpc.Gateways{Tables: tables}, others: map[fsm.GatewayID]*outbox{}}
}

// Connect sets how other gateways are reached, which gateway this is, and where its sessions are.
func (t *Takeover) Connect(asker rpc.Asker, self func() fsm.GatewayID, sessions Successions) {
	t.gateways.Asker, t.self, t.sessions = asker, self, sessions
}

// Calls returns what other gateways may ask this one.
func (t *Takeover) Calls() rpc.Mux {
	mux := rpc.Mux{}
	begunCall.Serve(mux, t.answerBegun)
	return mux
}

func (t *Takeover) answerBegun(_ context.Context, m begunMessage) (begunMessage, error) {
	return t.encodeSessions(t.sessions.TakeOver(m.Now, m.decodeSessions())), nil
}

// Run tells the other gateways until ctx ends.
func (t *Takeover) Run(ctx context.Context) {
	defer t.running.Wait()
	for hello := time.Tick(begunWait); ; {
		select {
		case <-ctx.Done():
			return
		case batch := <-t.sessions.Begun():
			t.queueNotices(ctx, batch)
		case <-hello:
			t.queueNotices(ctx, nil)
		}
	}
}

// Repeat tells the other gateways of sessions again, and takes in the newer ones that they have. It returns when each
// has answered or failed.
func (t *Takeover) Repeat(ctx context.Context, sessions iter.Seq[proxy.Begun]) {
	list := slices.Collect(sessions)
	rpc.Each(ctx, removeSelf(t.gateways.Known(), t.self()), func(ctx context.Context, id fsm.GatewayID) error {
		for batch := range slices.Chunk(list, maxBegun) {
			if !t.sendBatch(ctx, id, batch) {
				break
			}
		}
		return nil
	})
}

// queueNotices queues a batch for every other gateway. An empty one only goes to those that were not called for a while.
func (t *Takeover) queueNotices(ctx context.Context, batch []proxy.Begun) {
	if t.gateways.Tables.Topology().Features < fsm.FeaturesSecond {
		return // older releases do not know the call
	}
	ids := removeSelf(t.gateways.Known(), t.self())
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.others, func(id fsm.GatewayID, _ *outbox) bool { return !slices.Contains(ids, id) })
	for _, id := range ids {
		other := t.others[id]
		if other == nil {
			other = &outbox{}
			t.others[id] = other
		}
		if len(other.waiting)+len(batch) > maxWaiting {
			t.sessions.NoticesDropped(len(batch))
			continue
		}
		other.waiting = append(other.waiting, batch...)
		if !other.busy && (len(batch) > 0 || time.Since(other.told) > helloRefresh) {
			other.busy = true
			t.running.Go(func() { t.sendWaiting(ctx, id, other) })
		}
	}
}

// sendWaiting empties the outbox of one gateway. It drops a batch after begunTries failed calls.
func (t *Takeover) sendWaiting(ctx context.Context, id fsm.GatewayID, other *outbox) {
	for {
		t.mu.Lock()
		n := min(len(other.waiting), maxBegun)
		if n == 0 && !other.told.IsZero() && time.Since(other.told) < helloRefresh || ctx.Err() != nil {
			other.busy = false
			t.mu.Unlock()
			return
		}
		batch := other.waiting[:n:n]
		if other.waiting = other.waiting[n:]; len(other.waiting) == 0 {
			other.waiting = nil
		}
		other.told = time.Now()
		t.mu.Unlock()
		if !t.sendBatch(ctx, id, batch) {
			t.sessions.NoticesDropped(len(batch))
		}
	}
}

func (t *Takeover) sendBatch(ctx context.Context, id fsm.GatewayID, batch []proxy.Begun) bool {
	for range begunTries {
		if m, err := begunCall.Ask(ctx, &t.gateways, id, t.encodeSessions(batch)); err == nil {
			t.sessions.TakeOver(m.Now, m.decodeSessions())
			return true
		}
		if !sleep.For(ctx, begunPause) {
			break
		}
	}
	return false
}

func (t *Takeover) encodeSessions(list []proxy.Begun) begunMessage {
	b := make([]byte, 0, begunBytes*len(list))
	var tenants []fsm.Tenant
	hasRules := len(t.gateways.Tables.Topology().Rules.List()) > 0 // without rules, tenants tell nothing apart
	for _, s := range list {
		if hasRules {
			tenants = append(tenants, s.Tenant)
		}
		b = binary.BigEndian.AppendUint64(b, s.Device.Key)
		b = binary.BigEndian.AppendUint64(b, s.Device.Client)
		b = binary.BigEndian.AppendUint64(b, uint64(s.At))
		b = binary.BigEndian.AppendUint32(b, uint32(s.Node))
		clean := byte(0)
		if s.Clean {
			clean = 1
		}
		b = append(b, clean)
	}
	return begunMessage{Now: t.sessions.Now(), Sessions: b, Tenants: tenants}
}

func (m *begunMessage) decodeSessions() []proxy.Begun {
	list := make([]proxy.Begun, 0, len(m.Sessions)/begunBytes)
	for b := m.Sessions; len(b) >= begunBytes; b = b[begunBytes:] {
		list = append(list, proxy.Begun{
			Device: proxy.DeviceHash{Key: binary.BigEndian.Uint64(b), Client: binary.BigEndian.Uint64(b[8:])},
			At:     proxy.Moment(binary.BigEndian.Uint64(b[16:])), Node: fsm.NodeID(binary.BigEndian.Uint32(b[24:])), Clean: b[28] != 0,
		})
	}
	for i := range min(len(list), len(m.Tenants)) {
		list[i].Tenant = m.Tenants[i]
	}
	return list
}
