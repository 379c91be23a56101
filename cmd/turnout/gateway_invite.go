package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) gatewayInvite() *cobra.Command {
	c := &cobra.Command{
		Use:   "invite",
		Short: "Print a single-use invite for a new gateway",
		Long: `Print a single-use invite for a new gateway. Pass it to turnout serve with --invite-file or in
TURNOUT_INVITE. The new gateway verifies the cluster's authority, gets a certificate and the gossip key, and joins.

The first gateway must run with --auto-tls. Keep the invite secret: every gateway can read and write all tables.`,
		Args: cobra.NoArgs,
	}
	ttl := c.Flags().Duration("ttl", client.DefaultInviteTTL, "`DURATION` for which the invite is valid, at most 24h")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		if *ttl < time.Second || *ttl > 24*time.Hour {
			return usageError("--ttl must be 1s to 24h")
		}
		invite, err := cl.CreateInvite(ctx, client.InviteRequest{TTLSeconds: uint32(ttl.Seconds())})
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(invite)
		}
		fmt.Fprintf(a.stderr, "turnout: gateway invite: valid until %s for one gateway that can reach %s at %s\n",
			invite.ExpiresAt.Format(time.RFC3339), cell(invite.Gateway), cell(invite.PeerAddress))
		if onLoopback(invite.PeerAddress) {
			fmt.Fprintln(a.stderr, "turnout: gateway invite: warning: other hosts cannot reach that address; "+
				"to invite them, restart that gateway with --peer HOST:7400")
		}
		_, err = fmt.Fprintln(a.stdout, invite.Token)
		return err
	})
}
