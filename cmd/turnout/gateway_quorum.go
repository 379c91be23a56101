package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/turnout-mqtt/turnout/api/client"
)

// confirmDrain warns if a drain costs the quorum, and then asks on a terminal. Scripts only get the warning.
func (a *app) confirmDrain(ctx context.Context, cl *client.Client, id string, sure bool) error {
	counts, _ := cl.SessionCounts(ctx) // finds gateways that have just died; without it, gossip decides
	gateways, err := cl.Gateways(ctx)
	if err != nil {
		return err
	}
	warning := client.DrainWarning(gateways, counts.Missing, id)
	if warning == "" {
		return nil
	}
	fmt.Fprintf(a.stderr, "turnout: gateway drain: warning: %s\n", warning)
	if sure || !a.canAsk() || a.ask(ctx, "Drain it anyway?") {
		return nil
	}
	return errors.New("not drained")
}
