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

func (a *app) sessionCommand() *cobra.Command {
	c := group("session", "List, find and close the connections of devices (alias: connection)",
		a.sessionList(), a.sessionTop(), a.sessionFind(), a.sessionShow(), a.sessionClose(), a.sessionDelete(),
		a.sessionDuplicates())
	c.Aliases = []string{"connection"}
	c.Long = `List, find and close the live connections of devices on all gateways. "turnout connection" is the same
command. Only "delete" concerns the MQTT session that a broker stores.

The gateway that you ask waits 2 s for the others, and names those that do not answer ("unknown" if it has
not joined yet). If connections were to be closed, the exit code is then 1.`
	return c
}

func (a *app) sessionList() *cobra.Command {
	var q client.SessionQuery
	c := &cobra.Command{
		Use: "list", Short: "List live connections", Args: cobra.NoArgs,
		Long: `List live connections, ordered by gateway. One that begins or ends meanwhile may be missing. IN and OUT are
bytes from and to the device. An ID outlives a hand-over, but not a restart of its gateway.

For totals, see the column SESSIONS of "gateway list", "cluster list" and "cluster node list".`,
	}
	f := c.Flags()
	f.StringVar(&q.Cluster, "cluster", "", "only connections in this `CLUSTER`")
	f.StringVar(&q.Node, "node", "", "only connections on this `NODE` of the cluster")
	f.StringVar(&q.Gateway, "gateway", "", "only connections through the gateway with this `ID`")
	f.StringVar(&q.Device, "device", "", "only connections of the device with this `KEY`")
	limits := addLimitFlags(c, "matching connections", usualLimit)
	registerClusterFlag(a, c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		limit := limits.most()
		t := a.newTable(sessionHeader, sessionExpendable...)
		list := client.SessionPage{Items: []client.Session{}}
		var missing []string
		next, err := sessionPages(ctx, cl, q, limit, func(page client.SessionPage) error {
			missing = merge(missing, page.Missing)
			if a.output == outputJSON {
				list.Items = append(list.Items, page.Items...)
				return nil
			}
			return t.print(sessionRows(page.Items))
		})
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			list.NextCursor, list.Coverage = next, client.Coverage{Partial: len(missing) > 0, Missing: missing}
			return a.printJSON(list)
		}
		a.noteHidden("session list", t)
		if next != "" {
			a.moreMatch("session list", "connections")
		}
		a.warnMissing(ctx, cl, "session list", missing)
		return nil
	})
}

// maxSessionPages is the largest number of pages of one list, so that a faulty gateway cannot keep the command running for ever.
const maxSessionPages = 100_000

// sessionPages asks for sessions page by page until limit (0 for no limit) is reached, and reports the cursor of what was left.
func sessionPages(ctx context.Context, cl *client.Client, q client.SessionQuery, limit int, each func(client.SessionPage) error) (next string, err error) {
	got := 0
	for range maxSessionPages {
		q.Limit = pageSize
		if limit > 0 {
			q.Limit = min(pageSize, limit-got)
		}
		page, err := cl.SessionPage(ctx, q)
		if err != nil {
			return "", err
		}
		if err := each(page); err != nil {
			return "", err
		}
		got += len(page.Items)
		if page.NextCursor == "" || limit > 0 && got >= limit {
			return page.NextCursor, nil
		}
		if page.NextCursor == q.Cursor {
			return "", errors.New("list sessions: the gateway returned the same page again")
		}
		q.Cursor = page.NextCursor
	}
	return "", errors.New("list sessions: too many pages")
}

// merge adds to ids those of more that it lacks.
func merge(ids, more []string) []string {
	for _, id := range more {
		known := false
		for _, have := range ids {
			known = known || have == id
		}
		if !known {
			ids = append(ids, id)
		}
	}
	return ids
}

// warnMissing says that an answer is not about all gateways.
func (a *app) warnMissing(ctx context.Context, cl *client.Client, verb string, missing []string) {
	if len(missing) == 0 {
		return
	}
	fmt.Fprintf(a.stderr, "turnout: %s: no answer from %s; what is known there is missing from this result\n", verb, cells(gatewayNames(ctx, cl, missing)))
}

func cells(ids []string) string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = cell(id)
	}
	return strings.Join(out, ", ")
}

var sessionHeader = []string{"KEY", "CLIENT ID", "CLUSTER", "NODE", "GATEWAY", "REMOTE", "MQTT", "SINCE", "IN", "OUT", "ID"}

// sessionExpendable are columns that a narrow terminal can do without.
var sessionExpendable = []string{"OUT", "IN", "MQTT", "ID", "CLIENT ID", "SINCE", "REMOTE", "GATEWAY", "NODE"}

func sessionRows(sessions []client.Session) [][]string {
	var rows [][]string
	for _, s := range sessions {
		gateway := s.GatewayName
		if gateway == "" {
			gateway = s.Gateway
		}
		rows = append(rows, []string{
			s.Key, s.ClientID, s.Cluster, nodeRef(s.Node), gateway, s.Remote, s.Protocol, s.Since.UTC().Format(time.RFC3339),
			number(s.FromDevice), number(s.ToDevice), s.ID,
		})
	}
	return rows
}

func (a *app) sessionFind() *cobra.Command {
	c := &cobra.Command{Use: "find KEY", Short: "Find the live connections of a device; the exit code is 1 if there is none", Args: cobra.ExactArgs(1)}
	return a.deviceSessionsCommand(c, func(sessions []client.Session) error {
		return a.printTable("session find", sessionHeader, sessionRows(sessions), sessionExpendable...)
	})
}

// deviceSessionsCommand makes c show the sessions of the device in its argument, and fail if there is none.
func (a *app) deviceSessionsCommand(c *cobra.Command, show func([]client.Session) error) *cobra.Command {
	verb := "session " + c.Name()
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		page, err := cl.DeviceSessions(ctx, args[0])
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			err = a.printJSON(page)
		} else if len(page.Items) > 0 {
			err = show(page.Items)
		}
		if err != nil {
			return err
		}
		if page.NextCursor != "" && a.output != outputJSON {
			fmt.Fprintln(a.stderr, "turnout: "+verb+": the device has more connections; use session list --device to see them")
		}
		switch {
		case len(page.Items) > 0:
			a.warnMissing(ctx, cl, verb, page.Missing)
			return nil
		case page.Partial:
			return fmt.Errorf("no connection found, but there was no answer from %s", cells(gatewayNames(ctx, cl, page.Missing)))
		}
		return errors.New("the device is not connected")
	})
}

func modeFlag(c *cobra.Command) *string {
	mode := "close"
	choiceFlag(c, &mode, "mode", "", "close: the broker publishes the device's will; disconnect: it does not", "close", "disconnect")
	return &mode
}

func (a *app) sessionClose() *cobra.Command {
	var id string
	c := &cobra.Command{
		Use: "close [KEY]", Short: "Close the connections of a device, or one connection; the device can reconnect", Args: cobra.MaximumNArgs(1),
		Long: `Close the connections of a device, or one connection. The device can reconnect unless you block it.

With --mode close, the broker publishes the device's will. With --mode disconnect, both sides get a
DISCONNECT, which suppresses the will. The gateway first sends a TCP keepalive probe and waits up to 3 s for
anything from the device. Without an answer, the broker gets no DISCONNECT and publishes the will. Moves
with --close disconnect, and gateways that drain or stop, do the same.

The probe can be wrong. A device whose radio sleeps counts as dead. A device counts as alive if only its
software hangs, if a load balancer answers for it, or if the gateway runs on macOS.

Connections end at the rate of "turnout settings set --close-rate", and the command fails while closing is
stopped. One run closes at most 1000 connections of a key on each gateway.`,
		Example: `  turnout connection close meter-1 --mode disconnect`,
	}
	c.Flags().StringVar(&id, "id", "", "close only the connection with this `ID`, which session list shows")
	mode := modeFlag(c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		var res client.ClosedSessions
		var err error
		switch {
		case (id == "") == (len(args) == 0):
			return usageError("needs either KEY or --id")
		case id != "":
			res, err = cl.CloseSession(ctx, id, *mode)
		default:
			res, err = cl.CloseDeviceSessions(ctx, args[0], *mode)
		}
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return errors.Join(a.printJSON(res), notAllClosed(ctx, cl, res.Coverage))
		}
		fmt.Fprintln(a.stdout, sessionsClosing(res.Closed))
		if res.More {
			fmt.Fprintln(a.stderr, "turnout: session close: the device has more connections; run the command again")
		}
		return notAllClosed(ctx, cl, res.Coverage)
	})
}

// sessionsClosing does not say that the sessions are closed: the gateways may close them later, at their rate.
func sessionsClosing(n int) string { return "closing " + counted(n, "connection") }

// notAllClosed is the error of closing sessions if a gateway did not answer: the device may still be connected there.
func notAllClosed(ctx context.Context, cl *client.Client, c client.Coverage) error {
	if !c.Partial {
		return nil
	}
	return fmt.Errorf("no answer from %s; connections there may still be open", cells(gatewayNames(ctx, cl, c.Missing)))
}

// maxPairs is how many duplicates a gateway finds at once.
const maxPairs = 1000

func (a *app) sessionDuplicates() *cobra.Command {
	var end bool
	c := &cobra.Command{
		Use: "duplicates", Short: "Find devices that are connected to two broker nodes, and close the older connections", Args: cobra.NoArgs,
		Long: `Find connections with the same client identifier and key at two nodes. They remain if a gateway was
unreachable or takeover was off. Without --close, they stay open.

The gateways' clocks decide which is older. Devices without a key or client identifier have no duplicates.
The search reads every connection, which takes seconds if there are millions. --all finds up to 20,000
pairs.`,
	}
	c.Flags().BoolVar(&end, "close", false, "close the older connection of each pair")
	limits := addLimitFlags(c, "pairs", usualLimit)
	mode := modeFlag(c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		limit := limits.most()
		if limit == 0 {
			limit = maxPairs
		}
		dry := !end
		request := client.DuplicatesRequest{DryRun: &dry, Mode: *mode, Limit: limit, AllPairs: limits.all}
		res, err := cl.Duplicates(ctx, request)
		if request.AllPairs && isRequestTooNew(err) {
			request.AllPairs = false
			res, err = cl.Duplicates(ctx, request)
		}
		if err != nil {
			return err
		}
		var partly error
		if end {
			partly = notAllClosed(ctx, cl, res.Coverage)
		}
		if a.output == outputJSON {
			return errors.Join(a.printJSON(res), partly)
		}
		var rows [][]string
		for _, p := range res.Pairs {
			n, o := p.Newer, p.Older
			rows = append(rows, []string{
				o.Key, o.ClientID, o.Cluster, o.Since.UTC().Format(time.RFC3339), o.ID, n.Cluster, n.Since.UTC().Format(time.RFC3339), n.ID, yes(p.Closed),
			})
		}
		if err := a.printTable("session duplicates", []string{"KEY", "CLIENT ID", "OLDER CLUSTER", "SINCE", "ID", "NEWER CLUSTER", "SINCE", "ID", "CLOSED"}, rows); err != nil {
			return err
		}
		if end {
			fmt.Fprintln(a.stdout, sessionsClosing(res.Closed))
		}
		if res.More {
			fmt.Fprintln(a.stderr, "turnout: session duplicates: there may be more; run the command again or raise --limit")
		}
		if !end {
			a.warnMissing(ctx, cl, "session duplicates", res.Missing)
		}
		return partly
	})
}
