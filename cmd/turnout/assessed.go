package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// changeFlags go with every verb whose change has an assessment. runChange acts on them.
type changeFlags struct {
	*writeFlags
	dry, force, yes bool

	input string          // the file that the verb reads its data from, if any; - is standard input
	shown map[string]bool // findings that were printed already
}

const forceUsage = "make the change although it destroys messages or locks out devices"

// addChangeFlags adds --dry-run, --yes, --force and --wait. alsoForces is what else --force does for this verb, or "".
func addChangeFlags(c *cobra.Command, alsoForces string) *changeFlags {
	k := addAssessmentFlags(c)
	c.Flags().BoolVar(&k.force, "force", false, strings.TrimSuffix(forceUsage+"; "+alsoForces, "; "))
	return k
}

// addAssessmentFlags is addChangeFlags without --force, for changes that no finding blocks.
func addAssessmentFlags(c *cobra.Command) *changeFlags {
	k := &changeFlags{writeFlags: addWriteFlags(c)}
	c.Flags().BoolVar(&k.dry, "dry-run", false, "change nothing, and say what would change and what would be lost")
	c.Flags().BoolVarP(&k.yes, "yes", "y", false, "do not ask on a terminal, even if something would be lost")
	return k
}

// assessedChange is one change, however many requests it takes. R is the gateway's answer.
type assessedChange[R any] struct {
	// send makes the change, or its dry run if the options say so. It may be called several times.
	send       func(client.WriteOptions) (R, error)
	assessment func(R) *client.Assessment
	// printDryRun prints the answer to --dry-run, as JSON too. Without it, the assessment is the whole answer.
	printDryRun func(R) error
	printResult func(R) error
}

// runWrite is runChange for the usual answer. done is the sentence that reports success.
func (a *app) runWrite(
	ctx context.Context, k *changeFlags, done string, send func(client.WriteOptions) (client.WriteResult, error),
) error {
	return runChange(ctx, a, k, assessedChange[client.WriteResult]{
		send: send, assessment: assessmentOfWrite,
		printResult: func(res client.WriteResult) error { return a.printWrite(res, done) },
	})
}

func assessmentOfWrite(res client.WriteResult) *client.Assessment { return res.Assessment }

// runChange makes a dry run, or makes the change. A person at a terminal sees the findings first and is asked. A script
// gets them on standard error afterwards.
func runChange[R any](ctx context.Context, a *app, k *changeFlags, c assessedChange[R]) error {
	if k.dry {
		return runDry(a, k, c)
	}
	if !k.yes && a.canAsk() && !a.isStandardInput(k.input) {
		if err := confirmChange(ctx, a, k, c); err != nil {
			return err
		}
	}
	res, err := sendChange(k, c, false)
	if p, ok := errors.AsType[*client.Problem](err); ok {
		a.printFindings(k, p.Assessment)
	}
	if err != nil {
		return err
	}
	a.printFindings(k, c.assessment(res))
	return c.printResult(res)
}

var (
	errBlocked = errors.New("nothing was changed, because messages would be lost or devices locked out; " +
		"--force makes the change anyway")
	errWouldBlock = errors.New("the change would be refused, because messages would be lost or devices locked out; " +
		"--force makes it anyway")
	errNoDryRun = errors.New("this gateway is too old for a dry run of this change; nothing was changed; " +
		"use an upgraded one")
	errDeclined = errors.New("nothing was changed")
)

// sendChange sends the change or its dry run. Where an older gateway knows no force, it blocks nothing either.
func sendChange[R any](k *changeFlags, c assessedChange[R], dry bool) (R, error) {
	o := k.options()
	if dry {
		o = client.WriteOptions{DryRun: true}
	}
	o.Force = k.force
	res, err := c.send(o)
	if o.Force && lacksParameter(err, "force") && !lacksParameter(err, "dry_run") {
		o.Force = false
		res, err = c.send(o)
	}
	if lacksParameter(err, "dry_run") {
		return res, errNoDryRun
	}
	return res, err
}

// lacksParameter reports whether a gateway refused a request because it does not know this query parameter.
func lacksParameter(err error, name string) bool {
	p, ok := errors.AsType[*client.Problem](err)
	unknown := client.FieldError{Location: "query." + name, Message: "unknown query parameter"}
	return ok && slices.Contains(p.Errors, unknown)
}

// runDry prints a dry run. It fails if the change itself would.
func runDry[R any](a *app, k *changeFlags, c assessedChange[R]) error {
	res, err := sendDryRun(a, k, c)
	if err != nil {
		return err
	}
	found := c.assessment(res)
	switch {
	case c.printDryRun != nil:
		if err = c.printDryRun(res); a.output != outputJSON && (err == nil || found != nil && len(found.Findings) > 0) {
			a.printAssessment(a.stderr, k, found) // scripts read the verb's own lines on standard output
		}
	case a.output == outputJSON:
		err = a.printJSON(res)
	default:
		a.printAssessment(a.stdout, k, found)
		_, err = fmt.Fprintln(a.stdout, "nothing was changed")
	}
	if k.isBlocked(found) {
		return cmp.Or(err, errWouldBlock)
	}
	return err
}

// isBlocked reports whether the gateway is going to refuse the change.
func (k *changeFlags) isBlocked(found *client.Assessment) bool { return found.Blocks() && !k.force }

// slowDryRun is how long a dry run may take without a word.
const slowDryRun = 2 * time.Second

// sendDryRun tells a person at a terminal for how long a slow dry run has been running.
func sendDryRun[R any](a *app, k *changeFlags, c assessedChange[R]) (R, error) {
	if a.canAsk() {
		defer reportWaiting(a.stderr, "checking what the change would lose", slowDryRun)()
	}
	return sendChange(k, c, true)
}

// reportWaiting prints a line with the elapsed time after each period, until stop is called.
func reportWaiting(w io.Writer, what string, period time.Duration) (stop func()) {
	var printing sync.WaitGroup
	ticker, done, began := time.NewTicker(period), make(chan struct{}), time.Now()
	printing.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-ticker.C:
				fmt.Fprintf(w, "%s ... %s\n", what, time.Since(began).Round(time.Second))
			}
		}
	})
	return func() {
		ticker.Stop()
		close(done)
		printing.Wait()
	}
}

// confirmChange makes a dry run, and asks if it has findings. More can arise while the question is open, so it repeats
// the dry run after each yes, until that has no new finding. It returns nil if the change is to be made.
func confirmChange[R any](ctx context.Context, a *app, k *changeFlags, c assessedChange[R]) error {
	var accepted []client.Finding
	for {
		res, err := sendDryRun(a, k, c)
		switch p, refused := errors.AsType[*client.Problem](err); {
		case errors.Is(err, errNoDryRun):
			return nil
		case refused && passing(p):
			return fmt.Errorf("the dry run before the change failed, and --yes skips it: %w", err)
		case err != nil:
			return err
		}
		found := c.assessment(res)
		if found == nil || len(client.Accept(accepted).ListNew(found.Findings)) == 0 {
			return nil
		}
		if accepted != nil {
			fmt.Fprintln(a.stderr, "nothing was changed yet, because the dry run now finds more:")
		}
		a.printAssessment(a.stderr, k, found)
		switch {
		case k.isBlocked(found):
			return errBlocked
		case !a.ask(ctx, "Make the change anyway?"):
			return errDeclined
		}
		accepted = append(accepted, found.Findings...)
	}
}

// isStandardInput reports whether the name of a file stands for standard input, as - and /dev/stdin do.
func (a *app) isStandardInput(name string) bool {
	in, ok := a.stdin.(*os.File)
	if !ok || name == "-" {
		return name == "-"
	}
	named, err := os.Stat(name)
	own, ownErr := in.Stat()
	return err == nil && ownErr == nil && os.SameFile(named, own)
}
