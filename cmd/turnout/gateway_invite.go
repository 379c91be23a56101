package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) gatewayInvite() *cobra.Command {
	c := &cobra.Command{
		Use:   "invite",
		Short: "Print a single-use invite for a new gateway",
		Long: `Print a single-use invite for a new gateway. Pass it to turnout serve with --invite-file or in
TURNOUT_INVITE. Keep it secret: every gateway can read and write all tables.

The first gateway must run with --auto-tls, because it holds the certificate authority (CA). The invite contains the
CA's address, the SHA-256 of its certificate, and a random secret. The new gateway verifies the CA before it sends the
secret, gets a certificate and the gossip key, and joins. Its private key never leaves its host. Later it starts with
the same invite or with none, but not with another.

turnout change list shows the creation, use and revocation of an invite by its ID. Without a quorum, these entries
appear later. Restoring a backup changes no invite.`,
		Args: cobra.NoArgs,
	}
	c.AddCommand(a.gatewayInviteList(), a.gatewayInviteRevoke())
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
		if invite.ID != "" {
			fmt.Fprintf(a.stderr, "turnout: gateway invite: cancel it with turnout gateway invite revoke %s\n",
				cell(invite.ID))
		}
		if onLoopback(invite.PeerAddress) {
			fmt.Fprintln(a.stderr, "turnout: gateway invite: warning: other hosts cannot reach that address; "+
				"to invite them, restart that gateway with --peer HOST:7400")
		}
		_, err = fmt.Fprintln(a.stdout, invite.Token)
		return err
	})
}

func (a *app) gatewayInviteList() *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List invites, the newest first", Args: cobra.NoArgs}
	c.Long = `List open, used, expired and revoked invites, the newest first, until a day after their expiry.
This needs the gateway with the CA, but no quorum.`
	limit := addLimitFlags(c, "invites", 0)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		list, err := cl.Invites(ctx)
		if err != nil {
			return err
		}
		list = firstOf(a, "gateway invite list", "invites", limit, list)
		if a.output == outputJSON {
			return a.printJSON(client.InviteList{Items: list})
		}
		var rows [][]string
		for _, v := range list {
			rows = append(rows, []string{v.ID, v.State, v.Expires.Format(time.RFC3339), v.CreatedBy, v.UsedBy})
		}
		return a.printTable("gateway invite list", []string{"ID", "STATE", "EXPIRES", "BY", "GATEWAY"}, rows)
	})
}

func (a *app) gatewayInviteRevoke() *cobra.Command {
	c := &cobra.Command{Use: "revoke ID", Short: "Cancel an invite that no gateway has used", Args: cobra.ExactArgs(1)}
	c.Long = `Cancel an invite that no gateway has used. If one has, remove that gateway instead.
This needs the gateway with the CA, but no quorum. To cancel all open invites, delete tls/invites.json there.`
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		if _, err := hex.DecodeString(args[0]); err != nil || args[0] == "" { // a pasted secret must not reach a log
			return usageError("name the invite by its ID, which turnout gateway invite list shows")
		}
		status, err := cl.RevokeInvite(ctx, strings.ToLower(args[0]))
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(status)
		}
		_, err = fmt.Fprintf(a.stdout, "invite %s is %s\n", cell(status.ID), cell(status.State))
		return err
	})
}
