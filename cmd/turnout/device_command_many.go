package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
)

// commandMany sends a batch to a selection, and prints a line for each device.
func (a *app) commandMany(
	ctx context.Context, cl *client.Client, s *selection, batch client.CommandBatch, dry bool,
) error {
	var devices iter.Seq2[client.BatchDevice, error]
	if s.file != "" {
		keys, err := a.openKeys(ctx, cl, s.file, &s.form)
		if err != nil {
			return err
		}
		defer keys.close()
		devices = keys.eachDistinctKey
	}
	send := cl.SendCommands
	if dry {
		send = cl.PreviewCommands
	}
	report := &batchReport{
		a: a, batch: batch, dry: dry, progress: a.newProgress("device command"), shares: terminalColumns(a.stdout) > 0,
	}
	defer report.progress.end()
	for event, err := range send(ctx, batch, devices) {
		if err == nil {
			err = report.printEvent(event)
		}
		if err != nil {
			return report.explainError(err)
		}
	}
	switch {
	case report.done == 0:
		return errors.New("no device record matches; nothing was sent")
	case report.failed == 0:
		return nil
	case dry:
		return fmt.Errorf("%d of %s would be rejected", report.failed, counted(report.done, "command"))
	case batch.Command.WaitReply != "":
		return fmt.Errorf("no reply from %d of %s", report.failed, counted(report.done, "device"))
	}
	return fmt.Errorf("not delivered to %d of %s", report.failed, counted(report.done, "device"))
}

// eachDistinctKey yields a key once, however often the file has it.
func (k *keyFile) eachDistinctKey(yield func(client.BatchDevice, error) bool) {
	var repeats devicelist.Repeats
	for d := range k.eachDevice { // the second pass reports errors
		repeats.Add(d.Key)
	}
	mayRepeat, seen := repeats.Filter(), map[string]bool{}
	for d, err := range k.eachDevice {
		if err == nil && seen[d.Key] {
			continue
		}
		if mayRepeat(d.Key) {
			seen[d.Key] = true
		}
		if !yield(client.BatchDevice{Key: d.Key}, err) {
			return
		}
	}
}

// batchReport prints outcomes to standard output, and progress and summary to standard error.
type batchReport struct {
	a        *app
	batch    client.CommandBatch
	dry      bool
	progress *progress
	shares   bool // outcomes go to the terminal of the progress bar

	begun, shown        time.Time
	total, done, failed int
	summarised          bool
}

func (b *batchReport) printEvent(e client.BatchEvent) error {
	switch {
	case e.Start != nil:
		b.total, b.begun = e.Start.Commands, time.Now()
	case e.Summary != nil:
		b.printSummary(e.Summary)
		return nil
	case e.Result != nil:
		if err := b.printResult(e.Result); err != nil {
			return err
		}
	}
	if b.shares || b.done == b.total || time.Since(b.shown) > 100*time.Millisecond {
		text := fmt.Sprintf("%d of %s", b.done, counted(b.total, "device"))
		if b.done > 0 && b.done < b.total {
			text += ", " + remaining(time.Since(b.begun)/time.Duration(b.done)*time.Duration(b.total-b.done))
		}
		b.progress.show(b.done, b.total, text, "")
		b.shown = time.Now()
	}
	return nil
}

func (b *batchReport) printResult(r *client.BatchResult) error {
	b.done++
	if r.Outcome == client.OutcomeRejected || !b.dry && judgeCommand(b.batch.Command, r.CommandResult) != nil {
		b.failed++
	}
	if b.shares && b.progress.open {
		fmt.Fprint(unguarded(b.a.stderr), "\r\x1b[K")
	}
	if b.a.output == outputJSON {
		r.Line = 0 // of the request, not of the file
		return b.a.printJSONLine(r)
	}
	detail := r.Detail
	if r.Reply != nil {
		f := describeReply(r.Reply)
		detail = f.name + ": " + f.value
	}
	_, err := fmt.Fprintf(b.a.stdout, "%-13s  %s  %s  %s\n", cell(r.Outcome), characters.FillRight(cell(r.Key), 20),
		characters.FillRight(cell(r.Cluster), 10), cell(cmp.Or(r.NoReply, detail)))
	return err
}

func (b *batchReport) printSummary(s *client.BatchSummary) {
	b.progress.end()
	b.summarised = true
	text := counted(s.Commands, "device")
	for _, outcome := range slices.Sorted(maps.Keys(s.Outcomes)) {
		text += fmt.Sprintf(", %d %s", s.Outcomes[outcome], cell(outcome))
	}
	if s.Replies > 0 {
		text += fmt.Sprintf("; %d replied", s.Replies)
	}
	if s.Repeated > 0 {
		text += fmt.Sprintf("; %d not sent again because of --id", s.Repeated)
	}
	if b.dry {
		text += "; nothing was sent"
	}
	fmt.Fprintln(b.a.stderr, text)
}

// explainError says what a batch that broke off means for the devices.
func (b *batchReport) explainError(err error) error {
	if p, ok := errors.AsType[*client.Problem](err); ok && p.Status == http.StatusNotFound {
		return errors.New("this gateway cannot send batches; use one of a newer release")
	}
	if b.begun.IsZero() || b.dry {
		return explainOlderGateway(err)
	}
	rest := "some others may have got the command"
	if b.batch.Command.ID != "" {
		rest = "repeat it with the same --id to reach the others"
	} else if b.summarised {
		rest = "the others got nothing"
	}
	return fmt.Errorf("%v; %d of %d devices have an outcome, %s", err, b.done, b.total, rest)
}
