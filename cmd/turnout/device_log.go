package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// followPause is the time between two questions of --follow.
const followPause = time.Second

// loggedIDBytes is how much of a client identifier the gateways keep.
const loggedIDBytes = 256

func (a *app) deviceLog() *cobra.Command {
	var follow bool
	c := &cobra.Command{
		Use: "log KEY", Short: "Show when a device connected, was refused or left, and why, on all gateways", Args: cobra.ExactArgs(1),
		Long: `Show when a device connected, was refused or left, and why, oldest first. KEY is the device key or the
client identifier. Repeated events share one line, with their number and the last time.

Each gateway keeps up to 16 lines per device in memory, and forgets them in a restart. A device that fails
before its CONNECT, for example in TLS, appears only in "turnout refusal list". Client identifiers that agree in their
first 256 bytes share one log.`,
	}
	c.Flags().BoolVar(&follow, "follow", false, "go on and print what happens, until Ctrl-C")
	limits := addLimitFlags(c, "lines", usualLimit)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		q := client.ConnectionQuery{Device: args[0][:min(len(args[0]), loggedIDBytes)], Limit: mostConnections(limits)}
		list, err := listConnections(ctx, cl, q, limits)
		if err != nil {
			return err
		}
		slices.Reverse(list.Items) // the oldest first, like any log
		if a.output == outputJSON {
			if err := a.printJSON(list); err != nil || !follow {
				return err
			}
		} else if len(list.Items) == 0 && !follow {
			a.warnMissing(ctx, cl, "device log", list.Missing)
			return fmt.Errorf("the gateways remember no connection of %s; look for its address in turnout refusal list: a device that fails before its CONNECT, for example in the TLS handshake, has no name there; for an accepted backend, use turnout application show", cell(args[0]))
		}
		t := a.newTable(connectionHeader, connectionExpendable...)
		if a.output != outputJSON {
			if err := t.print(connectionRows(list.Items)); err != nil {
				return err
			}
			a.noteHidden("device log", t)
			if list.More {
				a.noteMoreConnections("device log", "lines", limits)
			}
			a.warnMissing(ctx, cl, "device log", list.Missing)
		}
		if !follow {
			return nil
		}
		return a.followConnections(ctx, cl, q, list.Items, t)
	})
}

// followConnections prints what is new until ctx ends.
func (a *app) followConnections(ctx context.Context, cl *client.Client, q client.ConnectionQuery, seen []client.Connection, t *table) error {
	last := map[string]time.Time{} // by gateway, because their clocks differ
	fresh := func(items []client.Connection) (out []client.Connection) {
		for _, c := range items {
			if c.Last.After(last[c.Gateway]) {
				out = append(out, c)
			}
		}
		for _, c := range out {
			if c.Last.After(last[c.Gateway]) {
				last[c.Gateway] = c.Last
			}
		}
		return out
	}
	fresh(seen)
	tick := time.NewTicker(followPause)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil // Ctrl-C is how it ends
		case <-tick.C:
		}
		list, err := cl.Connections(ctx, q)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		slices.Reverse(list.Items)
		news := fresh(list.Items)
		if a.output != outputJSON {
			err = t.print(connectionRows(news))
		}
		for i := 0; a.output == outputJSON && i < len(news) && err == nil; i++ {
			err = a.printJSON(news[i])
		}
		if err != nil {
			return err
		}
	}
}

// mostConnections returns the limit of one answer. The gateways give no more than 1000.
func mostConnections(l *limitFlags) int {
	if n := l.most(); n > 0 && n < 1000 {
		return n
	}
	return 1000
}

var connectionHeader = []string{"LAST", "TIMES", "EVENT", "CLUSTER", "NODE", "GATEWAY", "REMOTE", "CLIENT ID", "CAUSE"}

// connectionExpendable are columns that a narrow terminal can do without.
var connectionExpendable = []string{"REMOTE", "GATEWAY", "CLUSTER", "TIMES", "CLIENT ID", "NODE"}

func connectionRows(items []client.Connection) [][]string {
	var rows [][]string
	for _, c := range items {
		gateway := c.GatewayName
		if gateway == "" {
			gateway = c.Gateway
		}
		rows = append(rows, []string{
			c.Last.UTC().Format(time.RFC3339), number(c.Count), c.Event, c.Cluster, c.Node, gateway, c.Remote, c.ClientID, causeOf(&c),
		})
	}
	return rows
}

// causeOf writes the cause and, for a device that a broker accepted in the end, the nodes that did not.
func causeOf(c *client.Connection) string {
	if c.Event != "connected" || len(c.Attempts) == 0 {
		return c.Cause
	}
	var failed []string
	for _, t := range c.Attempts {
		failed = append(failed, t.Node+": "+t.Cause)
	}
	return "after " + strings.Join(failed, "; ")
}

// lastRefusal returns the latest refusal of a device in words, "" if the gateways remember none or are too old to say.
func lastRefusal(ctx context.Context, cl *client.Client, key string) string {
	list, err := cl.Connections(ctx, client.ConnectionQuery{Device: key, Event: "refused", Limit: 1})
	if err != nil || len(list.Items) == 0 {
		return ""
	}
	c := &list.Items[0]
	text := fmt.Sprintf("%s: %s", c.Last.UTC().Format(time.RFC3339), c.Cause)
	if later, err := cl.Connections(ctx, client.ConnectionQuery{Device: key, Event: "connected", Limit: 1}); err == nil && len(later.Items) > 0 && later.Items[0].Last.After(c.Last) {
		text += "; it has connected since"
	}
	return text
}
