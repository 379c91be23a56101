//go:build linux

package nemesis

import (
	"context"
	"errors"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// stopReceiver has the receiver of the webhook close every connection without an answer.
func (f fault) stopReceiver(ctx context.Context) error {
	defer f.breaks([]string{history.Receiver}, true)()
	return errors.Join(f.Stand.StopReceiver(ctx), hold(ctx, f.Hold), f.Stand.StartReceiver(ctx))
}

// silenceDevices has devices abandon their connections without closing them. It excuses nothing.
func (f fault) silenceDevices(ctx context.Context) error {
	defer f.breaks([]string{"devices"}, true)()
	return f.Stand.SilenceDevices(ctx)
}

// dropDevices takes all devices away, as an outage of their network does.
func (f fault) dropDevices(ctx context.Context) error {
	defer f.breaks([]string{history.AllDevices}, true)()
	return errors.Join(f.Stand.DropDevices(ctx), hold(ctx, f.Hold), f.Stand.ReturnDevices(ctx))
}
