package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) alarmCommand() *cobra.Command {
	return group("alarm", "See what was wrong, when and why", a.alarmHistory())
}

func (a *app) alarmHistory() *cobra.Command {
	var q client.AlarmHistoryQuery
	c := &cobra.Command{
		Use: "history", Short: "List past and present problems with start, end and cause", Args: cobra.NoArgs,
		Long: `List alarms, unusable or draining nodes, failed discovery, lost gateways and times without a leader, the
latest first. Consequences are listed below their cause. Times are UTC by each gateway's clock. Gateways
look once a second, so they can miss a shorter problem.

  still active    "turnout status" says what to do
  end unknown     its gateway is gone, there is no leader, or a process or leader is less than 90 s old
  ended between   it ended while no gateway could see it
  on and off      it came and went; the cause is the last one
  seen by         who recorded it; a gateway that alone saw no quorum was cut off

Each gateway keeps up to 800 entries for 30 days, in alarm-history in its data directory, and drops the
oldest ended ones first. Two others keep a copy, which is used if it does not answer. Backups do not contain
the history. A gateway starts without a damaged history file, and logs a warning.

A problem that returns within two minutes continues its entry. Beyond 20 entries of one problem, the closest
are joined. A crash can lose the last 5 s, or the last minute of a problem that comes and goes.`,
		Example: `  turnout alarm history --at 10m
  turnout alarm history --since 168h --cluster west`,
	}
	f := c.Flags()
	f.DurationVar(&q.Since, "since", 0, "only problems in this `TIME` before now (default 24h)")
	f.StringVar(&q.At, "at", "", "only problems within a minute of this `TIME`: 10m for ten minutes ago, or 2026-03-01T02:30:00Z")
	f.StringVar(&q.Cluster, "cluster", "", "only problems of this `CLUSTER`")
	c.MarkFlagsMutuallyExclusive("since", "at")
	limits := addLimitFlags(c, "problems", usualLimit)
	registerClusterFlag(a, c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		if q.Since <= 0 && f.Changed("since") {
			return usageError("--since must be more than 0")
		}
		q.Limit = limits.most()
		h, err := cl.AlarmHistory(ctx, q)
		if p, ok := errors.AsType[*client.Problem](err); ok && p.Code == client.CodeNotFound {
			return errors.New("this gateway runs an older release without a history of alarms")
		}
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			err = a.printJSON(h)
		} else {
			_, err = fmt.Fprint(a.stdout, formatAlarmHistory(h))
		}
		a.warnOfHistoryGaps(ctx, cl, h)
		return err
	})
}

// formatAlarmHistory makes no table, because a table would cut off the causes.
func formatAlarmHistory(h client.AlarmHistory) string {
	if len(h.Items) == 0 {
		if len(h.Gaps) == 1 && !h.Gaps[0].From.After(h.From) && !h.Gaps[0].To.Before(h.To) {
			return "the gateways have no record of that time\n"
		}
		return fmt.Sprintf("no problem was recorded from %s to %s\n", h.From.Format(time.RFC3339), h.To.Format(time.RFC3339))
	}
	var blocks []string
	for _, item := range h.Items {
		text := fmt.Sprintf("%s\n  %s; seen by %s\n",
			namePastProblem(item.PastProblem), formatProblemTimes(item.PastProblem), cells(item.SeenBy))
		for _, c := range item.Consequences {
			text += fmt.Sprintf("  caused %s\n    %s\n", namePastProblem(c), formatProblemTimes(c))
		}
		blocks = append(blocks, text)
	}
	return strings.Join(blocks, "\n")
}

func namePastProblem(p client.PastProblem) string {
	name := cell(cmp.Or(p.Alarm, p.Kind))
	switch {
	case p.Kind == "gateway":
		name += " " + cell(p.Gateway)
	case p.Gateway != "":
		name += " on " + cell(p.Gateway)
	case p.Alarm != "": // its text names the cluster
	case p.Node != "":
		name = fmt.Sprintf("node %s of %s", cell(p.Node), cell(p.Cluster))
	case p.Cluster != "":
		name += " of " + cell(p.Cluster)
	}
	return name + ": " + oneLine(p.Cause)
}

func formatProblemTimes(p client.PastProblem) string {
	formatLater := func(t time.Time) string {
		return strings.TrimPrefix(t.Format(time.RFC3339), p.Start.Format(time.DateOnly)+"T")
	}
	text := p.Start.Format(time.RFC3339)
	switch {
	case p.State == client.ProblemActive:
		text += fmt.Sprintf(", still active (%s)", p.LastSeen.Sub(p.Start).Round(time.Second))
	case p.State != client.ProblemEnded:
		text += ", end unknown, last seen " + formatLater(p.LastSeen)
	case p.EndUnwatched:
		text += fmt.Sprintf(", ended between %s and %s", formatLater(p.LastSeen), formatLater(p.End))
	default:
		text += fmt.Sprintf(" to %s (%s)", formatLater(p.End), p.End.Sub(p.Start).Round(time.Second))
	}
	if p.Times > 1 {
		text += fmt.Sprintf(", on and off %d times", p.Times)
	}
	return text
}

func (a *app) warnOfHistoryGaps(ctx context.Context, cl *client.Client, h client.AlarmHistory) {
	warn := func(format string, values ...any) {
		fmt.Fprintf(a.stderr, "turnout: alarm history: "+format+"\n", values...)
	}
	for _, gap := range h.Gaps {
		warn("incomplete: no record from %s to %s", gap.From.Format(time.RFC3339), gap.To.Format(time.RFC3339))
	}
	if !h.DroppedUntil.IsZero() {
		warn("incomplete: some problems up to %s were dropped for lack of room", h.DroppedUntil.Format(time.RFC3339))
	}
	if h.Partial {
		warn("incomplete: no answer from %s", cells(gatewayNames(ctx, cl, h.Missing)))
	}
	if len(h.Unsaved) > 0 {
		warn("%s cannot write the history to disk", cells(h.Unsaved))
	}
	if h.More {
		a.moreMatch("alarm history", "problems")
	}
}
