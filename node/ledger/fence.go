package ledger

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/transit"
)

// CallName is the name of [Fence.Answer] among the calls between gateways.
const CallName = "sessions-fence"

const (
	holdLease   = 5 * time.Second // ends a hold whose gateway has died
	publishWait = time.Second     // for publishes in flight, before the answer calls their devices busy
)

// order asks a gateway to finish its publishes for a device.
type order struct {
	Key fsm.DeviceKey `cbor:"1,keyasint"`
	// Hold is the id of a copy. Retained publishes for the device wait from now on, until an order with Release.
	Hold    uint64 `cbor:"2,keyasint,omitempty"`
	Release bool   `cbor:"3,keyasint,omitempty"`
}

type fenceRequest struct {
	Index  uint64  `cbor:"1,keyasint"` // to be applied first
	Orders []order `cbor:"2,keyasint"`
}

type fenceReply struct {
	Busy []int `cbor:"1,keyasint,omitempty"` // positions of the orders that still have publishes in flight
	// Keeping has those for whose former places the gateway keeps a message to a group.
	Keeping []int `cbor:"2,keyasint,omitempty"`
	// Flushed has the IDs of the shared topics that the gateway carries, and whose messages have crossed.
	Flushed []uint64 `cbor:"3,keyasint,omitempty"`
}

// flushFunc waits for the messages of shared topics that brokers have accepted so far. It returns the IDs of the topics
// that this gateway carries, and whether their messages have crossed.
type flushFunc = func(_ context.Context, switched []fsm.DeviceKey) (topics []uint64, crossed bool)

// Fence tracks the publishes of one gateway for devices whose sessions are carried. A nil Fence tracks nothing.
type Fence struct {
	tables   *fsm.Tables
	handOver atomic.Pointer[transit.Link] // nil unless an upgrade runs
	keeps    atomic.Pointer[func(fsm.Place) bool]
	flush    atomic.Pointer[flushFunc]
	stalls   stallGuard

	mu       sync.Mutex // guards the rest
	inFlight map[fsm.DeviceKey][]*flight
	holds    map[fsm.DeviceKey]*hold
	needed   map[fsm.DeviceKey]uint64 // Raft indexes, see lacksSwitch
}

type flight struct {
	retain bool
	done   chan struct{}
}

type hold struct {
	id       uint64
	released chan struct{}
	lease    *time.Timer
}

// NewFence returns a Fence.
func NewFence(tables *fsm.Tables) *Fence {
	return &Fence{
		tables: tables, inFlight: map[fsm.DeviceKey][]*flight{}, holds: map[fsm.DeviceKey]*hold{},
		needed: map[fsm.DeviceKey]uint64{},
	}
}

// WatchGroups gives the fence a function that reports whether a message to a group still waits for a broker, although
// others have taken it. A device that has left that broker may have subscribed too late at its new one.
func (f *Fence) WatchGroups(keeps func(fsm.Place) bool) { f.keeps.Store(&keeps) }

// WatchShares makes switches wait for shared topics. A message that has not crossed may have missed the device's
// subscription at its new broker.
func (f *Fence) WatchShares(flush flushFunc) { f.flush.Store(&flush) }

// listKeeping returns the positions of the orders whose devices have a session that waits for such messages.
func (f *Fence) listKeeping(ctx context.Context, orders []order) (positions []int, flushed []uint64) {
	hasCrossed := sync.OnceValue(func() (crossed bool) {
		var switched []fsm.DeviceKey
		for _, o := range orders {
			if o.Hold == 0 {
				switched = append(switched, o.Key)
			}
		}
		flush := f.flush.Load()
		if flush == nil {
			return true
		}
		flushed, crossed = (*flush)(ctx, switched)
		return crossed
	})
	keeps, answers := f.keeps.Load(), map[fsm.Place]bool{}
	isOwed := func(l fsm.LeftPlace) bool {
		if _, asked := answers[l.Place]; !asked && l.Outcome.Waiting() {
			answers[l.Place] = (*keeps)(l.Place) || !hasCrossed()
		}
		return l.Outcome.Waiting() && answers[l.Place]
	}
	for i, o := range orders {
		if keeps != nil && o.Hold == 0 && slices.ContainsFunc(f.tables.StoredSession(o.Key, fsm.Tenant{}).Left, isOwed) {
			positions = append(positions, i)
		}
	}
	return positions, flushed
}

// BeginPublish returns where a message for a device must be published. The place is zero if nothing would carry the
// message, so that the device's connection or home decides. Unless there is an error, the caller must call done when
// the broker has answered. A retained message waits while the device's retained messages are being copied.
func (f *Fence) BeginPublish(ctx context.Context, key fsm.DeviceKey, retain bool) (_ fsm.Place, done func(), _ error) {
	if f == nil || !f.tables.Topology().CarriesSessions() {
		return fsm.Place{}, func() {}, nil
	}
	if !f.stalls.await(ctx) {
		return fsm.Place{}, nil, fsm.ErrPlaceUncertain
	}
	p := &flight{retain, make(chan struct{})}
	for held := f.admit(key, p); held != nil; held = f.admit(key, p) {
		select {
		case <-held.released:
		case <-ctx.Done():
			return fsm.Place{}, nil, fsm.ErrPlaceUncertain
		}
	}
	if f.lacksSwitch(key) {
		f.endPublish(key, p)
		return fsm.Place{}, nil, fsm.ErrPlaceUncertain
	}
	at, carried := f.tables.SessionPlace(key, retain)
	if !carried {
		at = fsm.Place{}
	}
	return at, func() { f.endPublish(key, p) }, nil
}

// admit counts a publish, or returns the hold that it must wait for.
func (f *Fence) admit(key fsm.DeviceKey, p *flight) *hold {
	f.mu.Lock()
	defer f.mu.Unlock()
	if h := f.holds[key]; h != nil && p.retain {
		return h
	}
	f.inFlight[key] = append(f.inFlight[key], p)
	return nil
}

func (f *Fence) endPublish(key fsm.DeviceKey, p *flight) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := slices.Index(f.inFlight[key], p); i >= 0 {
		close(p.done)
		if f.inFlight[key] = slices.Delete(f.inFlight[key], i, i+1); len(f.inFlight[key]) == 0 {
			delete(f.inFlight, key)
		}
	}
}

// Answer carries out the orders of a gateway. It is a peer.Call.
func (f *Fence) Answer(ctx context.Context, body []byte) ([]byte, error) {
	return fenceCall.Handle(ctx, body, func(ctx context.Context, r fenceRequest) (fenceReply, error) {
		if len(r.Orders) > maxOrders {
			return fenceReply{}, fsm.NewError(fsm.CodeInvalid, "", "the request has too many orders")
		}
		return f.answerForBoth(ctx, r)
	})
}

func (f *Fence) applyOrders(ctx context.Context, orders []order) (reply fenceReply) {
	awaited := make([][]*flight, len(orders))
	for i, o := range orders {
		awaited[i] = f.applyOrder(o)
	}
	ctx, cancel := context.WithTimeout(ctx, publishWait)
	defer cancel()
	for i, flights := range awaited {
		if slices.ContainsFunc(flights, func(p *flight) bool { return !awaitClosed(ctx, p.done) }) {
			reply.Busy = append(reply.Busy, i)
		}
	}
	reply.Keeping, reply.Flushed = f.listKeeping(ctx, orders)
	return reply
}

// applyOrder returns the publishes that the answer waits for.
func (f *Fence) applyOrder(o order) (awaited []*flight) {
	f.mu.Lock()
	defer f.mu.Unlock()
	begins := o.Hold != 0 && !o.Release
	if h := f.holds[o.Key]; h != nil && (begins || h.id == o.Hold) {
		h.lease.Stop()
		close(h.released)
		delete(f.holds, o.Key)
	}
	if begins {
		lease := time.AfterFunc(holdLease, func() { f.applyOrder(order{o.Key, o.Hold, true}) })
		f.holds[o.Key] = &hold{o.Hold, make(chan struct{}), lease}
	}
	for _, p := range f.inFlight[o.Key] {
		if o.Hold == 0 || begins && p.retain {
			awaited = append(awaited, p)
		}
	}
	return awaited
}

// awaitClosed reports whether c is closed by the time ctx ends.
func awaitClosed(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
	case <-ctx.Done():
	}
	select {
	case <-c:
		return true
	default:
		return false
	}
}
