package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) gatewayCommand() *cobra.Command {
	return group("gateway", "List, add, upgrade and remove gateways",
		a.gatewayList(), a.gatewayCertificates(), a.gatewayRebalance(),
		a.gatewayInvite(), a.gatewayUpgrade(), a.gatewayDrain(), a.gatewayRemove(), a.gatewayInitTLS(), a.gatewayRecover())
}

func (a *app) gatewayList() *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List the gateways", Args: cobra.NoArgs}
	c.Long = `List the gateways of this installation.

  ROLE      voter, nonvoter or none; the leader is marked
  LIVENESS  as gossip sees it: alive, suspect, failed, left or unknown, and draining before a stop
  SESSIONS  devices that are connected through the gateway, or - if it did not answer

A voter that has not answered for 3 minutes becomes a non-voter. Its vote goes to a gateway that has been up to date
for 10 s. If there is none, the alarm voter_lost is on.`
	limit := addLimitFlags(c, "gateways", 0)
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		gateways, err := cl.Gateways(ctx)
		if err != nil {
			return err
		}
		slices.SortStableFunc(gateways, func(x, y client.Gateway) int { return strings.Compare(x.Name, y.Name) })
		if i := slices.IndexFunc(gateways, func(g client.Gateway) bool { return g.Warning != "" }); i >= 0 {
			fmt.Fprintf(a.stderr, "turnout: gateway list: warning: %s\n", cell(gateways[i].Warning))
		}
		gateways = firstOf(a, "gateway list", "gateways", limit, gateways)
		counts := a.countSessions(ctx, cl, "gateway list")
		list := make([]countedGateway, len(gateways))
		for i, g := range gateways {
			list[i] = countedGateway{g, counts.through(g.ID)}
		}
		if a.output == outputJSON {
			return a.printJSON(items[countedGateway]{list})
		}
		var rows [][]string
		for _, g := range list {
			role := g.Role
			if g.Leader {
				role += ", leader"
			}
			liveness := g.Liveness
			if g.Draining {
				liveness += ", draining"
			}
			rows = append(rows, []string{g.Name, g.Zone, role, liveness, yes(g.Self), g.PeerAddress, g.APIAddress, g.Release, g.ID, optional(g.Sessions)})
		}
		return a.printTable("gateway list", []string{"NAME", "ZONE", "ROLE", "LIVENESS", "SELF", "PEER", "API", "RELEASE", "ID", "SESSIONS"}, rows, "ID", "API", "RELEASE", "PEER")
	})
}

func (a *app) gatewayDrain() *cobra.Command {
	c := &cobra.Command{
		Use: "drain ID|NAME", Short: "Drain a gateway: it closes its connections gradually and stops", Args: cobra.ExactArgs(1),
		ValidArgsFunction: a.completeGateway,
		Long: `Drain a gateway, as SIGTERM does. The command returns when the drain has started. Drain one at a time.

1. /readyz answers 503 at once. The gateway still accepts devices for shutdown.delay.
2. It closes its connections at shutdown.close_rate, each with a DISCONNECT to the broker, so that no will is
   published unless the device is dead. Devices that are connecting may finish within connect_timeout.
3. The process exits with status 0; the admin API works until then. The supplied systemd unit leaves it stopped.
   A service manager that restarts every process starts it again.

If the drain costs the quorum or stops the last gateway, the command warns. On a terminal it also asks, unless you
add --yes.`,
	}
	sure := c.Flags().BoolP("yes", "y", false, "do not ask, even if the drain costs the quorum")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		id, err := gatewayID(ctx, cl, args[0])
		if err != nil {
			return err
		}
		if err := a.confirmDrain(ctx, cl, id, *sure); err != nil {
			return err
		}
		res, err := cl.DrainGateway(ctx, id)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(res)
		}
		_, err = fmt.Fprintf(a.stdout, "gateway %s: %s\n", cell(args[0]), cell(res.State))
		return err
	})
}

func (a *app) gatewayRemove() *cobra.Command {
	c := &cobra.Command{
		Use: "remove ID|NAME", Short: "Remove a gateway for good", Args: cobra.ExactArgs(1),
		ValidArgsFunction: a.completeGateway,
		Long: `Remove a gateway and its vote from the installation. A gateway that answers and is not draining is removed only
with --force. A gateway whose vote the quorum needs is never removed. A leader first transfers its leadership.

A removed gateway that starts again is not ready, but routes devices by its old tables. The others refuse its calls,
also on open connections. If it holds the CA, it refuses invites and renewals. Its certificate is not revoked: see
docs/tasks/security.md. To let it join as a new gateway, move its data directory aside, and keep that.`,
	}
	force := c.Flags().Bool("force", false, "remove the gateway even if it answers and is not draining")
	w := addWriteFlags(c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		id, err := gatewayID(ctx, cl, args[0])
		if err != nil {
			return err
		}
		res, err := cl.DeleteGateway(ctx, id, *force, w.options())
		if err != nil {
			return err
		}
		return a.printWrite(res, fmt.Sprintf("gateway %s removed", cell(args[0])))
	})
}

// gatewayID finds the gateway that is meant by an id or by a name that no other one has. What the list does not have is taken for an id.
func gatewayID(ctx context.Context, cl *client.Client, text string) (string, error) {
	gateways, err := cl.Gateways(ctx)
	if err != nil {
		return "", err
	}
	var named []string
	for _, g := range gateways {
		switch text {
		case g.ID:
			return g.ID, nil
		case g.Name:
			named = append(named, g.ID)
		}
	}
	switch len(named) {
	case 0:
		return text, nil
	case 1:
		return named[0], nil
	}
	return "", fmt.Errorf("%d gateways are named %s; use the id that gateway list shows", len(named), cell(text))
}
