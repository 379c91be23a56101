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
	"github.com/turnout-mqtt/turnout/proxy"
)

// begunCall tells a gateway which sessions began on another one.
var begunCall = rpc.Method[begunRequest, begunReply]{Name: "sessions-begun", Timeout: begunWait}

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

// begunRequest and begunReply hold sessions of begunBytes each.
type begunRequest struct {
	Now     proxy.Moment `cbor:"1,keyasint"`
	Begun   []byte       `cbor:"2,keyasint,omitempty"`
	Tenants []fsm.Tenant `cbor:"3,keyasint,omitempty"`
}

type begunReply struct {
	Now     proxy.Moment `cbor:"1,keyasint"`
	Newer   []byte       `cbor:"2,keyasint,omitempty"`
	Tenants []fsm.Tenant `cbor:"3,keyasint,omitempty"`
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

func (t *Takeover) answerBegun(_ context.Context, r begunRequest) (begunReply, error) {
	newer := t.sessions.TakeOver(r.Now, decodeBegun(r.Begun, r.Tenants))
	return begunReply{Now: t.sessions.Now(), Newer: encodeBegun(newer), Tenants: t.listTenants(newer)}, nil
}

// Run tells the other gateways until ctx ends.
func (t *Takeover) Run(ctx context.Context) {
	defer t.running.Wait()
	hello := time.NewTicker(begunWait)
	defer hello.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case batch := <-t.sessions.Begun():
			t.queueNotices(ctx, batch)
		case <-hello.C:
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
	sessions, tenants := encodeBegun(batch), t.listTenants(batch)
	for range begunTries {
		r, err := begunCall.Ask(ctx, &t.gateways, id, begunRequest{Now: t.sessions.Now(), Begun: sessions, Tenants: tenants})
		if err == nil {
			t.sessions.TakeOver(r.Now, decodeBegun(r.Newer, r.Tenants))
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(begunPause):
		}
	}
	return false
}

// listTenants returns the tenants of sessions. Without routing rules they tell nothing apart, so they are not sent.
func (t *Takeover) listTenants(list []proxy.Begun) []fsm.Tenant {
	if len(t.gateways.Tables.Topology().Rules.List()) == 0 {
		return nil
	}
	tenants := make([]fsm.Tenant, len(list))
	for i := range list {
		tenants[i] = list[i].Tenant
	}
	return tenants
}

func encodeBegun(list []proxy.Begun) []byte {
	b := make([]byte, 0, begunBytes*len(list))
	for i := range list {
		s := &list[i]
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
	return b
}

func decodeBegun(b []byte, tenants []fsm.Tenant) []proxy.Begun {
	list := make([]proxy.Begun, 0, len(b)/begunBytes)
	for ; len(b) >= begunBytes; b = b[begunBytes:] {
		list = append(list, proxy.Begun{
			Device: proxy.DeviceHash{Key: binary.BigEndian.Uint64(b), Client: binary.BigEndian.Uint64(b[8:])},
			At:     proxy.Moment(binary.BigEndian.Uint64(b[16:])), Node: fsm.NodeID(binary.BigEndian.Uint32(b[24:])), Clean: b[28] != 0,
		})
	}
	for i := range min(len(list), len(tenants)) {
		list[i].Tenant = tenants[i]
	}
	return list
}
