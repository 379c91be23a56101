package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) applicationCommand() *cobra.Command {
	c := group("application", "Backends that connect once for all clusters",
		a.applicationList(), a.applicationShow(), a.applicationRemove())
	c.Long = `An application is a backend that connects once, and reaches the devices of all clusters that its listener lists.
Blocking its key, which the identity template builds, disconnects and refuses it. Brokers see its client ID, with a
suffix if another user or listener has it there. They learn its address and certificate name only through
--proxy-protocol v2.

A persistent session belongs to the listener, the user name (or else certificate name) and the client ID. Creating it or
changing its filters needs a leader, and resuming it does not. With MQTT 3.1.1 it asks brokers never to expire it.
After a gateway's crash, the expiry starts once gossip has lost that gateway and the leader has missed the application
for a minute. A restore keeps the running sessions. Those that only the backup has count as not subscribed until their
application connects.

Where nodes share sessions, the session is on one node. If that node dies, the application stays connected through
another, but EMQX 5.8 loses the session. If you drain it, the gateway waits up to 3 s for open acknowledgements and
resumes the session elsewhere, or tries again after 30 s. New connections avoid that node. The session of an absent
application stays there, because gateways lack its password. So does a clean one, which would lose messages on the way.
RabbitMQ keeps a queue on the node that made it, whatever "application show" says.

A connected application still hears a broker that you remove, until 10 s after its last device and last QoS 1 message.
If other clients keep publishing there, that ends after a minute without devices or a backlog. The gateway never
reconnects to such a broker, also not in an upgrade, because only brokers in the tables get the password.

See also "turnout help application-routing", and the other topics that "turnout help" lists.`
	return c
}

func (a *app) applicationList() *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List applications, with the brokers and messages that they miss", Args: cobra.NoArgs,
		Long: `List the applications that are connected or have a persistent session. LEGS counts the brokers that each one hears.

An application also stays in the list for an hour after a gateway has refused or dropped one of its messages or filters.
The same goes for a flagged message, which brokers took but which may miss a receiver.
Notes below the list name the settings that would accept them. "turnout refusal list" has those that could not connect.`,
	}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		list, err := cl.Applications(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(list)
		}
		var rows [][]string
		for _, x := range list.Items {
			rows = append(rows, []string{
				x.ClientID, x.User, x.Listener, x.State, cmp.Or(x.Connection, &client.ApplicationConnection{}).Gateway,
				yes(x.Persistent), fmt.Sprintf("%d of %d", x.LegCount-x.MissingLegs, x.LegCount), describeProblems(&x),
			})
		}
		defer a.warnMissing(ctx, cl, "application list", list.Missing)
		defer a.noteRemedies(list.Items)
		head := []string{"CLIENT ID", "USER", "LISTENER", "STATE", "GATEWAY", "PERSISTENT", "LEGS", "PROBLEM"}
		return a.printTable("application list", head, rows, "LISTENER", "GATEWAY", "PERSISTENT")
	})
}

// describeProblems puts the first missing leg and the failures of an application into one line.
func describeProblems(x *client.Application) string {
	var texts []string
	if x.Problem != "" {
		texts = append(texts, x.Problem)
	}
	for _, f := range x.Failures {
		texts = append(texts, describeFailure(f))
	}
	return strings.Join(texts, "; ")
}

func describeFailure(f client.ApplicationFailure) string {
	return fmt.Sprintf("%d %s (%s), last at %s: %s", f.Count, f.Outcome, f.Reason, f.Last.UTC().Format(time.RFC3339), f.Detail)
}

// noteRemedies prints each remedy once. In the table, a narrow terminal would cut it off.
func (a *app) noteRemedies(list []client.Application) {
	printed := map[string]bool{}
	for _, x := range list {
		for _, f := range x.Failures {
			if f.Remedy != "" && !printed[f.Reason] {
				printed[f.Reason] = true
				fmt.Fprintf(a.stderr, "turnout: application list: %s: %s\n", cell(f.Reason), cell(f.Remedy))
			}
		}
	}
}

// findApplication returns the id of the one application that has this id or client identifier.
func findApplication(ctx context.Context, cl *client.Client, name string) (id string, _ error) {
	list, err := cl.Applications(ctx)
	if err != nil {
		return "", err
	}
	var matches []string
	for _, x := range list.Items {
		switch name {
		case x.ID:
			return x.ID, nil
		case x.ClientID:
			id, matches = x.ID, append(matches, fmt.Sprintf("%s (user %q, listener %s)", x.ID, x.User, x.Listener))
		}
	}
	switch {
	case len(matches) == 1:
		return id, nil
	case len(matches) > 1:
		return "", fmt.Errorf("several applications have this client identifier; use %s", strings.Join(matches, " or "))
	case list.Partial:
		return "", fmt.Errorf("no application %q on the gateways that answered", name)
	}
	return "", fmt.Errorf(`no application %q; "turnout application list" shows them`, name)
}

func (a *app) applicationShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show CLIENT_ID", Short: "Show an application with its filters, and its state at each cluster",
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeApplication,
		Long: `Show an application with its counters, its filters and each broker connection (LEG). If several users have the
client ID, the error names the ids to choose from.

"session on" names the node with its session, for each cluster whose nodes share sessions.

"behind at" names brokers that may still have queued messages for it. An application is behind while the broker
connection is down, after a reconnect until it has the queue, when the broker's window has been full for a second, or
when it leaves a message unacknowledged for 5 to 10 s.`,
	}
	allFilters := c.Flags().Bool("all-filters", false, "show all filters instead of the first 1024")
	device := c.Flags().String("device", "", "check whether it hears the broker of the device with this `KEY`")
	topic := c.Flags().String("topic", "", "check whether it has a filter for this `TOPIC`")
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		id, err := findApplication(ctx, cl, args[0])
		if err != nil {
			return err
		}
		x, err := cl.CheckApplication(ctx, id, *device, *topic)
		if err == nil && *allFilters && len(x.Filters) < x.FilterCount {
			x.Filters, err = listAllFilters(ctx, cl, id)
			x.FilterCount = len(x.Filters)
		}
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(x)
		}
		if err := a.printFields(applicationFields(&x)); err != nil {
			return err
		}
		if len(x.Legs) == 0 {
			return nil
		}
		var rows [][]string
		for _, l := range x.Legs {
			rows = append(rows, []string{l.Name, yes(l.Connected), yes(l.Subscribed), cmp.Or(l.Problem, l.Warning)})
		}
		fmt.Fprintln(a.stdout)
		return a.printTable("application show", []string{"LEG", "CONNECTED", "SUBSCRIBED", "PROBLEM"}, rows)
	})
}

func listAllFilters(ctx context.Context, cl *client.Client, id string) (all []string, _ error) {
	for cursor := ""; ; {
		page, err := cl.ApplicationFilters(ctx, id, cursor)
		if all, cursor = append(all, page.Items...), page.NextCursor; err != nil || cursor == "" {
			return all, err
		}
	}
}

func applicationFields(x *client.Application) []field {
	format := func(t *time.Time) string {
		if t == nil {
			return ""
		}
		return t.UTC().Format(time.RFC3339)
	}
	fields := []field{
		{"client id", x.ClientID}, {"user", x.User}, {"listener", x.Listener}, {"id", x.ID}, {"state", x.State},
		{"persistent", cmp.Or(yes(x.Persistent), "no")}, {"left", format(x.Left)}, {"expires", format(x.Expires)},
		{"clusters", strings.Join(x.Clusters, ", ")}, {"session on", strings.Join(x.Nodes, ", ")},
		{"behind at", strings.Join(x.Behind, ", ")},
	}
	if c := x.Connection; c != nil {
		fields = append(fields, []field{
			{"gateway", c.Gateway}, {"address", c.Remote}, {"protocol", c.Protocol}, {"since", format(&c.Since)},
			{"messages", fmt.Sprintf("%d received, %d published, %d refused", c.Received, c.Published, c.Refused)},
			{"last refusal", c.LastRefusal},
		}...)
	}
	for _, filter := range x.Filters {
		fields = append(fields, field{"filter", filter})
	}
	if more := x.FilterCount - len(x.Filters); more > 0 {
		fields = append(fields, field{"filters", fmt.Sprintf("%d more; --all-filters shows them", more)})
	}
	for _, f := range x.Failures {
		fields = append(fields, field{"problem", describeFailure(f)}, field{"remedy", f.Remedy})
	}
	for _, c := range x.Checks {
		fields = append(fields, field{"check", c.Result + ": " + c.Detail})
	}
	return fields
}

func (a *app) applicationRemove() *cobra.Command {
	c := &cobra.Command{
		Use: "remove CLIENT_ID", Short: "Disconnect an application and forget its subscriptions",
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeApplication,
		Long: `Disconnect an application and forget its subscriptions. Moves no longer wait for it, and its refused and
dropped messages leave the list and the alarms.

The gateway unsubscribes its filters at the brokers: through its connection or, for an absent member of a $share group,
with the MQTT credential of each cluster's channel. The command names the brokers that keep them. Its sessions there stay
until they expire, with their queues, which only NATS and ActiveMQ drop. To end them at once, connect to the listener
with the application's login and a clean session. The command fails if a running gateway does not confirm.

No other member of a $share group gets the messages that it has not acknowledged.

The application may connect again, and then starts a new session. If it is to use a broker directly, remove it first.
A later removal would take over that session and unsubscribe it, unless the driver can look up clients, as emqx does.`,
	}
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		id, err := findApplication(ctx, cl, args[0])
		if err != nil {
			return err
		}
		done := "application " + cell(args[0]) + " removed"
		return a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.RemoveApplication(ctx, id, o)
		})
	})
}

func (a *app) completeApplication(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.completions(c.Context(), func(ctx context.Context, cl *client.Client) (names []candidate, _ error) {
		list, err := cl.Applications(ctx)
		for _, x := range list.Items {
			if printable(x.ClientID) {
				names = append(names, candidate{x.ClientID, x.State})
			}
		}
		return names, err
	})
}
