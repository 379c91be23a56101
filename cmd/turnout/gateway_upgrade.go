package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// upgradeSilence is how long a gateway may be unreachable during an upgrade, for example while it loads large tables.
const upgradeSilence = 2 * time.Minute

func (a *app) gatewayUpgrade() *cobra.Command {
	c := &cobra.Command{
		Use: "upgrade ID|NAME", Short: "Replace a gateway's process without disconnecting its devices",
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeGateway,
		Long: `Make a gateway start the program that is now at its own path and hand it the listeners and connections.
Install the new release first. SIGUSR2 does the same without a token, and logs "upgrade succeeded" or "upgrade failed".

The new process gets the same arguments and environment, and reads the configuration again. It cannot change data_dir
or turn on peer.auto_tls. Nothing checks that the other gateways can reach a new peer.advertise.

Plain and WebSocket connections are kept, and TLS connections where hand_over is on. The others end as in a drain, as
do those whose listener is removed or gets another transport. Applications reconnect. A device whose session is being
carried stays if that finishes within 30 s; the dry run counts it as ending. A carry that only waits for a broker or
gateway stops, and its device reconnects when that one is back.

While the new process loads the tables, the gateway does not vote, answers writes with no_leader and is missing from
lists. A command to a device that cannot be found waits up to 8 s, and then goes to the recorded node. An upgrade
needs no leader, and works in a partition if you ask that gateway itself.

If the new process fails before it serves, the old one goes on with all connections, after upgrade.timeout at most.

The exit code is 0 only if the new process has taken over and no connection was lost, or if a dry run finds no
obstacle. You get a warning if the upgrade suspends the quorum. Ctrl-C ends the waiting, not the upgrade.`,
		Example: `  turnout gateway upgrade gw-2 --dry-run
  turnout gateway upgrade gw-2`,
	}
	dryRun := c.Flags().Bool("dry-run", false, "change nothing; check the new program and count the connections to keep")
	status := c.Flags().Bool("status", false, "start nothing; wait for the latest upgrade and print its outcome")
	c.MarkFlagsMutuallyExclusive("dry-run", "status")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		id, err := gatewayID(ctx, cl, args[0])
		if err != nil {
			return err
		}
		res := client.UpgradeResult{Gateway: id}
		switch {
		case *dryRun:
			res, err = cl.PlanUpgrade(ctx, id)
		case *status:
			res.Upgrade, err = cl.LastUpgrade(ctx, id)
		default:
			res, err = cl.UpgradeGateway(ctx, id)
		}
		if err != nil {
			return a.explainMissingUpgrade(err)
		}
		if res.Warning != "" {
			fmt.Fprintln(a.stderr, "turnout: gateway upgrade: warning:", oneLine(res.Warning))
		}
		if *dryRun {
			return a.printUpgradePlan(args[0], res)
		}
		if res.Upgrade.State == client.UpgradeRunning {
			if res.Upgrade, err = cl.AwaitUpgrade(ctx, id, res.Upgrade.ID, upgradeSilence); err != nil {
				return fmt.Errorf("%w; see the gateway's log, or ask again with --status", err)
			}
		}
		return a.printUpgrade(args[0], res)
	})
}

// explainMissingUpgrade recognizes an admin API that lacks the route. A 404 about the gateway's id names that field.
func (a *app) explainMissingUpgrade(err error) error {
	var p *client.Problem
	if errors.As(err, &p) && p.Code == client.CodeNotFound && len(p.Errors) == 0 {
		return fmt.Errorf("the gateway at %s runs a release without this command; "+
			"drain it and start the new release, or ask a newer gateway", a.conn.url)
	}
	return err
}

// printUpgradePlan prints a dry run, and returns an error if the upgrade would fail.
func (a *app) printUpgradePlan(name string, res client.UpgradeResult) error {
	p := res.Plan
	text := fmt.Sprintf("dry run: gateway %s would start %s (%s to %s)\n", cell(name),
		cell(cmp.Or(p.Program, "nothing")), cell(p.FromRelease), cell(cmp.Or(p.ToRelease, "an unknown release")))
	text += describeKept(p.Kept, p.NotKept)
	if p.Applications > 0 {
		text += fmt.Sprintf("applications that reconnect: %d\n", p.Applications)
	}
	if err := a.printUpgradeResult(res, text); err != nil || p.Obstacle == "" {
		return err
	}
	return errors.New("the upgrade would fail: " + p.Obstacle)
}

// printUpgrade prints an outcome, and returns an error unless all went well.
func (a *app) printUpgrade(name string, res client.UpgradeResult) error {
	u := res.Upgrade
	var text string
	var failure error
	switch {
	case u.ID == "":
		failure = fmt.Errorf("gateway %s has had no upgrade since it started", cell(name))
	case u.State == client.UpgradeDone:
		text = fmt.Sprintf("gateway %s upgraded from %s to %s in %s\n%s", cell(name), cell(u.FromRelease),
			cell(u.ToRelease), u.Ended.Sub(u.Started).Round(10*time.Millisecond), describeKept(u.Kept, u.NotKept))
		if u.Lost > 0 || u.Error != "" {
			failure = fmt.Errorf("%s; connections lost: %d", cmp.Or(u.Error, "the hand-over was incomplete"), u.Lost)
		}
	default:
		failure = fmt.Errorf("gateway %s still runs %s: %s; connections lost: %d",
			cell(name), cell(u.FromRelease), u.Error, u.Lost)
	}
	return errors.Join(a.printUpgradeResult(res, text), failure)
}

func (a *app) printUpgradeResult(res client.UpgradeResult, text string) error {
	if a.output == outputJSON {
		return a.printJSON(res)
	}
	_, err := fmt.Fprint(a.stdout, text)
	return err
}

func describeKept(kept int, others []client.SessionGroup) string {
	var b strings.Builder
	fmt.Fprintf(&b, "connections kept: %d\n", kept)
	for _, g := range others {
		fmt.Fprintf(&b, "connections that end as in a drain: %d (%s)\n", g.Sessions, oneLine(g.Reason))
	}
	return b.String()
}
