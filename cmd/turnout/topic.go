package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// How "topic share" waits for the sharing to start.
const (
	shareStartPolls = 50
	shareStartPause = 100 * time.Millisecond
	shareStartLimit = 10 * time.Second // if the answers are slow
)

func (a *app) topicCommand() *cobra.Command {
	c := group("topic", "Shared topics: messages that reach subscribers at every broker",
		a.topicShare(), a.topicList(), a.topicShow(), a.topicUnshare())
	c.Long = `Gateways copy the messages of a shared topic between its brokers, with their MQTT 5 properties and the user property
turnout-copy. A message on a device topic goes only to that device's broker, or to all if that is unknown. Applications
may publish on a shared topic whatever --other-topics says.

Whenever a gateway connects to a broker, it compares up to 128 MiB of retained values with those of another, and copies
the difference at 800 a second. Subscribers see those copies as messages. That fills a new or emptied broker. EMQX drops
values beyond 1,000 a second and lists them late when busy, so the gateway also compares ten seconds after a faster
burst, and watches an empty listing for two minutes. Retained values can still differ:

  - Values from before the sharing spread too. Where they conflict, each broker keeps its own until the next publish.
    A broker that joins later takes the values of the others.
  - If two clients write at once, all brokers end with the value that the gateway got last, unless one has a backlog.
    "At once" means before the first value has reached the gateway, which can be 50 ms after its PUBACK on a busy host.
    One broker delivers that value twice, EMQX up to ten seconds later. Writes count as simultaneous while no gateway
    copies the topic, and then raise the alarm shared_topic_loss.
  - A value that crossed while a broker was disconnected wins over one from that broker's queue, such as a will, with the
    alarm shared_topic_loss. Subscribers get the queued one, and then the winner again if it has at most 512 bytes
    and the topic has not changed gateways since. The queued one wins if the broker only stood still.
  - While a connected device is carried, a value on its will's topic does not cross from the old broker if the new one
    has had a value there. That keeps a late will from replacing "online", and raises the same alarm.
  - A broker catches up on the values and deletions that it missed. They can replace what a client wrote there before
    the gateway was back. So after an outage of over a second, the first CONNACKs of devices wait up to two seconds for it.
    If a missed value expires first, its predecessor stays as a conflict.
  - A deletion that no gateway saw does not cross. The value can come back, as when you share the topic again.
  - A carry leaves the values of shared groups alone, unless the old broker lacks MQTT 5.
  - Values on the topics of known devices are not filled in; they follow with --carry-sessions. The publisher's broker
    keeps its value even after a newer one from elsewhere, and a device that moves there without carrying finds it.
    A deletion goes to the device's broker, and then to all others except those where its session waits for a carry.
  - If a carry copies a value whose successor had not reached the old broker, the gateway sends the successor again.
    A carried device gets a value that its old broker missed when it arrives, and again after its old queue.
    Later values from that outage come again after the old queue too.
  - After a loss at either broker, a carry can take a publisher's leftover for newer than a value that has changed and
    changed back.

If a broker refuses a retained value or a deletion, the gateway sends the present one again, to that broker only. It
does the same for deletions and values of known devices that a broker has missed in an outage. The pause grows from two
seconds to a minute, or to four times the length of an attempt. It remembers 100,000 topics for each broker. A broker
reports no refusal with QoS 0 or MQTT 3.1.1, so such a value waits for the next comparison. A value that a client wrote
at a refusing broker, and that the gateway did not see, stays as a conflict.

The gateways replicate the topics and checksums of those values, and of all that cross during an outage, so that the next
one can go on. Each shared filter has 4 MiB for that, or about 33,000 topics of 30 bytes; values that no broker lacks
get half of that room. Beyond it, the next gateway raises shared_topic_loss. So it does if the previous one has crashed
or lacked a quorum while a broker was down, or if it finds a broker down whose outage nobody has recorded. The values of
the others then replace those of that broker. Values that only this broker has stay there as conflicts. If that broker
returns before the next gateway, its values are not repaired. A gateway without a quorum therefore notes the outage in
the file shared-losses of its data directory, and raises the alarm when the topic has left it or it starts again.

Some brokers close the connection for a message that others accept: a control character in the topic or a property, an
empty Response Topic or one with a wildcard, a payload that is falsely declared as UTF-8, or over 128 topic levels. The
gateway sends the first message of such a kind alone, with QoS 1. If the broker closes the connection twice, it gets
none of that kind for ten minutes, and they count as missed. Any other message with QoS 1 is given up after three closed
connections, and its topic for a minute after two such messages in a row. If a broker disconnects with "not authorized",
the next copy on each of the latest topics with QoS 0 also goes alone and with QoS 1.

"turnout topic show" warns of conflicts, refused values and missed deletions.`
	return c
}

func (a *app) topicShare() *cobra.Command {
	c := &cobra.Command{
		Use: "share FILTER", Short: "Copy the messages of a topic filter between brokers",
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeSharedTopic,
		Long: `Copy the messages of a topic filter between brokers, so that they reach subscribers at every member. The members are
the listed clusters, by default all, and their independent nodes. Put the filter in quotes.

The gateway first logs in at each member and subscribes. If a broker refuses, nothing is stored. A broker that cannot be
reached is only a warning. The login needs the rights to subscribe and to publish on the filter.

If the filter is shared already, settings without a flag stay as they are, and a stopped sharing starts again.

You can share 64 filters between 128 members, with messages of up to 16 MiB. Overlapping filters give one copy, and one
of them must include all clusters of the other. EMQX's default rules refuse the filter #. The gateway's client IDs begin
with turnout-share-, and brokers keep its sessions for a day, unless you unshare the topic.

A bridge of your own between two members stops the sharing. With MQTT 3.1.1, subscribers can get thousands of repeats
first, because such a bridge shows only as a message that repeats: every 100 ms at one member, or every 500 ms at
several. To tell that from a device that repeats its payload, the gateway delays the topic for about four repeats, and
at least 60 ms. If the device then waits, it delays the whole filter for about six. The pause between such tests grows
to a minute.`,
		Example: `  turnout topic share 'groups/#'
  turnout topic share 'devices/+/inbox' --clusters west,east --credential file:/run/secrets/share`,
	}
	clusters := c.Flags().StringSlice("clusters", nil, "`NAMES` of the clusters to join, or '*' for all, also future ones")
	credential := c.Flags().String("credential", "",
		"`REFERENCE` to user:password for the brokers, such as file:PATH; empty: that of each cluster's channel")
	w := addChangeFlags(c, "also share it although a broker refuses the login or the filter")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		if args[0] == "" {
			return usageError("the filter is empty")
		}
		spec := client.SharedTopicSpec{Clusters: *clusters}
		if c.Flags().Changed("clusters") && len(*clusters) == 0 {
			return usageError("--clusters needs names, or '*' for all")
		}
		if c.Flags().Changed("credential") {
			spec.Credential = credential
		}
		return nameFlags(c, a.shareTopic(ctx, cl, w, args[0], spec))
	})
}

func (a *app) shareTopic(
	ctx context.Context, cl *client.Client, w *changeFlags, filter string, spec client.SharedTopicSpec,
) error {
	printResult := func(res client.ShareResult, text string) error {
		if a.output == outputJSON {
			return a.printJSON(res)
		}
		_, err := fmt.Fprintf(a.stdout, text, cell(filter), describeMembers(res))
		return err
	}
	return runChange(ctx, a, w, assessedChange[client.ShareResult]{
		send:       func(o client.WriteOptions) (client.ShareResult, error) { return cl.ShareTopic(ctx, filter, spec, o) },
		assessment: func(res client.ShareResult) *client.Assessment { return res.Assessment },
		printDryRun: func(res client.ShareResult) error {
			return printResult(res, "topic %s would be shared by %s\nnothing was changed\n")
		},
		printResult: func(res client.ShareResult) error {
			err := printResult(res, "topic %s shared by %s\n")
			if res.Brokers > 1 { // one broker has nothing to start
				a.reportShareStart(ctx, cl, "topic share", filter)
			}
			return err
		},
	})
}

// describeMembers names the clusters that a filter joins.
func describeMembers(res client.ShareResult) string {
	names := "no cluster yet"
	if len(res.Clusters) == 1 {
		names = "cluster " + cell(res.Clusters[0])
	} else if len(res.Clusters) > 1 {
		names = "clusters " + cells(res.Clusters)
	}
	return fmt.Sprintf("%s (%s)%s", names, counted(res.Brokers, "broker"), lagging(res.Lagging))
}

// reportShareStart waits a few seconds for a shared topic to run, and warns if it does not. The write stands either way.
func (a *app) reportShareStart(ctx context.Context, cl *client.Client, verb, filter string) {
	ctx, cancel := context.WithTimeout(ctx, shareStartLimit)
	defer cancel()
	s, err := cl.SharedTopic(ctx, filter)
	for range shareStartPolls {
		if err != nil || s.State != "starting" && s.State != "unknown" {
			break
		}
		time.Sleep(cmp.Or(a.pause, shareStartPause))
		s, err = cl.SharedTopic(ctx, filter)
	}
	text := ""
	switch problem := findShareProblem(&s); {
	case err != nil:
		text = "its state could not be read: " + a.describe(err)
	case s.State == "running":
		return
	case problem == "":
		text = "its state is still " + s.State
	default:
		text = "its state is " + s.State + ": " + problem
	}
	fmt.Fprintf(a.stderr, "turnout: %s: warning: %s; see \"turnout topic show\"\n", verb, oneLine(text))
}

// findShareProblem returns the problem of a shared topic, or else the first one of a member.
func findShareProblem(s *client.SharedTopic) string {
	i := slices.IndexFunc(s.Members, func(m client.SharedTopicMember) bool { return m.Problem != "" })
	if s.Problem != "" || i < 0 {
		return s.Problem
	}
	return s.Members[i].Name + ": " + s.Members[i].Problem
}

func describeSharedClusters(names []string) string {
	if slices.Contains(names, "*") {
		return "all"
	}
	return strings.Join(names, ",")
}

func (a *app) topicList() *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List the shared topics with their states", Args: cobra.NoArgs}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		list, err := cl.SharedTopics(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(list)
		}
		var rows [][]string
		for _, s := range list.Items {
			connected := 0
			for _, m := range s.Members {
				if m.Connected {
					connected++
				}
			}
			rows = append(rows, []string{
				s.Filter, describeSharedClusters(s.Clusters), s.State, s.Gateway,
				fmt.Sprintf("%d of %d", connected, len(s.Members)), findShareProblem(&s),
			})
		}
		defer a.warnMissing(ctx, cl, "topic list", list.Missing)
		return a.printTable("topic list", []string{"FILTER", "CLUSTERS", "STATE", "GATEWAY", "BROKERS", "PROBLEM"}, rows, "GATEWAY")
	})
}

func (a *app) topicShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show FILTER", Short: "Show a shared topic, and its state at each broker",
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeSharedTopic,
		Long: `Show a shared topic, the gateway that copies it, and its state at each broker.

MISSED counts copies that a broker refused, or that waited 10 s for it in vain. While the gateways are split, two of
them compete for about 10 s, and some messages count as missed although the other gateway delivers them. If a broker
refuses the gateway's login, the messages that are published there wait in its queue, also those of applications.

DROPPED counts messages that a broker dropped from the gateway's queue, and the alarm shared_topic_loss reports them.
The gateway counts Mosquitto's drops when the next message comes. EMQX 5 reports its drops after about 20 s, if the
cluster or its channel has a management URL and the nodes are not independent. If messages have queued and that API
fails for 20 s, the topic is degraded until the API answers.

Without a count, the gateway guesses. It raises the alarm for a queue of about 1,000 after a reconnect, and if EMQX sends
that many through a full window. A longer queue after a reconnect gives only a warning, and a shorter one nothing. So an
overflow at another limit can pass without an alarm.`,
	}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		s, err := cl.SharedTopic(ctx, args[0])
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(s)
		}
		if err := a.printFields(sharedTopicFields(&s)); err != nil || len(s.Members) == 0 {
			return err
		}
		var rows [][]string
		for _, m := range s.Members {
			rows = append(rows, []string{
				m.Name, cmp.Or(yes(m.Connected), "no"), number(m.Received), number(m.Sent), number(m.Missed), number(m.Dropped),
			})
		}
		fmt.Fprintln(a.stdout)
		return a.printTable("topic show", []string{"BROKER", "CONNECTED", "RECEIVED", "SENT", "MISSED", "DROPPED"}, rows)
	})
}

// sharedTopicFields has the sentences about members too, because a narrow terminal would cut them off in the table.
func sharedTopicFields(s *client.SharedTopic) []field {
	fields := []field{
		{"filter", s.Filter}, {"clusters", describeSharedClusters(s.Clusters)},
		{"credential", cmp.Or(s.Credential, "that of each cluster's channel")},
		{"state", s.State}, {"gateway", s.Gateway}, {"problem", s.Problem},
	}
	for _, m := range s.Members {
		if m.Loss != "" && m.LossTime != nil {
			m.Loss += ", at " + m.LossTime.UTC().Format(time.RFC3339)
		}
		for _, f := range []field{{"problem", m.Problem}, {"warning", m.Warning}, {"last loss", m.Loss}} {
			if f.value != "" && !strings.Contains(s.Problem, m.Name+": "+f.value) {
				fields = append(fields, field{f.name, m.Name + ": " + f.value})
			}
		}
	}
	return fields
}

func (a *app) topicUnshare() *cobra.Command {
	c := &cobra.Command{
		Use: "unshare FILTER", Short: "End the sharing of a filter; copies of retained messages stay at the brokers",
		Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeSharedTopic,
	}
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		done := "topic " + cell(args[0]) + " is no longer shared"
		return a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.UnshareTopic(ctx, args[0], o)
		})
	})
}

func (a *app) completeSharedTopic(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.completions(c.Context(), func(ctx context.Context, cl *client.Client) (names []candidate, _ error) {
		list, err := cl.SharedTopics(ctx)
		for _, s := range list.Items {
			if printable(s.Filter) {
				names = append(names, candidate{s.Filter, s.State})
			}
		}
		return names, err
	})
}
