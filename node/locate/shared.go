package locate

import (
	"context"
	"errors"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// RouteToDevice is [Router.Route] among all clusters, for a device that has a record or a connection. For any other topic
// it returns fsm.ErrUnknownDevice.
func (r *Router) RouteToDevice(ctx context.Context, topic string, retain bool) (_ []fsm.Leg, done func(), err error) {
	for {
		var to locator.Destination
		if to, done, err = r.findKnownDevice(ctx, topic, retain); err == nil {
			return appendLegs(r.Tables.Topology(), nil, to.Places...), done, nil
		}
		if done != nil {
			done()
		}
		if !errors.Is(err, fsm.ErrPlaceUncertain) || !sleep.For(ctx, retryPause) {
			return nil, nil, err
		}
	}
}

func (r *Router) findKnownDevice(ctx context.Context, topic string, retain bool) (locator.Destination, func(), error) {
	if !r.Fence.AwaitTables(ctx) {
		return locator.Destination{}, nil, fsm.ErrPlaceUncertain
	}
	facts, to, err := r.findDevice(ctx, topic)
	if facts.Key == "" {
		return to, nil, fsm.ErrUnknownDevice
	}
	carried, done, held := r.Fence.BeginPublish(ctx, facts.Key, retain)
	if held != nil {
		return to, nil, held
	}
	if facts.Carried = carried; carried != (fsm.Place{}) {
		to, err = locator.Choose(r.Tables.Topology(), &facts, locator.ForApplication)
	}
	return to, done, err
}
