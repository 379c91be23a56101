package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) sessionTop() *cobra.Command {
	q := client.RankingQuery{Count: "bytes"}
	var total bool
	by := "both"
	c := &cobra.Command{
		Use: "top", Short: "Rank live connections by traffic", Args: cobra.NoArgs,
		Long: `Measure all connections for a moment, and list the busiest. IN is from the device, OUT is to it, and SHARE
is the part of all traffic that matches the filters. Bytes are whole MQTT packets; messages are PUBLISH
packets.

The ranking omits applications, idle connections and those that end meanwhile. For devices that report
rarely, use a longer --window or --total.

--count connects ranks devices by their connects, accepted or refused. It adds up the 1000 busiest devices
in each gateway's connection log; a gateway without that log counts as missing.`,
		Example: `  turnout connection top --count messages --by in
  turnout connection top --count connects --window 20s`,
	}
	f := c.Flags()
	f.StringVar(&q.Cluster, "cluster", "", "only connections in this `CLUSTER`")
	f.StringVar(&q.Node, "node", "", "only connections on this `NODE` of the cluster")
	f.StringVar(&q.Gateway, "gateway", "", "only connections through the gateway with this `ID`")
	f.DurationVar(&q.Window, "window", 2*time.Second, "measure for this `DURATION`, at most 20s")
	f.BoolVar(&total, "total", false, "rank by the totals since each connection began, or by all connects in the log")
	f.IntVar(&q.Limit, "limit", 20, "at most `NUMBER` connections, up to 1000")
	choiceFlag(c, &by, "by", "", "direction that decides the rank", "both", "in", "out")
	choiceFlag(c, &q.Count, "count", "", "what to count", "bytes", "messages", "connects")
	c.MarkFlagsMutuallyExclusive("window", "total")
	registerClusterFlag(a, c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		switch {
		case q.Limit < 1:
			return usageError("--limit must be at least 1")
		case q.Window < 0:
			return usageError("--window must not be negative")
		case q.Count == "connects" && by != "both":
			return usageError("connects have no direction; leave out --by")
		case total:
			q.Window = 0
		}
		q.By = map[string]string{"in": "from_device", "out": "to_device"}[by]
		ranking, err := cl.RankSessions(ctx, q)
		if p, ok := errors.AsType[*client.Problem](err); ok && p.Code == client.CodeNotFound {
			return errors.New("this gateway runs an older release that cannot rank connections; use an upgraded one")
		}
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(ranking)
		}
		defer a.warnUnranked(ctx, cl, &ranking)
		return a.printRanking(&ranking, q.Count)
	})
}

func (a *app) printRanking(r *client.SessionRanking, count string) error {
	unit := ""
	if r.WindowSeconds > 0 {
		unit = "/s"
	}
	format := func(n float64) string {
		if count == "bytes" {
			return scaledBytes(n) + unit
		}
		return strconv.FormatFloat(math.Round(100*n)/100, 'f', -1, 64) + unit
	}
	if count == "connects" {
		return a.printConnects(r, format)
	}
	var rows [][]string
	for _, s := range r.Items {
		rows = append(rows, []string{
			s.Key, format(s.TrafficFromDevice), format(s.TrafficToDevice),
			fmt.Sprintf("%.1f%%", 100*s.Traffic/r.Traffic), s.Cluster, nodeRef(s.Node), cmp.Or(s.GatewayName, s.Gateway),
			s.ClientID, s.Remote, s.Since.UTC().Format(time.RFC3339), s.ID,
		})
	}
	if len(rows) == 0 {
		const text = "turnout: session top: no traffic in %s; connections that have ended do not count, so also try --count connects\n"
		fmt.Fprintf(a.stderr, text, counted(r.Sessions, "connection"))
		return nil
	}
	header := []string{"KEY", "IN", "OUT", "SHARE", "CLUSTER", "NODE", "GATEWAY", "CLIENT ID", "REMOTE", "SINCE", "ID"}
	return a.printTable("session top", header, rows, "ID", "SINCE", "CLIENT ID", "REMOTE", "NODE", "GATEWAY")
}

func (a *app) printConnects(r *client.SessionRanking, format func(float64) string) error {
	var rows [][]string
	for _, s := range r.Items {
		rows = append(rows, []string{
			s.Key, format(s.Traffic), format(s.Refused), fmt.Sprintf("%.1f%%", 100*s.Traffic/r.Traffic), s.Cluster,
			s.ClientID, s.Remote, s.Since.UTC().Format(time.RFC3339),
		})
	}
	if len(rows) == 0 {
		fmt.Fprintln(a.stderr, "turnout: session top: no connects in this time")
		return nil
	}
	header := []string{"KEY", "CONNECTS", "REFUSED", "SHARE", "CLUSTER", "CLIENT ID", "REMOTE", "LAST"}
	return a.printTable("session top", header, rows, "LAST", "CLIENT ID")
}

// warnUnranked names the gateways whose sessions are not in the ranking.
func (a *app) warnUnranked(ctx context.Context, cl *client.Client, r *client.SessionRanking) {
	if len(r.Outdated) > 0 {
		fmt.Fprintf(a.stderr, "turnout: session top: the ranking is incomplete; upgrade %s to include the connections there\n",
			cells(gatewayNames(ctx, cl, r.Outdated)))
	}
	isOutdated := func(id string) bool { return slices.Contains(r.Outdated, id) }
	a.warnMissing(ctx, cl, "session top", slices.DeleteFunc(slices.Clone(r.Missing), isOutdated))
}
