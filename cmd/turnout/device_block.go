package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
)

func describeBlock(d client.Device) string {
	if d.BlockedUntil.IsZero() {
		return yes(d.Blocked)
	}
	return "until " + d.BlockedUntil.Format(time.RFC3339)
}

// describeBlockLength ends the report of a timed block, which does not shorten an earlier one.
func describeBlockLength(ctx context.Context, cl *client.Client, key string, length time.Duration) string {
	if d, err := cl.Device(ctx, key); err == nil && d.Blocked && (d.BlockedUntil.IsZero() || time.Until(d.BlockedUntil) > length) {
		return "; its earlier, longer block stays until you unblock it or it ends"
	}
	return " for " + length.String()
}

// hasRecord reports whether there is a record of a device. If that is not known, it is assumed.
func (a *app) hasRecord(ctx context.Context, cl *client.Client, key string) bool {
	_, err := cl.Device(ctx, key)
	var p *client.Problem
	return !errors.As(err, &p) || p.Code != client.CodeNotFound
}

// noteBlocked says what somebody who has just blocked a device may not expect: the key is new, and so perhaps mistyped, or the device is still connected.
func (a *app) noteBlocked(ctx context.Context, cl *client.Client, key string, known bool, order *client.CloseOrder) {
	note := func(format string, args ...any) {
		fmt.Fprintf(a.stderr, "turnout: device block: "+format+"\n", args...)
	}
	if strange := devicelist.Strange(key); !known && strange != "" {
		note("there was no record of this device, and its key may be wrong: %s, and delete the new record with turnout device remove", strange)
	} else if !known {
		note("there was no record of this device; if the key is wrong, delete the new record with turnout device remove")
	}
	if order != nil && order.Mode != "next_connect" {
		return // the gateways end its sessions
	}
	sessions, err := cl.DeviceSessions(ctx, key)
	switch {
	case err != nil:
		note("it is not known whether the device is still connected: %s", oneLine(a.describe(err)))
	case len(sessions.Items) > 0:
		note("the device is still connected (%s); turnout session close ends that", counted(len(sessions.Items), "connection"))
	case sessions.Partial:
		note("no answer from %s; the device may still be connected there", cells(gatewayNames(ctx, cl, sessions.Missing)))
	}
}
