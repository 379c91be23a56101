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
		Use: "set", Short: "Set the rate of closing connections, the expiry of bindings, device topics, and rebalancing", Args: cobra.NoArgs,
		Long: `Change the settings that all gateways share.

--close-rate and --stop-closing apply to connections that gateways close because of --close, a rebalance or the end
of a failover. "session close" and "session duplicates" share the rate, and go first. While closing is stopped,
these two are refused, and the other connections stay open until --resume-closing. A gateway that drains or stops
has its own rate.

A device's binding expires after more than --expire-days days without a connection. Its record is then deleted,
unless the device is assigned, pinned or blocked. A connection confirms the binding when it begins, and in the first
six hours of each day. The leader counts days on its monotonic clock, so a wrong wall clock expires nothing, and a
restart can only lengthen a day. "turnout settings show" prints the current day.

--rebalance-auto starts a rebalance when a gateway is 20 % and 50 connections away from its share. It rests for 10
minutes after a rebalance, and for 6 hours after one that was stopped.`,
		Example: `  turnout settings set --close-rate 20
  turnout settings set --expire-days 90
  turnout settings set --device-topics 'devices/{key}/#,+/to/{key}' --other-topics all
  turnout settings set --stop-closing`,
	}
	f := c.Flags()
	f.Uint32Var(&rate, "close-rate", 0, "maximum `NUMBER` of connections that all gateways together close per second; 0 means the default of 100")
	f.BoolVar(&stop, "stop-closing", false, "close no connections until --resume-closing")
	f.BoolVar(&resume, "resume-closing", false, "close connections again")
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
