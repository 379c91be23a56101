//go:build linux

package nemesis

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/chaos/stand"
)

// standbyDue is how long after the loss of a site its devices must be served: standby_after, two rounds of probes with
// their timeouts, and the questions to the lost gateways. No gateway is asked whether it has switched.
const standbyDue = 30 * time.Second

// loseSite kills the cluster that has a standby, together with all voters but one. The gateways return first, so the
// new leader has to continue the failover.
func (f fault) loseSite(ctx context.Context) error {
	_, voting, err := f.Stand.Roles(ctx)
	if err != nil {
		return err
	}
	site := slices.DeleteFunc(slices.Clone(f.Stand.Gateways), func(g *stand.Gateway) bool { return !voting[g.Name] })
	survivor, c := pick(f, site), f.Stand.Clusters[0]
	site = slices.DeleteFunc(site, func(g *stand.Gateway) bool { return g == survivor })
	gatewaysMended := f.breaks(names(site), false, killed...)
	nodesMended := f.breaks(nameNodes(c), true, history.Node)
	if err := errors.Join(f.Stand.Kill(ctx, site...), c.KillNodes(ctx), hold(ctx, standbyDue)); err != nil {
		return err
	}
	f.Record.Add(history.Event{Kind: history.Standby, Fault: f.Number, Cluster: c.Name, Name: c.Standby})
	if err := errors.Join(hold(ctx, f.Hold), f.Stand.Start(ctx, site...)); err != nil {
		return err
	}
	gatewaysMended()
	if err := errors.Join(f.settle(ctx), c.WaitStandbyAt(ctx, site[0]), c.StartNodes(ctx), c.WaitStandby(ctx, false)); err != nil {
		return err
	}
	nodesMended()
	return nil
}
