package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) topCommand() *cobra.Command {
	q := client.SeriesQuery{Since: time.Hour}
	var follow bool
	var by string
	c := &cobra.Command{
		Use: "top", Short: "Show connections, connects, CONNACK times and load of all gateways over the last hour", Args: cobra.NoArgs,
		Long: `Show connections (as "sessions"), connects by result, time to CONNACK, messages, and the load of the
gateways, with a chart of the last hour. Each bar is the highest value of its time, from 0 to HIGHEST. A dot
is a time without a value, for example because no gateway ran or nobody connected.

Each gateway keeps these values in memory until it restarts, in steps of 10 s for an hour and of one minute
for a day. The clocks of the gateways should agree.`,
	}
	f := c.Flags()
	f.DurationVar(&q.Since, "since", q.Since, "show this `TIME` before now, up to 24h")
	f.BoolVar(&follow, "follow", false, "go on and show what is new every 10 seconds, until Ctrl-C")
	choiceFlag(c, &by, "by", "", "show each gateway by itself", "gateway")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		if q.Since < 10*time.Second || q.Since > 24*time.Hour {
			return usageError("--since must be 10s to 24h")
		}
		q.ByGateway = by != ""
		for {
			list, err := cl.Series(ctx, q)
			if follow && ctx.Err() != nil {
				return nil // Ctrl-C is how it ends
			}
			if err != nil {
				return err
			}
			if err := a.printTop(ctx, cl, &list, &q, follow); err != nil || !follow {
				return err
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(untilNews(&list, time.Now())):
			}
		}
	})
}

// untilNews returns the time until the gateways have the next step.
func untilNews(l *client.SeriesList, now time.Time) time.Duration {
	steps := 0
	if len(l.Items) > 0 {
		steps = len(l.Items[0].Values)
	}
	step := time.Duration(l.StepSeconds) * time.Second
	next := l.Start.Add(time.Duration(steps+1)*step + time.Second)
	return min(max(next.Sub(now), followPause), 10*time.Second)
}

// clearScreen moves the cursor to the top left corner and clears what is below.
const clearScreen = "\x1b[H\x1b[J"

func (a *app) printTop(ctx context.Context, cl *client.Client, l *client.SeriesList, q *client.SeriesQuery, again bool) error {
	if a.output == outputJSON {
		return a.printJSON(l)
	}
	terminal := a.columns
	if terminal == 0 {
		terminal = terminalColumns(a.stdout)
	}
	if again && terminal > 0 {
		if _, err := io.WriteString(unguarded(a.stdout), clearScreen); err != nil {
			return err
		}
	}
	header := []string{"FIGURE", "OF", "GATEWAY", "NOW", "HIGHEST", "TOTAL", "LAST " + strings.ToUpper(shortTime(q.Since))}
	var rows [][]string
	for i := range l.Items {
		rows = append(rows, topRow(&l.Items[i], l.StepSeconds))
	}
	if !q.ByGateway {
		header = slices.Delete(header, 2, 3)
		for i := range rows {
			rows[i] = slices.Delete(rows[i], 2, 3)
		}
	}
	width := chartWidth(header, rows, terminal)
	for i := range rows {
		rows[i] = append(rows[i], chart(l.Items[i].Values, width))
	}
	err := a.printTable("top", header, rows, "TOTAL", "HIGHEST")
	a.warnMissing(ctx, cl, "top", l.Missing)
	return err
}
