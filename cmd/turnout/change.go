package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) changeCommand() *cobra.Command {
	return group("change", "See what operators changed, and who did it", a.changeList())
}

func (a *app) changeList() *cobra.Command {
	var q client.ChangeQuery
	c := &cobra.Command{
		Use: "list", Short: "List what operators changed in the tables, the newest change first", Args: cobra.NoArgs,
		Long: `List what operators changed in the tables, the newest change first. All gateways keep the same last 10,000
changes, also across a restore, which adds an entry. The list omits refused requests, those without effect,
and automatic changes such as bindings and discovery. Of credentials and certificates it only says that they
changed. The defaults of a new or removed cluster appear only with --output json.

An import or another change of many devices is one entry, with the lowest and highest key. --device lists it
with "perhaps" if the key is in that range.

--device also lists each move, rebalance and revert that took the device, at the time when somebody started
it. The new node appears once the device has connected. A record keeps its last four moves. The answer says
"incomplete" if there were more, if records were removed or have expired, if a restored backup lacks the end
of a move, or if the move is older than the last 100 and the record has changed since.`,
		Example: `  turnout change list --since 12h
  turnout change list --by ops --device meter-17`,
	}
	f := c.Flags()
	f.DurationVar(&q.Since, "since", 0, "only changes in this `TIME` before now, for example 12h")
	f.StringVar(&q.By, "by", "", "only changes made with the token of this `NAME`")
	f.StringVar(&q.Device, "device", "", "only changes of the device with this `KEY`, its moves, and changes of many devices that may include it")
	f.StringVar(&q.Cluster, "cluster", "", "only changes of this `CLUSTER`, and of devices that were assigned to it or away from it")
	limits := addLimitFlags(c, "changes", usualLimit)
	registerClusterFlag(a, c)
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		if q.Since < 0 {
			return usageError("--since must be more than 0")
		}
		all, err := changes(ctx, cl, q, limits.most())
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			err = a.printJSON(all)
		} else {
			err = a.printTable("change list", []string{"TIME", "BY", "FROM", "OPERATION", "WHAT", "VALUES"}, changeRows(all.Items), "FROM")
		}
		if all.Incomplete != "" {
			fmt.Fprintf(a.stderr, "turnout: change list: incomplete: %s\n", oneLine(all.Incomplete))
		}
		if all.NextCursor != "" {
			a.moreMatch("change list", "changes")
		}
		return err
	})
}

// changes asks page by page until limit, 0 for no limit. It returns the pages as one. There are never more than 10 000.
func changes(ctx context.Context, cl *client.Client, q client.ChangeQuery, limit int) (client.ChangePage, error) {
	items := []client.Change{}
	for {
		q.Limit = pageSize
		if limit > 0 {
			q.Limit = min(pageSize, limit-len(items))
		}
		page, err := cl.ChangePage(ctx, q)
		if err != nil {
			return client.ChangePage{}, err
		}
		items = append(items, page.Items...)
		if page.NextCursor == "" || limit > 0 && len(items) >= limit {
			page.Items = items
			return page, nil
		}
		if page.NextCursor == q.Cursor {
			return client.ChangePage{}, errors.New("list changes: the gateway returned the same page again")
		}
		q.Cursor = page.NextCursor
	}
}

func changeRows(items []client.Change) [][]string {
	var rows [][]string
	for i := range items {
		c := &items[i]
		who := c.By
		if who == "" {
			who = "(no token)"
		}
		rows = append(rows, []string{c.Time.UTC().Format(time.RFC3339), who, c.From, c.Operation, changedThing(c), changedValues(c)})
	}
	return rows
}

// changedThing names what was changed.
func changedThing(c *client.Change) string {
	if d := c.Devices; d != nil {
		if d.First == d.Last {
			return d.First
		}
		text := number(d.New+d.Moved+d.Changed+d.Removed) + " devices, " + d.First + " to " + d.Last
		if c.Possibly {
			return "perhaps among " + text
		}
		return text
	}
	var parts []string
	for _, s := range []string{c.Cluster, c.Node, c.Device, c.Gateway, c.Name} {
		if s != "" {
			parts = append(parts, s)
		}
	}
	return strings.Join(parts, "/")
}

// usualSettings are those of a cluster for which nobody gave anything else. The history has every setting of a new or removed cluster.
var usualSettings = map[string]string{
	"driver": "emqx", "port": "1883", "weight": "1", "channel.topic": "devices/{key}/commands", "channel.qos": "1", "channel.max_bytes": "65536", "poll_seconds": "5",
	"remove_after": "12", "ring.algorithm": "1", "ring.partitions": "4093", "ring.replication": "40", "ring.load_percent": "125",
}

// isUsual reports whether a setting has its default. The default ring depends on when the cluster was added.
func isUsual(name, value string) bool {
	return value != "" && value == usualSettings[name] || name == "ring.algorithm" && value == "2" ||
		(name == "ring.replication" || name == "ring.load_percent") && value == "100"
}

// changedValues writes old and new values in one line.
func changedValues(c *client.Change) string {
	var parts []string
	for _, v := range c.Values {
		if c.Operation == "add cluster" && isUsual(v.Name, v.New) || c.Operation == "remove cluster" && isUsual(v.Name, v.Old) {
			continue
		}
		text := v.New
		switch {
		case v.Omitted == "secret":
			text = "changed"
		case v.Omitted != "":
			text = v.Omitted
		case v.Old != "" && v.New != "":
			text = v.Old + " → " + v.New
		case v.New == "" && c.Devices != nil:
			text = "none"
		case v.New == "":
			text = v.Old + " → none"
		}
		parts = append(parts, v.Name+": "+text)
	}
	if c.MoreValues > 0 {
		parts = append(parts, number(c.MoreValues)+" more")
	}
	return strings.Join(parts, ", ")
}
