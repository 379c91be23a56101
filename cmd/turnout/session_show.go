package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) sessionShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show KEY", Args: cobra.ExactArgs(1),
		Short: "Show the user name, keep alive, message counts and subscriptions of a connected device",
		Long: `Show the user name, keep alive, message counts and subscriptions of a connected device. All values survive a
hand-over.

Turnout knows the subscriptions of a persistent session if a gateway saw it begin, the device has a record,
and no other client uses its key. Otherwise the output says that not all are known.`,
	}
	return a.deviceSessionsCommand(c, func(sessions []client.Session) error {
		for i := range sessions {
			if i > 0 {
				fmt.Fprintln(a.stdout)
			}
			if err := a.printFields(listLiveSessionFields(&sessions[i])); err != nil {
				return err
			}
		}
		return nil
	})
}

func listLiveSessionFields(s *client.Session) []field {
	user, keepAlive, messages := cmp.Or(s.Username, "unknown"), "unknown", "unknown: an older release served the connection"
	if d := s.Details; d != nil {
		user, keepAlive = s.Username, fmt.Sprintf("%ds", d.KeepAlive)
		messages = fmt.Sprintf("%d in, %d out", d.MessagesFromDevice, d.MessagesToDevice)
	}
	fields := []field{
		{"key", s.Key}, {"client id", s.ClientID}, {"user name", user}, {"cluster", s.Cluster}, {"node", nodeRef(s.Node)},
		{"gateway", cmp.Or(s.GatewayName, s.Gateway)}, {"listener", s.Listener}, {"remote", s.Remote}, {"mqtt", s.Protocol},
		{"since", s.Since.UTC().Format(time.RFC3339)}, {"keep alive", keepAlive}, {"messages", messages},
		{"bytes", fmt.Sprintf("%d in, %d out", s.FromDevice, s.ToDevice)}, {"id", s.ID},
	}
	noted := cmp.Or(s.Subscriptions, &client.Subscriptions{})
	for _, sub := range noted.Items {
		fields = append(fields, field{"subscription", fmt.Sprintf("%s (QoS %d)", sub.Filter, sub.QoS)})
	}
	if !noted.Complete {
		return append(fields, field{"subscriptions", "not all known: gateways record those of persistent sessions that they saw begin"})
	}
	return append(fields, field{"subscriptions", number(len(noted.Items))})
}
