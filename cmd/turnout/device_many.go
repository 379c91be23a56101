package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
)

// selection names many devices for one verb: those of a file, or all whose records match.
type selection struct {
	file  string
	form  listFlags
	match client.DeviceQuery
	// recorded refuses a file with a key that has no record, so that a mistyped key makes none.
	recorded bool
}

// addSelection gives a verb the flags of a selection beside its own arguments. args checks those that are left then.
func (a *app) addSelection(c *cobra.Command, args cobra.PositionalArgs) *selection {
	s := &selection{}
	f := c.Flags()
	f.StringVar(&s.file, "file", "", "the devices in this `FILE`: a device list or one key per line; - is standard input")
	f.StringVar(&s.match.Prefix, "prefix", "", "all devices with a record whose key begins with `TEXT`")
	f.StringVar(&s.match.Cluster, "cluster", "", "all devices with a record in this `CLUSTER`")
	s.form.add(c)
	c.MarkFlagsMutuallyExclusive("file", "prefix")
	c.MarkFlagsMutuallyExclusive("file", "cluster")
	registerClusterFlag(a, c)
	one := c.Args
	c.Args = func(c *cobra.Command, given []string) error {
		if s.many() {
			return args(c, given)
		}
		return one(c, given)
	}
	return s
}

func (s *selection) many() bool { return s.file != "" || s.match.Prefix != "" || s.match.Cluster != "" }

// listRequest sends a list of devices, or its dry run.
type listRequest func(context.Context, io.Reader, client.WriteOptions) (client.ImportResult, error)

// run sends a line with the change for each selected device. done is the verb in the past tense.
func (s *selection) run(
	ctx context.Context, a *app, cl *client.Client, w *changeFlags,
	change client.DeviceLine, request listRequest, done string,
) error {
	devices := cl.ExportDevices(ctx, s.match)
	var keys *keyFile
	if s.file != "" {
		var err error
		if keys, err = a.openKeys(ctx, cl, s.file, &s.form); err != nil {
			return err
		}
		defer keys.close()
		devices, w.input = keys.eachDevice, s.file
	}
	warned := false
	send := func(o client.WriteOptions) (client.ImportResult, error) {
		lines := newChangeLines(devices, change)
		defer lines.stop()
		res, err := request(ctx, lines, o)
		if !warned { // a preview and the real run have the same warnings
			for _, w := range res.Warnings {
				fmt.Fprintf(a.stderr, "warning: %+q: %s\n", w.Value, w.Message)
			}
			warned = true
		}
		switch {
		case lines.err != nil && !errors.Is(lines.err, io.EOF):
			return res, lines.err
		case len(res.Problems) > 0:
			if keys != nil {
				a.printProblems(keys.locateProblems(res.Problems), res.MoreProblems)
			}
			return res, fmt.Errorf("not possible for %s: %s; nothing was changed",
				counted(res.Rejected, "device"), res.Problems[0].Message)
		case err != nil:
			return res, importError(err, o.DryRun)
		case s.recorded && keys != nil && res.Changes != nil && res.Changes.New > 0:
			return res, fmt.Errorf("%d of the devices have no record; nothing was changed", res.Changes.New)
		}
		return res, nil
	}
	printResult := func(res client.ImportResult) error { return a.printMany(res, done) }
	return runChange(ctx, a, w, assessedChange[client.ImportResult]{
		send: func(o client.WriteOptions) (client.ImportResult, error) {
			o.Force = false // no finding blocks a list
			if s.recorded && keys != nil && !o.DryRun {
				if res, err := send(client.WriteOptions{DryRun: true}); err != nil {
					return res, err
				}
			}
			return send(o)
		},
		assessment: assessmentOfList, printDryRun: printResult, printResult: printResult,
	})
}

func assessmentOfList(res client.ImportResult) *client.Assessment { return res.Assessment }

// keyFile names devices: CSV with a column of keys, NDJSON, or one key per line.
type keyFile struct {
	list  *devicelist.List
	rows  int
	close func()
}

// openKeys opens and checks a file of keys. The caller closes it.
func (a *app) openKeys(ctx context.Context, cl *client.Client, file string, form *listFlags) (*keyFile, error) {
	options, err := form.options()
	if err != nil {
		return nil, err
	}
	options.KeysOnly = true
	options.HasRecord = func(key string) bool {
		_, err := cl.Device(ctx, key)
		return err == nil
	}
	list, report, done, err := a.openList(file, options)
	if err != nil {
		return nil, err
	}
	if report.Rejected > 0 {
		done()
		a.printProblems(report.Problems, report.More)
		return nil, fmt.Errorf("problems in the list: %d; nothing was changed", len(report.Problems)+report.More)
	}
	if line := list.Form.Header; line > 1 || len(report.Problems) > 0 { // only columns that are there twice are left
		fmt.Fprintf(a.stderr, "warning: only the column key below line %d is read; the rest of the file is ignored\n", line)
	}
	return &keyFile{list, report.Devices, done}, nil
}

// eachDevice makes one pass over the file.
func (k *keyFile) eachDevice(yield func(client.DeviceLine, error) bool) {
	for row, err := range k.list.Rows() {
		if !yield(row.Device, err) {
			return
		}
	}
}

// locateProblems turns the line numbers of a request, which has one line per device, into lines and keys of the file.
func (k *keyFile) locateProblems(problems []client.ListProblem) (located []client.ListProblem) {
	sent := 0
	for row, err := range k.list.Rows() {
		if sent++; err != nil || len(located) == len(problems) {
			break
		}
		if p := problems[len(located)]; p.Line == sent {
			located = append(located, client.ListProblem{Line: row.Line, Value: row.Device.Key, Message: p.Message})
		}
	}
	return located
}

// changeLines reads as NDJSON that has the same change for each device.
type changeLines struct {
	next   func() (client.DeviceLine, error, bool)
	stop   func()
	change client.DeviceLine
	out    bytes.Buffer
	sent   int // devices
	err    error
}

func newChangeLines(devices iter.Seq2[client.DeviceLine, error], change client.DeviceLine) *changeLines {
	next, stop := iter.Pull2(devices)
	return &changeLines{next: next, stop: stop, change: change}
}

// Read implements io.Reader. A selection that breaks off makes the request fail: nobody takes half of it for the whole.
func (l *changeLines) Read(p []byte) (int, error) {
	for l.out.Len() < len(p) && l.err == nil {
		device, err, ok := l.next()
		switch {
		case !ok:
			l.err = io.EOF
		case err != nil:
			l.err = err
		default:
			l.change.Key = device.Key
			l.sent++
			l.err = json.NewEncoder(&l.out).Encode(l.change)
		}
	}
	if l.out.Len() == 0 {
		return 0, l.err
	}
	return l.out.Read(p)
}

// printMany says what became of a selection. done is the verb in the past tense.
func (a *app) printMany(res client.ImportResult, done string) error {
	if a.output == outputJSON {
		return a.printJSON(res)
	}
	missing := ""
	if res.Missing > 0 {
		missing = fmt.Sprintf("; %d have no record", res.Missing)
	}
	if c := res.Changes; c != nil && c.Removed+c.New+c.Moved+c.Changed+c.Unchanged == c.Removed {
		_, err := fmt.Fprintf(a.stdout, "%d devices would be %s%s; nothing was changed\n", c.Removed, done, missing)
		return err
	}
	if c := res.Changes; c != nil {
		_, err := fmt.Fprintf(a.stdout, "%d devices would be %s, %d of them without a record so far; %d are already%s; nothing was changed\n",
			c.New+c.Moved+c.Changed, done, c.New, c.Unchanged, missing)
		return err
	}
	if res.Created > 0 {
		missing = fmt.Sprintf(", %d of them without a record so far", res.Created)
	}
	_, err := fmt.Fprintf(a.stdout, "%d devices %s%s%s\n", res.Accepted-res.Duplicates, done, missing, lagging(res.Lagging))
	return err
}

func (a *app) devicePin() *cobra.Command {
	var strict bool
	c := &cobra.Command{
		Use: "pin KEY NODE", Short: "Pin devices to a node of their cluster", Args: cobra.ExactArgs(2),
		Long: `Pin devices to a node of their cluster. An empty NODE ("") takes the pin away. With --file, --prefix or --cluster the only argument is NODE.`,
		Example: `  turnout device pin meter-17 w1
  turnout device pin w1 --prefix meter- --dry-run
  turnout device pin "" --file devices.csv`,
	}
	c.Flags().BoolVar(&strict, "strict", false, "refuse the device instead of using another node when this one is down")
	s := a.addSelection(c, cobra.ExactArgs(1))
	w := addChangeFlags(c, "")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		node := args[len(args)-1]
		if !s.many() {
			patch := client.DevicePatch{Pin: &node}
			if c.Flags().Changed("strict") {
				patch.PinStrict = &strict
			}
			done := fmt.Sprintf("device %s %s", cell(args[0]), pinned(node))
			return a.runWrite(ctx, w, done, func(o client.WriteOptions) (client.WriteResult, error) {
				return cl.PatchDevice(ctx, args[0], patch, o)
			})
		}
		change := client.DeviceLine{Pin: &node}
		if c.Flags().Changed("strict") {
			change.PinStrict = &strict
		}
		return s.write(ctx, a, cl, w, change, pinned(node))
	})
}

// pinned says what became of a pin. Without a node it is taken away.
func pinned(node string) string {
	if node == "" {
		return "no longer pinned"
	}
	return "pinned to " + cell(node)
}

// write makes the same change to the records of all selected devices.
func (s *selection) write(
	ctx context.Context, a *app, cl *client.Client, w *changeFlags, change client.DeviceLine, done string,
) error {
	request := func(ctx context.Context, lines io.Reader, o client.WriteOptions) (client.ImportResult, error) {
		if o.DryRun {
			return cl.PreviewImport(ctx, lines)
		}
		return cl.ImportDevices(ctx, lines, o)
	}
	return s.run(ctx, a, cl, w, change, request, done)
}

// blockMany blocks or unblocks a selection. It closes no session: a blocked device is refused when it connects again.
func (a *app) blockMany(
	ctx context.Context, cl *client.Client, s *selection, blocked bool, length time.Duration,
	order *client.CloseOrder, w *changeFlags,
) error {
	if order != nil {
		return usageError("--close is for one device; end the connections of many with session close")
	}
	change := client.DeviceLine{Blocked: &blocked}
	if length > 0 {
		change.BlockedUntil = time.Now().Add(length)
	}
	s.recorded = !blocked
	if blocked {
		return s.write(ctx, a, cl, w, change, "blocked")
	}
	return s.write(ctx, a, cl, w, change, "unblocked")
}
