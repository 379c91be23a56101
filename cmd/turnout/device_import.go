package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
)

// progressLines is how many lines are sent between two lines of progress.
const progressLines = 100_000

// listFlags say how a file with a device list is to be read.
type listFlags struct{ encoding, separator, keyColumn, sheet string }

func (l *listFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&l.encoding, "encoding", "", "`NAME` of the file's encoding, such as windows-1252; detected if left out")
	c.Flags().StringVar(&l.separator, "separator", "", "`CHARACTER` between the columns of CSV, or tab; detected if left out")
	c.Flags().StringVar(&l.keyColumn, "key-column", "",
		"`NAME` of the column with the device keys; without a header its number, or * for every value")
	c.Flags().StringVar(&l.sheet, "sheet", "", "`NAME` of the sheet, if the workbook has several")
}

func (l *listFlags) options() (devicelist.Options, error) {
	o := devicelist.Options{Encoding: l.encoding, KeyColumn: l.keyColumn, Sheet: l.sheet}
	var err error
	o.Separator, err = separator(l.separator)
	return o, err
}

// separator returns the character that a flag names, 0 for none.
func separator(text string) (rune, error) {
	r, err := devicelist.ParseSeparator(text)
	if err != nil {
		return 0, usageError("--separator " + err.Error())
	}
	return r, nil
}

func (a *app) deviceImport() *cobra.Command {
	var form listFlags
	var skip bool
	c := &cobra.Command{
		Use: "import FILE|-", Short: "Import devices from CSV, .xlsx or JSON", Args: cobra.ExactArgs(1),
		Long: deviceImportHelp,
		Example: `  turnout device import devices.csv --dry-run
  turnout device import devices.csv
  turnout device import inventory.xlsx --key-column 'Serial No.' --cluster west
  aws iot list-things | turnout device import - --cluster west
  turnout device export | gzip > devices.ndjson.gz
  zcat devices.ndjson.gz | turnout device import -`,
	}
	form.add(c)
	cluster := c.Flags().String("cluster", "", "assign the rows that name no cluster to this `CLUSTER`")
	registerClusterFlag(a, c)
	c.Flags().BoolVar(&skip, "skip-rejected", false, "write the other rows although some are rejected, and ignore mistyped columns")
	w := addAssessmentFlags(c)
	c.PreRun = func(*cobra.Command, []string) { a.conn.consistent = true } // a cluster may have been added a moment ago
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		options, err := form.options()
		if err != nil {
			return err
		}
		options.Cluster = *cluster
		options.Identity = func() string {
			settings, _ := cl.Settings(ctx) // without an answer, no column is guessed
			return settings.Identity
		}
		if clusters, err := cl.Clusters(ctx); err == nil { // without an answer, the import itself finds wrong names
			options.Clusters = []string{}
			for _, c := range clusters {
				options.Clusters = append(options.Clusters, c.Name)
			}
		}
		list, report, closeList, err := a.openList(args[0], options)
		if err != nil {
			return err
		}
		defer closeList()
		if len(report.Problems) > 0 {
			a.printProblems(report.Problems, report.More)
			if !skip && !w.dry {
				return listRefused(len(report.Problems) + report.More)
			}
		}
		if report.Devices+report.Rejected == 0 {
			fmt.Fprintln(a.stderr, "turnout: device import: the list has no devices")
		}
		w.input = args[0]
		return a.importList(ctx, cl, w, list, report, skip)
	})
}

// importList imports a list that was checked. report has what the check found; skip writes it despite rejected rows.
func (a *app) importList(
	ctx context.Context, cl *client.Client, w *changeFlags, list *devicelist.List, report *devicelist.Report, skip bool,
) error {
	warned := false
	send := func(o client.WriteOptions) (res client.ImportResult, err error) {
		lines := list.Objects()
		defer lines.Close()
		verb := "sent"
		if o.DryRun {
			verb = "checked"
		}
		note := func(n int) { fmt.Fprintf(a.stderr, "turnout: device import: %d lines %s\n", n, verb) }
		progress := &progressReader{from: lines, report: note}
		if o.DryRun {
			res, err = cl.PreviewImport(ctx, progress)
		} else {
			res, err = cl.ImportDevicesWith(ctx, progress, client.ImportOptions{SkipRejected: skip}, o)
		}
		if !warned && !lacksParameter(err, "dry_run") { // a dry run and the real one have the same warnings
			a.printListWarnings(res.Warnings)
			a.printProblems(res.Problems, res.MoreProblems)
			warned = true
		} else if err != nil {
			a.printProblems(res.Problems, res.MoreProblems)
		}
		if res.Rejected > 0 && !skip && (err != nil || !w.dry) {
			return res, listRefused(res.Rejected)
		}
		if err = errors.Join(lines.Err(), err); err != nil {
			return res, importError(err, o.DryRun)
		}
		return res, nil
	}
	printResult := func(res client.ImportResult) error {
		res.Encoding, res.Warnings = list.Form.Encoding, append(report.Warnings, res.Warnings...)
		res.Rejected += report.Rejected
		res.Problems = append(report.Problems, res.Problems...)
		res.MoreProblems += report.More
		if err := a.printImport(res, list.Form); err != nil || skip || len(res.Problems) == 0 {
			return err
		}
		return listRefused(len(res.Problems) + res.MoreProblems)
	}
	return runChange(ctx, a, w, assessedChange[client.ImportResult]{
		send: send, assessment: assessmentOfList, printDryRun: printResult, printResult: printResult,
	})
}

// listRefused ends an import of a list with problems, and its dry run.
func listRefused(problems int) error {
	return fmt.Errorf("problems in the list: %d; nothing was written; "+
		"correct them, or import the rest with --skip-rejected, which leaves out these rows and columns", problems)
}

// printImport says what an import did or would do.
func (a *app) printImport(res client.ImportResult, form devicelist.Form) error {
	if a.output == outputJSON {
		return a.printJSON(res)
	}
	if !form.Documented() {
		fmt.Fprintf(a.stderr, "turnout: device import: read as %s\n", form)
	}
	if c := res.Changes; c != nil {
		_, err := fmt.Fprintf(a.stdout, "%d new, %d moved, %d changed, %d unchanged, %d rejected; nothing was written\n",
			c.New, c.Moved, c.Changed, c.Unchanged, res.Rejected)
		return err
	}
	_, err := fmt.Fprintf(a.stdout, "%d devices written%s, last committed line %d%s\n",
		res.Accepted-res.Duplicates, skipped(res), res.LastCommittedLine, lagging(res.Lagging))
	return err
}

// skipped counts the lines of an import that are no device of their own.
func skipped(res client.ImportResult) (text string) {
	if res.Duplicates > 0 {
		text = fmt.Sprintf(", %d lines repeat a key", res.Duplicates)
	}
	return text + rejected(res.Rejected)
}

func rejected(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %d rejected", n)
}

// openList opens and checks a device list. Standard input goes to a temporary file first, because a list is read more than once.
func (a *app) openList(name string, o devicelist.Options) (*devicelist.List, *devicelist.Report, func(), error) {
	file, done, err := a.openSeekable(name)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("open list: %w", err)
	}
	list, err := devicelist.Open(file, o)
	if err != nil {
		done()
		return nil, nil, nil, err
	}
	report, err := list.Check()
	if err != nil {
		done()
		return nil, nil, nil, err
	}
	a.printListWarnings(report.Warnings)
	return list, report, done, nil
}

func (a *app) printListWarnings(warnings []client.ListProblem) {
	for _, w := range warnings {
		fmt.Fprintf(a.stderr, "warning: line %d, %+q: %s\n", w.Line, w.Value, w.Message)
	}
}

// openSeekable opens a file, or a copy of it if it can be read only once.
func (a *app) openSeekable(name string) (io.ReadSeeker, func(), error) {
	in := a.stdin
	closeInput := func() {}
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, nil, err
		}
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return f, func() { _ = f.Close() }, nil
		}
		in, closeInput = f, func() { _ = f.Close() }
	}
	defer closeInput()
	spool, err := os.CreateTemp("", "turnout-list-*")
	if err != nil {
		return nil, nil, err
	}
	done := func() { _ = spool.Close(); _ = os.Remove(spool.Name()) }
	if _, err := io.Copy(spool, in); err != nil {
		done()
		return nil, nil, err
	}
	return spool, done, nil
}

// printProblems shows what is wrong with a list on standard error, so that it can be corrected.
func (a *app) printProblems(problems []client.ListProblem, more int) {
	for _, p := range problems {
		place := fmt.Sprintf("line %d", p.Line)
		if p.Column != "" {
			place += ", column " + cell(p.Column)
		}
		if p.Value != "" {
			place += ", " + cell(p.Value)
		}
		fmt.Fprintf(a.stderr, "%s: %s\n", place, p.Message)
	}
	if more > 0 {
		fmt.Fprintf(a.stderr, "and %d more problems\n", more)
	}
}

// importError adds what a broken connection leaves open. A Problem says itself how far the import came, and without a connection
// nothing was sent.
func importError(err error, dry bool) error {
	var p *client.Problem
	var op *net.OpError
	if dry || errors.As(err, &p) || errors.As(err, &op) && op.Op == "dial" {
		return err
	}
	return fmt.Errorf("%w; it is unknown how many lines were committed; importing them again is safe", err)
}

// progressReader counts the lines that pass.
type progressReader struct {
	from   io.Reader
	report func(lines int)
	lines  int
}

func (p *progressReader) Read(b []byte) (int, error) {
	n, err := p.from.Read(b)
	for _, ch := range b[:n] {
		if ch == '\n' {
			p.lines++
			if p.lines%progressLines == 0 {
				p.report(p.lines)
			}
		}
	}
	return n, err
}
