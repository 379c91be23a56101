package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) deviceCommand() *cobra.Command {
	g := group("device", "Assign, block and list devices, and send them commands",
		a.deviceAssign(), a.deviceBlock("block", "Refuse a device", true), a.deviceBlock("unblock", "Let a blocked device connect again", false),
		a.devicePin(), a.deviceGet(), a.deviceRoute(), a.deviceLog(), a.deviceTrace(), a.deviceList(), a.deviceRemove(),
		a.deviceImport(), a.deviceExport(), a.deviceCommandVerb(), a.deviceOffenders())
	g.Long = "Assign, block and list devices, and send them commands. KEY is the device key, 1 to 256 bytes of UTF-8."
	return g
}

func (a *app) deviceAssign() *cobra.Command {
	var pin string
	var strict bool
	c := &cobra.Command{
		Use: "assign KEY CLUSTER", Short: "Assign a device to a broker cluster, and optionally to one of its nodes", Args: cobra.ExactArgs(2),
		Long:              deviceAssignHelp,
		ValidArgsFunction: a.completeCluster(1),
	}
	c.Flags().StringVar(&pin, "pin", "", "pin the device to this `NODE` of the cluster; an empty name removes the pin")
	c.Flags().BoolVar(&strict, "strict", false, "refuse the device while its pinned node is unavailable, instead of using another node")
	k := addCloseFlags(c)
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		order, err := k.order(c.Flags().Changed)
		if err != nil {
			return err
		}
		patch := client.DevicePatch{Cluster: &args[1], Close: order}
		if c.Flags().Changed("pin") {
			patch.Pin = &pin
		}
		if c.Flags().Changed("strict") {
			patch.PinStrict = &strict
		}
		done := fmt.Sprintf("device %s assigned to %s", cell(args[0]), cell(args[1]))
		return a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			return cl.PatchDevice(ctx, args[0], patch, o)
		})
	})
}

func (a *app) deviceBlock(verb, short string, blocked bool) *cobra.Command {
	c := &cobra.Command{Use: verb + " KEY", Short: short, Args: cobra.ExactArgs(1)}
	k := &closeFlags{}
	var length time.Duration
	if blocked {
		c.Long = deviceBlockHelp
		k = addCloseFlags(c)
		c.Flags().DurationVar(&length, "for", 0, "end the block after this `DURATION`, such as 30m or 48h")
	}
	s := a.addSelection(c, cobra.NoArgs)
	w := addChangeFlags(c, "")
	// Unblocking reads the record first, and the write needs a leader anyway.
	c.PreRun = func(*cobra.Command, []string) { a.conn.consistent = !blocked }
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		order, err := k.order(c.Flags().Changed)
		if err != nil {
			return err
		}
		if c.Flags().Changed("for") && (length < time.Second || length > 365*24*time.Hour) {
			return usageError("--for must be from 1s to 8760h; leave it out for a block without an end")
		}
		if s.many() {
			return a.blockMany(ctx, cl, s, blocked, length, order, w)
		}
		var version uint64
		if !blocked { // a mistyped key must not make a record and leave the device blocked
			d, err := cl.Device(ctx, args[0])
			if err != nil {
				return err
			}
			version = d.Version
		}
		known := !blocked || a.hasRecord(ctx, cl, args[0])
		done := fmt.Sprintf("device %s %sed", cell(args[0]), verb)
		if length > 0 {
			done += describeBlockLength(ctx, cl, args[0], length)
		}
		patch := client.DevicePatch{Blocked: &blocked, BlockSeconds: uint32(length.Seconds()), Close: order}
		err = a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
			o.IfMatch = version
			return cl.PatchDevice(ctx, args[0], patch, o)
		})
		if err != nil || !blocked || w.dry {
			return err
		}
		a.noteBlocked(ctx, cl, args[0], known, order)
		return nil
	})
}

func (a *app) deviceGet() *cobra.Command {
	c := &cobra.Command{
		Use: "get KEY", Short: "Show the record of a device", Args: cobra.ExactArgs(1),
		Long: deviceGetHelp,
	}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		d, err := cl.Device(ctx, args[0])
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(d)
		}
		fields := []field{
			{"key", d.Key}, {"cluster", d.Cluster}, {"origin", d.Origin}, {"pin", nodeRef(d.Pin)}, {"strict", yes(d.PinStrict)},
			{"binding", nodeRef(d.Binding)}, {"blocked", describeBlock(d)}, {"enforce", closeOrder(d.Enforce)}, {"seen", seenAgo(d.SeenDaysAgo)},
			{"version", number(d.Version)},
		}
		if d.Shared != nil {
			for _, o := range d.Shared.Others {
				fields = append(fields, field{"other tenant", o.Cluster + "/" + nodeRef(o.Binding) + ", rule: " + cmp.Or(o.Rule, "none")})
			}
		}
		return a.printFields(append(fields, listMoveFields(d.Moves)...))
	})
}

// seenAgo writes when the binding of a device was last confirmed; nothing without one.
func seenAgo(days *uint32) string {
	switch {
	case days == nil:
		return ""
	case *days == 0:
		return "today"
	case *days == 1:
		return "1 day ago"
	}
	return fmt.Sprintf("%d days ago", *days)
}

// nodeRef writes a node that a record names; one that is gone has only a number left.
func nodeRef(n *client.NodeRef) string {
	if n != nil && n.Gone {
		return fmt.Sprintf("gone (id %d)", n.ID)
	}
	return n.String()
}

func (a *app) deviceRoute() *cobra.Command {
	var clientID, username, commonName, listener, serverName, source, protocol string
	c := &cobra.Command{
		Use: "route KEY", Short: "Explain where the gateway would send a device now", Args: cobra.ExactArgs(1),
		Long: deviceRouteHelp,
	}
	c.Flags().StringVar(&clientID, "client-id", "", "client identifier `TEXT` of the CONNECT")
	c.Flags().StringVar(&username, "username", "", "user name `TEXT` of the CONNECT")
	c.Flags().StringVar(&commonName, "certificate-cn", "", "common `NAME` of the device's certificate")
	c.Flags().StringVar(&listener, "listener", "", "`NAME` of the listener that the device connects to")
	c.Flags().StringVar(&serverName, "server-name", "", "server `NAME` in the TLS handshake of the device (SNI)")
	c.Flags().StringVar(&source, "source", "", "`ADDRESS` that the device connects from")
	choiceFlag(c, &protocol, "protocol", "", "version of MQTT that the device speaks", "3.1", "3.1.1", "5.0")
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		var q client.ExplainQuery
		for name, f := range map[string]struct {
			to   **string
			from *string
		}{"listener": {&q.Listener, &listener}, "server-name": {&q.ServerName, &serverName}, "source": {&q.Source, &source}, "protocol": {&q.Protocol, &protocol}} {
			if c.Flags().Changed(name) {
				*f.to = f.from
			}
		}
		if c.Flags().Changed("certificate-cn") {
			q.CertificateCN = &commonName
		}
		if c.Flags().Changed("client-id") {
			q.ClientID = &clientID
		}
		if c.Flags().Changed("username") {
			q.Username = &username
		}
		e, err := cl.Explain(ctx, args[0], q)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(e)
		}
		if err := a.printExplanation(e); err != nil {
			return err
		}
		if last := lastRefusal(ctx, cl, args[0]); last != "" {
			fmt.Fprintln(a.stdout)
			return a.printFields([]field{{"last refusal", last}})
		}
		return nil
	})
}

func (a *app) printExplanation(e client.Explanation) error {
	fields := []field{
		{"key", e.Key}, {"verdict", e.Verdict}, {"reason", e.Reason}, {"detail", e.Detail}, {"cluster", e.Cluster}, {"rule", e.Rule},
		{"recorded", yes(e.Recorded)}, {"would bind", yes(e.WouldBind)}, {"index", number(e.Index)},
	}
	if k := e.DerivedKey; k != nil && *k == "" {
		fields = append(fields, field{"key of the CONNECT", "(empty: the device is routed but not recorded)"})
	} else if k != nil {
		fields = append(fields, field{"key of the CONNECT", *k})
	}
	if err := a.printFields(append(fields, listMoveFields(e.Moves)...)); err != nil || len(e.Nodes) == 0 {
		return err
	}
	fmt.Fprintln(a.stdout)
	header := []string{"TRY", "NODE", "ADDRESS", "STATE", "DRAINING", "REASON"}
	troubled := slices.ContainsFunc(e.Nodes, func(n client.ExplainNode) bool { return n.Problem != "" })
	if troubled {
		header = append(header, "PROBLEM")
	}
	var rows [][]string
	for i, n := range e.Nodes {
		row := []string{number(i + 1), n.Name, n.Address, n.State, yes(n.Draining), n.Reason}
		if troubled {
			row = append(row, n.Problem)
		}
		rows = append(rows, row)
	}
	return a.printTable("device route", header, rows)
}

// pageSize is the number of devices in one request.
const pageSize = 1000

func (a *app) deviceList() *cobra.Command {
	var q client.DeviceQuery
	c := &cobra.Command{
		Use: "list", Short: "List devices", Args: cobra.NoArgs,
		Long: `List devices. The order is always the same, on every gateway, but it is not that of the keys. With a filter, including --prefix, the
gateway looks at all devices. With --order or --connected it does so for each 1000 devices that it lists, and reports the total.`,
	}
	f := c.Flags()
	f.StringVar(&q.Cluster, "cluster", "", "only devices of this `CLUSTER`")
	f.StringVar(&q.Prefix, "prefix", "", "only devices whose key begins with `TEXT`")
	f.StringVar(&q.Contains, "contains", "", "only devices with `TEXT` anywhere in the key; letter case counts")
	f.BoolVar(&q.Connected, "connected", false, "only devices that are connected now")
	choiceFlag(c, &q.Order, "order", "", "sort by key", "asc", "desc")
	limits := addLimitFlags(c, "matching devices", usualLimit)
	registerClusterFlag(a, c)
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		limit := limits.most()
		if a.output == outputJSON {
			return a.listDevicesJSON(ctx, cl, q, limit)
		}
		return a.listDevices(ctx, cl, q, limit)
	})
}

// registerClusterFlag completes --cluster.
func registerClusterFlag(a *app, c *cobra.Command) {
	complete := func(c *cobra.Command, _ []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return a.completeCluster(0)(c, nil, prefix)
	}
	if err := c.RegisterFlagCompletionFunc("cluster", complete); err != nil {
		panic("the caller has the flag: " + err.Error())
	}
}

// pages asks for devices page by page until limit (0 for no limit) is reached. Each page is handed over as it comes, so a long list needs no
// memory. It reports the cursor of what was left.
func pages(ctx context.Context, cl *client.Client, q client.DeviceQuery, limit int, each func(client.DevicePage) error) (next string, err error) {
	for got := 0; ; {
		q.Limit = pageSize
		if limit > 0 {
			q.Limit = min(pageSize, limit-got)
		}
		page, err := cl.DevicePage(ctx, q)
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
			return "", errors.New("list devices: the gateway returned the same page again")
		}
		q.Cursor = page.NextCursor
	}
}

// listDevices prints a table page by page.
func (a *app) listDevices(ctx context.Context, cl *client.Client, q client.DeviceQuery, limit int) error {
	t := a.newTable([]string{"KEY", "CLUSTER", "ORIGIN", "PIN", "BINDING", "BLOCKED"}, "ORIGIN")
	var total *int
	var missing []string
	next, err := pages(ctx, cl, q, limit, func(page client.DevicePage) error {
		total, missing = page.Total, merge(missing, page.Missing)
		var rows [][]string
		for _, d := range page.Items {
			pin := nodeRef(d.Pin)
			if d.PinStrict && pin != "" {
				pin += " strict"
			}
			rows = append(rows, []string{d.Key, d.Cluster, d.Origin, pin, nodeRef(d.Binding), describeBlock(d)})
		}
		return t.print(rows)
	})
	a.noteHidden("device list", t)
	a.warnMissing(ctx, cl, "device list", missing)
	if total != nil {
		fmt.Fprintf(a.stderr, "turnout: device list: %s in all\n", counted(*total, "device"))
	}
	if err == nil && next != "" {
		a.moreMatch("device list", "devices")
	}
	return err
}

// listDevicesJSON prints one page object that holds all that was asked for, piece by piece.
func (a *app) listDevicesJSON(ctx context.Context, cl *client.Client, q client.DeviceQuery, limit int) error {
	separator := "{\n  \"items\": ["
	var total *int
	var missing []string
	next, err := pages(ctx, cl, q, limit, func(page client.DevicePage) error {
		total, missing = page.Total, merge(missing, page.Missing)
		for _, d := range page.Items {
			text, err := indentJSON(d, "    ")
			if err != nil {
				return err
			}
			if _, err := fmt.Fprintf(a.stdout, "%s\n    %s", separator, text); err != nil {
				return err
			}
			separator = ","
		}
		return nil
	})
	if err != nil {
		return err // what was printed is not complete JSON, so nobody takes it for the whole
	}
	if separator != "," {
		_, err = fmt.Fprintf(a.stdout, "%s]", separator)
	} else {
		_, err = fmt.Fprint(a.stdout, "\n  ]")
	}
	if err == nil && next != "" {
		_, err = fmt.Fprintf(a.stdout, ",\n  \"next_cursor\": %q", next)
	}
	if err == nil && total != nil {
		_, err = fmt.Fprintf(a.stdout, ",\n  \"total\": %d", *total)
	}
	if err == nil && len(missing) > 0 {
		ids, _ := indentJSON(missing, "  ") // strings always encode
		_, err = fmt.Fprintf(a.stdout, ",\n  \"missing\": %s", ids)
	}
	if err == nil {
		_, err = fmt.Fprintln(a.stdout, "\n}")
	}
	return err
}
