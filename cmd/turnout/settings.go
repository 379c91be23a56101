package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) settingsCommand() *cobra.Command {
	return group("settings", "Settings that all gateways share", a.settingsShow(), a.settingsSet(), a.settingsSetIdentity())
}

func (a *app) settingsShow() *cobra.Command {
	c := &cobra.Command{Use: "show", Short: "Show the shared settings", Args: cobra.NoArgs}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		s, err := cl.Settings(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(s)
		}
		closing := fmt.Sprintf("%d per second", s.Closing.PerSecond)
		if s.Closing.Stopped {
			closing = fmt.Sprintf("stopped (normally %s)", closing)
		}
		fields := append([]field{
			{"cluster id", s.ClusterID}, {"identity", s.Identity}, {"closing", closing}, {"expiry", expiryText(s.Expiry)},
		}, topicFields(s.Topics)...)
		fields = append(fields, listRebalanceFields(s.Rebalance)...)
		return a.printFields(append(fields, field{"version", number(s.Version)}))
	})
}

func (a *app) settingsSet() *cobra.Command {
	var rate uint32
	var stop, resume bool
	c := &cobra.Command{
		Use: "set", Short: "Set the rate of closing sessions, the expiry of bindings, device topics, and rebalancing", Args: cobra.NoArgs,
		Long: `Set the rate at which gateways close sessions, when bindings expire, and where the messages of applications go.

--close-rate and --stop-closing apply to the sessions of devices that were moved or blocked with --close, and to session close and session
duplicates. While closing is stopped, these two commands are refused, and the sessions of moved and blocked devices stay open until
--resume-closing. gateway drain has a rate of its own.

The binding of a device expires after --expire-days days without a session. The record of the device is then deleted, unless the device is
assigned, pinned or blocked. A day lasts at least 24 hours, even if clocks are wrong.`,
		Example: `  turnout settings set --close-rate 20
  turnout settings set --expire-days 90
  turnout settings set --device-topics 'devices/{key}/#,+/to/{key}' --other-topics all
  turnout settings set --stop-closing`,
	}
	f := c.Flags()
	f.Uint32Var(&rate, "close-rate", 0, "maximum `NUMBER` of sessions that all gateways together close per second; 0 means the default of 100")
	f.BoolVar(&stop, "stop-closing", false, "close no sessions until --resume-closing")
	f.BoolVar(&resume, "resume-closing", false, "close sessions again")
	c.MarkFlagsMutuallyExclusive("stop-closing", "resume-closing")
	var expiry expiryFlags
	expiry.add(c)
	var topics topicFlags
	topics.add(c)
	readRebalance := addRebalanceFlags(c)
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		var patch client.ClosingPatch
		if f.Changed("close-rate") {
			patch.PerSecond = &rate
		}
		if stop || resume {
			patch.Stopped = &stop
		}
		change := client.SettingsPatch{Expiry: expiry.patch(f.Changed), Rebalance: readRebalance()}
		if patch != (client.ClosingPatch{}) {
			change.Closing = &patch
		}
		if err := topics.layOver(&change, f.Changed); err != nil {
			return err
		}
		if change == (client.SettingsPatch{}) {
			return usageError("needs one of --close-rate, --stop-closing, --resume-closing, --expire-days, --never-expire, " +
				"--expire-per-day, --device-topics, --other-topics and the --rebalance flags")
		}
		return a.runWrite(ctx, w, "settings changed", func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.PatchSettings(ctx, change, o)
		})
	})
}

func (a *app) settingsSetIdentity() *cobra.Command {
	c := &cobra.Command{
		Use: "set-identity TEMPLATE", Short: "Set the template for device keys", Args: cobra.ExactArgs(1),
		Long: `Set the template that makes the device key from a CONNECT. It is text with {client_id}, {username}, {password_hmac} and
{certificate_cn}. Existing records keep their old keys, so the change needs --force if there are any.`,
		Example: `  turnout settings set-identity '{username}/{client_id}'
  turnout settings set-identity '{client_id before "|"}'`,
	}
	w := addChangeFlags(c, "also change the template although records have old keys")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		return a.runWrite(ctx, w, "identity template set", func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.PatchSettings(ctx, client.SettingsPatch{Identity: &args[0], Force: w.force}, o)
		})
	})
}
