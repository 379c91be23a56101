package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) gatewayRebalance() *cobra.Command {
	c := &cobra.Command{
		Use: "rebalance", Short: "Spread the connections evenly over the gateways, for example after adding one", Args: cobra.NoArgs,
		Long: `Spread the connections evenly over the gateways, for example after adding one or after a rolling restart.

Gateways close the connections above their share, at the rate of "turnout settings set --close-rate" and without wills. Each device is
closed at most once, and returns to its broker through the gateway that the load balancer chooses. The rebalance ends when each
gateway is within 5 % of its share. It stops itself if the load balancer sends devices back, or if they do not reconnect.

"turnout settings set --rebalance-auto" starts a rebalance whenever it is needed.`,
		Example: `  turnout gateway rebalance --dry-run
  turnout gateway rebalance --follow
  turnout gateway rebalance --stop`,
	}
	f := c.Flags()
	dry := f.Bool("dry-run", false, "close nothing, and show what would be closed")
	follow := f.Bool("follow", false, "show the progress until the end; the exit code is 0 if the gateways are even")
	status := f.Bool("status", false, "start nothing, and show the shares and the latest rebalance")
	stop := f.Bool("stop", false, "stop the running rebalance")
	c.MarkFlagsMutuallyExclusive("dry-run", "follow", "status", "stop")
	// Behind a load balancer, --follow may ask a gateway that does not know of the start yet.
	c.PreRun = func(*cobra.Command, []string) { a.conn.consistent = *follow }
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) (err error) {
		var res client.RebalanceResult
		switch {
		case *status:
			res.Balance, err = cl.Balance(ctx)
		case *stop:
			res, err = cl.StopRebalance(ctx)
		default:
			res, err = cl.StartRebalance(ctx, *dry)
		}
		switch {
		case err != nil:
			return err
		case *follow && (res.Changed || res.Running()):
			return a.followRebalance(ctx, cl, res.Balance)
		case a.output == outputJSON:
			return a.printJSON(res)
		case *dry:
			return a.printBalance(&res.Balance, describeExcess(&res.Balance)+"\nnothing was closed")
		case *stop && !res.Changed:
			return a.printBalance(&res.Balance, "no rebalance is running")
		case *status || res.Changed || res.Running():
			return a.printBalance(&res.Balance, describeRebalance(res.Rebalance))
		}
		return a.printBalance(&res.Balance, describeExcess(&res.Balance))
	})
}

func describeExcess(b *client.Balance) string {
	switch {
	case b.Partial || len(b.Gateways) == 0:
		return "the shares are not known until all gateways answer"
	case b.Excess == 0:
		return "each gateway is near its share"
	}
	return fmt.Sprintf("about %s would reconnect, in %s or more",
		counted(b.Excess, "device"), shortTime(time.Duration(b.Seconds)*time.Second))
}

func describeRebalance(r *client.Rebalance) string {
	if r == nil {
		return "there was no rebalance yet"
	}
	text := fmt.Sprintf("rebalance %s: %s closed, for an excess of %d at %s",
		r.State, counted(r.Closed, "session"), r.Excess, r.Started.UTC().Format(time.RFC3339))
	if r.Automatic {
		text = "automatic " + text
	}
	if r.Reason != "" {
		text += "\n" + oneLine(r.Reason)
	}
	return text
}

// printBalance prints the shares, what stands in the way of a rebalance, and a summary.
func (a *app) printBalance(b *client.Balance, summary string) error {
	var rows [][]string
	var notes []string
	for _, g := range b.Gateways {
		rows = append(rows, []string{g.Name, g.Zone, number(g.Sessions), number(g.Share), number(g.Excess)})
		if g.Excess > 0 && g.Spared > g.Share {
			notes = append(notes, fmt.Sprintf(`%s keeps at least %s with a long keep alive; `+
				`see "turnout settings set --rebalance-max-keep-alive"`, g.Name, counted(g.Spared, "session")))
		}
	}
	if b.Waiting != "" {
		notes = append(notes, "a rebalance has to wait: "+b.Waiting)
	}
	if b.ZonesUneven {
		notes = append(notes, `the zones differ; if the load balancer crosses zones, use "turnout settings set --rebalance-across-zones"`)
	}
	if err := a.printTable(a.running, []string{"GATEWAY", "ZONE", "SESSIONS", "SHARE", "EXCESS"}, rows); err != nil {
		return err
	}
	for _, text := range notes {
		fmt.Fprintf(a.stderr, "turnout: %s: %s\n", a.running, oneLine(text))
	}
	_, err := fmt.Fprintf(a.stdout, "\n%s\n", summary)
	return err
}

// followRebalance shows the progress of the rebalance in last. It returns an error unless that ends as done.
func (a *app) followRebalance(ctx context.Context, cl *client.Client, last client.Balance) error {
	const goesOn = `the rebalance goes on; "turnout gateway rebalance --stop" stops it`
	err := a.watch(ctx, a.running, goesOn, func(ctx context.Context, p *progress) (bool, error) {
		b, err := cl.Balance(ctx)
		if err != nil {
			return false, err
		}
		if last = b; b.Rebalance == nil {
			return true, errors.New("the restore of a backup has ended the rebalance")
		}
		r, note := b.Rebalance, ""
		if b.Waiting != "" && b.Running() {
			note = "waiting: " + b.Waiting
		}
		p.show(r.Closed, r.Closed+b.Excess, fmt.Sprintf("%d closed, %d above the shares", r.Closed, b.Excess), note)
		switch r.State {
		case "stopped":
			return true, fmt.Errorf("the rebalance has stopped itself after %s: %s", counted(r.Closed, "session"), r.Reason)
		case "cancelled":
			return true, errors.New("an operator has stopped the rebalance")
		}
		return !b.Running(), nil
	})
	switch {
	case ctx.Err() != nil:
	case a.output == outputJSON:
		return errors.Join(a.printJSON(last), err)
	case err == nil:
		return a.printBalance(&last, describeRebalance(last.Rebalance))
	}
	return err
}
