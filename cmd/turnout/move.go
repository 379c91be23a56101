package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *app) moveCommand() *cobra.Command {
	c := group("move", "Moves of many devices to another cluster", a.movePlan(), a.moveStart(), a.moveList(), a.moveShow(),
		a.moveAction("pause", "Pause a move; devices that have moved stay where they are", "paused", false),
		a.moveAction("resume", "Resume a move that was paused or has stopped itself", "goes on", true),
		a.moveAction("cancel", "End a move; devices that have moved stay where they are", "cancelled", false),
		a.moveAction("revert", "Return the devices that a move changed and that nobody has changed since", "returns its devices", true))
	c.Long = `A move sends devices to another cluster at a set rate. These safeguards also apply to rebalances and reverts.

It probes the target in the dry run, at the start and every 5 s; a broker that refuses the probe's login counts as up.
It begins with 10 connected devices, also after each pause or wave. Offline devices follow once one has arrived, or if
none of the next 200,000 is connected. Arrivals double the number of devices in transit, up to 2,000 or five times the
rate, whichever is more. Refusals halve it. After a stall, a move runs faster to recover up to 10 s.

A move stops itself and raises the alarm "move" if:

  - more than 5 % of the connected devices, and at least 20, are refused or do not arrive in time;
  - 20 devices in a row do not arrive, or there are fewer and the target refuses them all;
  - no node of the target answers for 10 s, or the target fails over to its standby;
  - the target has no room, or its connection rate is used up.

"resume" ignores earlier failures, unless 20 devices are still refused and none has arrived. It also ends the wait after
a wave. "revert" obeys the rate, but ignores waves and the window. It also works for the last 100 finished moves.

While a cluster has failed over to its standby, you cannot move devices into it or rebalance it. Devices that were just
moved there and are still connected to their old cluster stay until it is back. A move out of it takes the devices from
the standby, and a move to the standby leaves them connected there for good. A move out of the standby does not take
devices that are there only because of the failover.`
	return c
}

// moveNumber reads the number of a move.
func moveNumber(text string) (uint64, error) {
	id, err := strconv.ParseUint(text, 10, 32)
	if err != nil || id == 0 {
		return 0, usageError(fmt.Sprintf("%s is not the number of a move; \"turnout move list\" shows them", cell(text)))
	}
	return id, nil
}

// addMoveFlags is addChangeFlags for a move. No finding blocks one, so --force only ends a wait.
func addMoveFlags(c *cobra.Command) *changeFlags {
	w := addAssessmentFlags(c)
	c.Flags().BoolVar(&w.force, "force", false,
		"do not wait until the target has the subscriptions of all persistent applications")
	return w
}

func (a *app) moveAction(action, short, done string, goesOn bool) *cobra.Command {
	c := &cobra.Command{Use: action + " MOVE", Short: short, Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeMove}
	var follow bool
	var w *changeFlags
	if goesOn {
		w = addMoveFlags(c)
		c.Flags().BoolVar(&follow, "follow", false, "show the progress until the end; the exit code is 0 if all went well")
		c.MarkFlagsMutuallyExclusive("dry-run", "follow")
	} else { // it moves no device, so there is nothing to assess or to ask
		w = &changeFlags{writeFlags: addWriteFlags(c), yes: true}
	}
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		id, err := moveNumber(args[0])
		if err != nil {
			return err
		}
		err = runChange(ctx, a, w, assessedChange[client.WriteResult]{
			send: func(o client.WriteOptions) (client.WriteResult, error) {
				return cl.ChangeMove(ctx, id, action, o)
			},
			assessment: assessmentOfWrite,
			printResult: func(res client.WriteResult) error {
				if follow && a.output == outputJSON { // only the end is printed
					return nil
				}
				return a.printWrite(res, fmt.Sprintf("move %d %s", id, done))
			},
		})
		if err != nil || !follow {
			return err
		}
		return a.followMove(ctx, cl, "move "+action, id)
	})
}

func (a *app) moveList() *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List moves, the newest first", Args: cobra.NoArgs}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		moves, err := cl.Moves(ctx)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(moves)
		}
		var rows [][]string
		for i := range moves.Items {
			m := &moves.Items[i]
			rows = append(rows, []string{
				number(m.ID), m.State, moveText(m), number(m.Progress.Total), number(m.Progress.Moved), number(m.Progress.Missing), m.Started.UTC().Format(time.RFC3339), m.By, m.Reason,
			})
		}
		return a.printTable("move list", []string{"MOVE", "STATE", "DEVICES", "TOTAL", "MOVED", "MISSING", "STARTED", "BY", "REASON"}, rows, "BY", "STARTED", "MISSING")
	})
}

// shownMissing is how many devices that did not arrive "move show" lists.
const shownMissing = 20

func (a *app) moveShow() *cobra.Command {
	c := &cobra.Command{
		Use: "show MOVE", Short: "Show a move, and devices that have not arrived", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeMove,
		Long: `Show a move, and devices that have not arrived. It counts the devices as:

  moved      accepted by the target, or offline when their record changed
  pending    on their way, at the target's standby, or left connected by --close next_connect
  missing    refused for 5 s, or not at the target after --arrive
  diverted   sent elsewhere by a rule or an operator before they arrived
  stayed     left alone, because a rule holds them, their record changed, or their former home is gone
  unchecked  moved as offline while a gateway was gone, which may have been cut off and still serving them

A gateway counts as gone when gossip has lost it, and its port is closed or it has been silent for 15 s. Until then, the
move waits for it. Late arrivals count in any state. Once a revert has begun, pending, missing and diverted are about
the way back. Devices that stayed are counted at the end.

With --carry-sessions, further lines count sessions and retained messages. They keep changing after the move is done,
as sleeping devices wake up. A device counts for the last move that changed its home.`,
	}
	follow := c.Flags().Bool("follow", false, "show the progress until the move has ended; the exit code is 0 if it is done")
	missing := c.Flags().Int("missing", shownMissing, "list up to this `NUMBER` of devices that have not arrived, at most 1000")
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		id, err := moveNumber(args[0])
		switch {
		case err != nil:
			return err
		case *missing < 0 || *missing > 1000:
			return usageError("--missing must be 0 to 1000")
		case *follow:
			return a.followMove(ctx, cl, "move show", id)
		}
		m, err := cl.Move(ctx, id)
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(m)
		}
		fields := append(moveFields(&m), listSessionFields(m.Sessions)...)
		if err := a.printFields(fields); err != nil || m.Progress.Missing == 0 || *missing == 0 {
			return err
		}
		lost, err := cl.MissingDevices(ctx, id, *missing)
		if err != nil {
			return fmt.Errorf("list missing devices: %w", err)
		}
		var rows [][]string
		for _, d := range lost.Items {
			rows = append(rows, []string{d.Key, d.Last})
		}
		fmt.Fprintln(a.stdout)
		err = a.printTable("move show", []string{"MISSING", "LAST REFUSAL"}, rows)
		if lost.More {
			fmt.Fprintf(a.stderr, "turnout: move show: there are more; --missing NUMBER lists up to 1000\n")
		}
		return err
	})
}

// What follows the counts of devices that have neither moved nor gone missing.
const (
	pendingText  = " have yet to connect to their new home"
	divertedText = " were sent elsewhere by a rule or an operator before they arrived"
	stayedText   = " were left alone: a rule holds them, somebody changed them, or their former home is gone"

	uncheckedText = " counted as offline while a gateway did not answer; if that gateway was running, check that they arrive"
)

func moveFields(m *client.Move) []field {
	p := &m.Progress
	ended, window, returned, waves := "", "", positive(p.Reverted, ""), []string(nil)
	if m.Window != "" {
		window = m.Window + " UTC"
	}
	if returns(m) { // it is the progress
		returned = ""
	}
	if m.Ended != nil {
		ended = m.Ended.UTC().Format(time.RFC3339)
	}
	for _, w := range m.Waves {
		waves = append(waves, fmt.Sprintf("%g%%:%s", w.Percent, shortTime(time.Duration(w.Wait)*time.Second)))
	}
	return []field{
		{"move", number(m.ID)}, {"state", m.State}, {"reason", m.Reason}, {"devices", moveText(m)}, {"rate", number(m.Rate) + " per second"}, {"close", m.Close},
		{"waves", strings.Join(waves, ", ")}, {"window", window}, {"progress", progressText(m)}, {"connected", positive(p.Live, "")}, {"arrived", positive(p.Arrived, "")}, {"missing", positive(p.Missing, "")},
		{"pending", positive(p.Pending, pendingText)}, {"diverted", positive(p.Diverted, divertedText)},
		{"stayed", positive(p.Stayed, stayedText)}, {"unchecked", positive(p.Unchecked, uncheckedText)},
		{"skipped", positive(p.Skipped, " were changed or removed by somebody else")}, {"returned", returned},
		{"started", m.Started.UTC().Format(time.RFC3339)}, {"ended", ended}, {"by", m.By}, {"version", number(m.Version)},
	}
}

// positive writes a number that is not 0.
func positive(n int, more string) string {
	if n == 0 {
		return ""
	}
	return number(n) + more
}

// moveText says which devices a move is about, and where they go.
func moveText(m *client.Move) string {
	what := "devices"
	if m.Progress.Total > 0 {
		what = counted(m.Progress.Total, "device")
	}
	if m.Kind == "rebalance" {
		return what + " of " + m.From + " to their nodes"
	}
	if m.Listed {
		what += " of a list"
	}
	if m.From != "" {
		what += " from " + strings.TrimSpace(m.From+" "+m.FromNode)
	}
	if m.PlacedOnly {
		what += " that the policy placed"
	}
	if m.Prefix != "" {
		what += " with prefix " + cell(m.Prefix)
	}
	if m.Pattern != "" {
		what += " like " + cell(m.Pattern)
	}
	if m.Percent > 0 && m.Percent < 100 {
		what += fmt.Sprintf(" (%g %%)", m.Percent)
	}
	return what + " to " + m.To
}

// returns reports whether a move returns its devices, or has done so.
func returns(m *client.Move) bool {
	return m.Reverting || m.State == "reverting" || m.State == "reverted"
}

func progressText(m *client.Move) string {
	p := &m.Progress
	if returns(m) {
		return fmt.Sprintf("%d of %d returned", p.Reverted, p.Moved+p.Unconfirmed)
	}
	return fmt.Sprintf("%d of %d moved", p.Moved, p.Total)
}

// followMove shows the progress of a move until it has ended. It returns an error unless all went as it should.
func (a *app) followMove(ctx context.Context, cl *client.Client, verb string, id uint64) error {
	var last client.Move
	err := a.watch(ctx, verb, fmt.Sprintf("the move goes on; \"turnout move pause %d\" pauses it", id), func(ctx context.Context, p *progress) (bool, error) {
		m, err := cl.Move(ctx, id)
		if err != nil {
			return false, err
		}
		last = m
		text, note := progressText(&m), ""
		if n := m.Progress.Missing; n > 0 {
			text += fmt.Sprintf(", %d missing", n)
		}
		switch coming := m.Progress.Live - m.Progress.Arrived - m.Progress.Missing; {
		case m.Progress.Remaining > 0:
			text += ", about " + remaining(time.Duration(m.Progress.Remaining)*time.Second)
		case m.State == "running" && coming > 0:
			text += fmt.Sprintf(", waiting for %d to arrive", coming)
		case m.State == "reverting" && m.Progress.Pending > 0:
			text += fmt.Sprintf(", waiting for %d to arrive", m.Progress.Pending)
		}
		if m.State == "waiting" || m.State == "paused" {
			note = m.State
			if m.Reason != "" {
				note += ": " + m.Reason
			}
		}
		done, total := m.Progress.Moved+m.Progress.Skipped, m.Progress.Total
		if returns(&m) {
			done, total = m.Progress.Reverted, m.Progress.Moved+m.Progress.Unconfirmed
		}
		p.show(done, total, text, note)
		switch m.State {
		case "done", "reverted":
			return true, nil
		case "cancelled":
			return true, errors.New("the move was cancelled")
		case "stopped":
			if m.Reverting {
				return true, fmt.Errorf("the revert has stopped itself: %s; go on with \"turnout move resume %d\"", m.Reason, id)
			}
			return true, fmt.Errorf("the move has stopped itself: %s; go on with \"turnout move resume %d\", or return its devices with \"turnout move revert %d\"", m.Reason, id, id)
		}
		return false, nil
	})
	if last.ID == 0 || ctx.Err() != nil {
		return err
	}
	if a.output == outputJSON {
		return errors.Join(a.printJSON(last), err)
	}
	if err == nil {
		if m := last.Progress.Missing; m > 0 && (last.State == "done" || last.Reverting) {
			fmt.Fprintf(a.stderr, "turnout: %s: %d devices have not arrived; \"turnout move show %d\" lists them\n", verb, m, id)
		}
		if s := last.Sessions; s != nil {
			fmt.Fprintf(a.stderr, "turnout: %s: sessions: %s; \"turnout move show %d\" has the reasons\n",
				verb, summarizeSessions(s), id)
		}
		p := &last.Progress
		for _, text := range []string{
			positive(p.Pending, pendingText), positive(p.Diverted, divertedText), positive(p.Stayed, stayedText),
			positive(p.Unchecked, uncheckedText),
		} {
			if text != "" {
				fmt.Fprintf(a.stderr, "turnout: %s: %s\n", verb, text)
			}
		}
		_, err = fmt.Fprintf(a.stdout, "move %d %s: %s\n", id, last.State, progressText(&last))
	}
	return err
}

// completeMove completes the number of a move.
func (a *app) completeMove(c *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return a.completions(c.Context(), func(ctx context.Context, cl *client.Client) ([]candidate, error) {
		moves, err := cl.Moves(ctx)
		var ids []candidate
		for i := range moves.Items {
			ids = append(ids, candidate{number(moves.Items[i].ID), moves.Items[i].State + ": " + moveText(&moves.Items[i])})
		}
		return ids, err
	})
}
