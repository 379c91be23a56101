package ledger

import (
	"context"
	"errors"
	"maps"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/transit"
)

// During an upgrade both processes may publish, so both carry out every order. The tables of the old process stand
// still. It does not wait for them, but stops publishing for the devices of the orders.
const (
	callOrders = "fence-orders"
	callHolds  = "fence-holds"
)

// BeginHandOver implements transit.Part.
func (f *Fence) BeginHandOver(l *transit.Link) {
	f.handOver.Store(l)
	transit.Offer(l, callHolds, f.listHolds)
	transit.Handle(l, callOrders, func(ctx context.Context, r fenceRequest) (fenceReply, error) {
		f.mu.Lock()
		for _, o := range r.Orders {
			f.needed[o.Key] = max(f.needed[o.Key], r.Index)
		}
		f.mu.Unlock()
		return f.applyOrders(ctx, r.Orders), nil
	})
}

// JoinHandOver implements transit.Part.
func (f *Fence) JoinHandOver(l *transit.Link) error {
	f.handOver.Store(l)
	transit.Handle(l, callOrders, f.answerForBoth)
	holds, err := transit.Fetch[[]order](l, callHolds)
	for _, o := range holds {
		f.applyOrder(o)
	}
	return err
}

// EndHandOver implements transit.Part.
func (f *Fence) EndHandOver(*transit.Link) {
	f.handOver.Store(nil)
	index := f.tables.Index()
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.needed, func(_ fsm.DeviceKey, needed uint64) bool { return needed <= index })
}

func (f *Fence) listHolds() (list []order) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, h := range f.holds {
		list = append(list, order{Key: key, Hold: h.id})
	}
	return list
}

// lacksSwitch reports whether a successor has confirmed a switch that the tables here do not have yet.
func (f *Fence) lacksSwitch(key fsm.DeviceKey) bool {
	index := f.tables.Index()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.needed[key] > index
}

// answerForBoth carries out orders in this process, and in the other one of an upgrade.
func (f *Fence) answerForBoth(ctx context.Context, r fenceRequest) (fenceReply, error) {
	l := f.handOver.Load()
	if l.InOld() {
		return transit.Call[fenceReply](ctx, l, callOrders, r)
	}
	if err := f.tables.WaitIndex(ctx, r.Index); err != nil {
		return fenceReply{}, err
	}
	reply := f.applyOrders(ctx, r.Orders)
	if l.InSuccessor() {
		old, err := transit.Call[fenceReply](ctx, l, callOrders, r)
		if err != nil && !errors.Is(err, transit.ErrGone) {
			return fenceReply{}, err
		}
		reply.Busy, reply.Keeping = append(reply.Busy, old.Busy...), append(reply.Keeping, old.Keeping...)
		reply.Flushed = append(reply.Flushed, old.Flushed...)
	}
	return reply, nil
}
