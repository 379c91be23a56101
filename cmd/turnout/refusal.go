package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// groupings are the fields that refusals can be counted by.
var groupings = []string{"reason", "client-id", "username", "source", "cluster", "listener"}

func (a *app) refusalCommand() *cobra.Command {
	return group("refusal", "See which devices could not connect, and why", a.refusalList())
}

func (a *app) refusalList() *cobra.Command {
	var q client.ConnectionQuery
	var by string
	c := &cobra.Command{
		Use: "list", Short: "List the devices that all gateways refused lately, and why", Args: cobra.NoArgs,
		Long: `List the devices and applications that all gateways refused lately, and why. Equal refusals of a client
share one line.

With --by, a device counts once in DEVICES, however many gateways refused it. --since also limits TIMES.
That is exact for up to 17 equal refusals of a device at one gateway, and interpolated beyond.

A gateway also logs "device refused" when it refuses a device for a new reason, at most 10 times a second.`,
		Example: `  turnout refusal list --since 12h
  turnout refusal list --by reason`,
	}
	f := c.Flags()
	f.DurationVar(&q.Since, "since", 0, "only refusals in this `TIME` before now, for example 12h")
	f.StringVar(&q.Reason, "reason", "", "only refusals for this `REASON`, as --by reason shows it")
	f.StringVar(&q.ClientID, "client-id", "", "only devices with this client identifier `TEXT`")
	f.StringVar(&q.Username, "username", "", "only devices with this user name `TEXT`")
	f.StringVar(&q.Source, "source", "", "only devices from this `ADDRESS` or network")
	f.StringVar(&q.Cluster, "cluster", "", "only devices that belong to this `CLUSTER`")
	f.StringVar(&by, "by", "", "count refusals by `FIELD`: "+strings.Join(groupings, ", "))
	limits := addLimitFlags(c, "lines", usualLimit)
	registerClusterFlag(a, c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		q.Event = "refused"
		if q.Since < 0 {
			return usageError("--since must be more than 0")
		}
		if by != "" {
			return a.countRefusals(ctx, cl, q, strings.ReplaceAll(by, "-", "_"), limits)
		}
		list, err := listConnections(ctx, cl, q, limits)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(list)
		}
		var rows [][]string
		for _, r := range list.Items {
			rows = append(rows, []string{r.Last.UTC().Format(time.RFC3339), number(r.Count), r.ClientID, r.Username, r.Remote, r.Cluster, r.Reason, r.Cause})
		}
		header := []string{"LAST", "TIMES", "CLIENT ID", "USERNAME", "REMOTE", "CLUSTER", "REASON", "CAUSE"}
		if err := a.printTable("refusal list", header, rows, "USERNAME", "CLUSTER", "TIMES", "REMOTE", "REASON"); err != nil {
			return err
		}
		if list.More {
			a.noteMoreConnections("refusal list", "refusals", limits)
		}
		a.warnMissing(ctx, cl, "refusal list", list.Missing)
		return nil
	})
}

func (a *app) countRefusals(ctx context.Context, cl *client.Client, q client.ConnectionQuery, by string, limits *limitFlags) error {
	counts, err := cl.CountConnections(ctx, by, q)
	if err == nil && counts.More && (limits.all || limits.limit >= len(counts.Groups)) {
		q.All = true
		counts, err = cl.CountConnections(ctx, by, q)
	}
	if err != nil {
		return err
	}
	if a.output == outputJSON {
		return a.printJSON(counts)
	}
	var rows [][]string
	for _, g := range firstOf(a, "refusal list", "groups", limits, counts.Groups) {
		rows = append(rows, []string{g.Value, number(g.Count), number(g.Devices), g.Last.UTC().Format(time.RFC3339)})
	}
	err = a.printTable("refusal list", []string{strings.ToUpper(strings.ReplaceAll(by, "_", " ")), "TIMES", "DEVICES", "LAST"}, rows)
	if counts.Approximate {
		fmt.Fprintln(a.stderr, "turnout: refusal list: some gateways run an older release, so counts may be too high")
	}
	a.warnMissing(ctx, cl, "refusal list", counts.Missing)
	return err
}
