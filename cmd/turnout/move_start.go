package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// paceFlags say how fast a move is and what it does with connections. Moves and rebalances have them.
type paceFlags struct {
	rate      uint32
	close     string
	waves     []string
	window    string
	arrive    time.Duration
	following bool
	*changeFlags
}

func (k *paceFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.Uint32Var(&k.rate, "rate", 0, "move this `NUMBER` of devices per second (default 100)")
	choiceFlag(c, &k.close, "close", "", "what happens to the connections of moved devices: disconnect ends them without the will (default), close ends them and the broker publishes the will, "+
		"next_connect leaves them until the device reconnects", "disconnect", "close", "next_connect")
	f.StringArrayVar(&k.waves, "wave", nil, "move a `SHARE` first and wait, such as 1%:10m; repeat it for more waves with growing shares; the rest follows the last one")
	f.StringVar(&k.window, "window", "", "move only at this `TIME` of day in UTC, such as 22:00-05:00")
	f.DurationVar(&k.arrive, "arrive", 0, "a connected device counts as missing if it has not arrived after this `TIME` (default 1m)")
	k.changeFlags = addMoveFlags(c)
	f.BoolVar(&k.following, "follow", false, "show the progress until the move has ended; the exit code is 0 if it is done")
	c.MarkFlagsMutuallyExclusive("dry-run", "follow")
}

// lay writes the flags into a spec.
func (k *paceFlags) lay(spec *client.MoveSpec, changed func(string) bool) error {
	switch {
	case changed("rate") && k.rate == 0:
		return usageError("--rate must be at least 1; to stop a move for some time, use \"turnout move pause\"")
	case changed("arrive") && (k.arrive < time.Second || k.arrive > 24*time.Hour):
		return usageError("--arrive must be 1s to 24h")
	}
	spec.Rate, spec.Close, spec.Window, spec.Arrive = k.rate, k.close, k.window, uint32(k.arrive.Seconds())
	spec.Force = k.force
	for _, text := range k.waves {
		w, err := parseWave(text)
		if err != nil {
			return err
		}
		spec.Waves = append(spec.Waves, w)
	}
	return nil
}

// parseWave reads a share and a wait, such as 1%:10m.
func parseWave(text string) (w client.MoveWave, err error) {
	share, wait, _ := strings.Cut(text, ":")
	w.Percent, err = parsePercent(share)
	pause, wrong := time.ParseDuration(wait)
	if err != nil || wrong != nil || pause < 0 || pause > 7*24*time.Hour {
		return w, usageError(fmt.Sprintf("--wave %s: must be a share below 100%% and a wait of up to 168h, such as 1%%:10m", cell(text)))
	}
	w.Wait = uint32(pause.Seconds())
	return w, nil
}

// parsePercent reads a share above 0 and up to 100, with or without the sign.
func parsePercent(text string) (float64, error) {
	n, err := strconv.ParseFloat(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(text), "%")), 64)
	if err != nil || !(n > 0 && n <= 100) {
		return 0, usageError("--percent must be above 0 and at most 100")
	}
	return n, nil
}

func (a *app) moveStart() *cobra.Command {
	var spec client.MoveSpec
	var pace paceFlags
	var form listFlags
	var keys, percent string
	c := &cobra.Command{
		Use: "start", Short: "Move devices to another cluster", Args: cobra.NoArgs,
		Long: `Move devices to another cluster, at a rate. All gateways know the move, so it goes on when a gateway stops. Connected devices are disconnected once
and reconnect to their new cluster.

Devices must meet all of the given conditions. A file with keys is CSV with a column named key, NDJSON, or one key per line.
It can have 1,000,000 keys. A heading such as "Device ID" above plain keys is an error: call it key.

Devices stay if they are pinned, belong to another move, or match a rule that sends them elsewhere. Blocked devices move
and stay blocked. Rules are checked against a device's connection; for an offline one, the rule that matched last
counts. The check can miss a rule that is newer than the connection and has a wildcard on server name, certificate name
or user name. Such a rule sends its devices back.

The rate is for all gateways together, and --close-rate and --stop-closing of "turnout settings set" apply too. A dry
run assumes that devices reconnect after a second. It exits with 1 if nothing would move or the target does not answer.
A running move estimates its remaining time from its last 10 s.

The move stops itself if devices do not arrive: see "turnout move --help".`,
		Example: `  turnout move start --from west --to east --dry-run
  turnout move start --from west --to east --pattern 'pump-*' --rate 20 --follow
  turnout move start --to east --keys pumps.csv --wave 1%:10m --wave 10%:1h --window 22:00-05:00`,
	}
	f := c.Flags()
	f.StringVar(&spec.From, "from", "", "devices that are in this `CLUSTER` now")
	f.StringVar(&spec.To, "to", "", "the `CLUSTER` that they go to")
	f.StringVar(&spec.FromNode, "from-node", "", "only devices of this `NODE` of the cluster in --from")
	f.StringVar(&spec.Prefix, "prefix", "", "only devices whose key begins with `TEXT`")
	f.StringVar(&spec.Pattern, "pattern", "", "only devices whose key matches this `PATTERN`: * stands for any text, and /.../ is a regular expression (RE2)")
	f.StringVar(&percent, "percent", "", "only this `SHARE` of the devices, the same ones each time")
	f.BoolVar(&spec.PlacedOnly, "placed-only", false, "only devices that the policy placed: not assigned or blocked ones, nor those of routing rules")
	f.StringVar(&keys, "keys", "", "only the devices in this `FILE`; - is standard input")
	form.add(c)
	pace.add(c)
	for _, name := range []string{"from", "to"} {
		if err := c.RegisterFlagCompletionFunc(name, a.completeCluster(0)); err != nil {
			panic("the flag was added above: " + err.Error())
		}
	}
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, _ []string) error {
		changed := f.Changed
		switch {
		case spec.To == "":
			return usageError("--to must name the cluster that the devices go to")
		case spec.From == "" && keys == "":
			return usageError("needs --from with the cluster that the devices are in, or --keys with a list of them")
		case changed("keys") && keys == "":
			return usageError("--keys must name a file; leave it out to move all devices")
		}
		a.warnOfEmptyConditions(c, "prefix", "pattern", "from-node")
		if changed("percent") {
			var err error
			if spec.Percent, err = parsePercent(percent); err != nil {
				return err
			}
		}
		if err := pace.lay(&spec, changed); err != nil {
			return err
		}
		if keys == "" {
			return a.startMove(ctx, cl, spec, nil, &pace)
		}
		file, err := a.openKeys(ctx, cl, keys, &form)
		if err != nil {
			return err
		}
		defer file.close()
		switch number := file.rows; {
		case number == 0:
			return fmt.Errorf("the list %s has no devices", cell(keys))
		case number > client.MaxMoveKeys:
			return fmt.Errorf("the list has %d devices, and a move can have %d; select them by --from, --prefix or --pattern, or move them in several parts", number, client.MaxMoveKeys)
		}
		pace.input = keys
		return a.startMove(ctx, cl, spec, file, &pace)
	})
}

// startMove starts a move or a rebalance, or shows its plan. keys has the devices of a list, nil without one.
func (a *app) startMove(
	ctx context.Context, cl *client.Client, spec client.MoveSpec, keys *keyFile, pace *paceFlags,
) error {
	rows := 0 // of the list
	return runChange(ctx, a, pace.changeFlags, assessedChange[client.MoveResult]{
		send: func(o client.WriteOptions) (res client.MoveResult, err error) {
			o.Force = false // the spec has it
			if keys == nil {
				res, err = cl.StartMove(ctx, spec, o)
			} else {
				lines := newChangeLines(keys.eachDevice, client.DeviceLine{})
				defer lines.stop()
				res, err = cl.StartListedMove(ctx, spec, lines, o)
				rows = lines.sent
			}
			switch {
			case err != nil || !o.DryRun:
			case res.Plan == nil:
				err = errors.New("the gateway did not say what the move would do")
			case !pace.dry && res.Plan.Refusal != "" && res.Assessment != nil && len(res.Assessment.Findings) > 0:
				err = errors.New(res.Plan.Refusal) // the question would be in vain
			}
			return res, err
		},
		assessment: func(res client.MoveResult) *client.Assessment { return res.Assessment },
		printDryRun: func(res client.MoveResult) error {
			p := res.Plan
			if err := a.printPlan(ctx, cl, a.running, &spec, p); err != nil || p.Refusal == "" {
				return err
			}
			if spec.Kind == "rebalance" && p.Devices == 0 && !p.NewRing {
				return nil // scripts use this dry run to check the balance, and an even cluster is no failure
			}
			return errors.New("the move would be refused: " + p.Refusal)
		},
		printResult: func(res client.MoveResult) error { return a.reportStartedMove(ctx, cl, res, rows, pace) },
	})
}

// reportStartedMove prints a new move, and follows it if asked to. rows is the length of its list, 0 without one.
func (a *app) reportStartedMove(
	ctx context.Context, cl *client.Client, res client.MoveResult, rows int, pace *paceFlags,
) error {
	if res.Move == nil {
		return errors.New("the gateway did not say which move it started")
	}
	m, verb := res.Move, a.running
	if rows > m.Progress.Total {
		fmt.Fprintf(a.stderr, "turnout: %s: %d of the %d rows in the list move no device: it has no record, stays where it is, or is repeated; --dry-run shows the reasons\n",
			verb, rows-m.Progress.Total, rows)
	}
	switch {
	case pace.following && a.output == outputJSON: // only the end is printed
	case a.output == outputJSON:
		return a.printJSON(res)
	default:
		waits := ""
		if m.State == "waiting" {
			waits = "; it waits: " + m.Reason
		}
		if _, err := fmt.Fprintf(a.stdout, "move %d started: %s, %d per second%s%s\n", m.ID, moveText(m), m.Rate, lagging(res.Lagging), waits); err != nil {
			return err
		}
	}
	if pace.following {
		return a.followMove(ctx, cl, verb, m.ID)
	}
	return nil
}

// leftOut says why devices stay, in the order in which the reasons are printed.
var leftOut = [][2]string{
	{"at_target", "are there already"}, {"elsewhere", "are in another cluster"}, {"pinned", "are pinned to a node"}, {"rule", "are led elsewhere by a routing rule"},
	{"moving", "belong to another move"}, {"unknown", "have no record"}, {"not_placed", "are assigned, blocked or placed by a rule"},
}

func (a *app) printPlan(ctx context.Context, cl *client.Client, verb string, spec *client.MoveSpec, p *client.MovePlan) error {
	if a.output == outputJSON {
		return a.printJSON(p)
	}
	var stay []string
	reasons := maps.Clone(p.LeftOut)
	for _, r := range leftOut {
		if n := reasons[r[0]]; n > 0 {
			stay = append(stay, fmt.Sprintf("%d %s", n, r[1]))
		}
		delete(reasons, r[0])
	}
	for _, reason := range slices.Sorted(maps.Keys(reasons)) {
		stay = append(stay, fmt.Sprintf("%d %s", reasons[reason], reason))
	}
	room := "no limit"
	if p.Room != nil {
		room = number(*p.Room) + " devices"
	}
	duration, begins, waits := shortTime(time.Duration(p.Seconds)*time.Second), "", time.Duration(0)
	if p.Connected > 0 { // the move waits for devices to connect again
		duration += " or more"
	}
	for _, w := range spec.Waves {
		waits += time.Duration(w.Wait) * time.Second
	}
	if waits > 0 {
		duration += ", and " + shortTime(waits) + " of waits after waves"
	}
	if p.Begins != nil {
		begins = fmt.Sprintf("%s, when its window opens", p.Begins.UTC().Format(time.RFC3339))
	}
	if err := a.printFields([]field{
		{"devices", number(p.Devices)}, {"connected", number(p.Connected)}, {"begins", begins}, {"duration", duration}, {"nodes up", number(p.NodesUp)},
		{"room", room}, {"stay", strings.Join(stay, ", ")},
	}); err != nil {
		return err
	}
	if p.Devices == 0 {
		hint := ""
		if spec.Pattern != "" && !strings.HasPrefix(spec.Pattern, "/") {
			hint = "; the only wildcard of --pattern is *, and a regular expression needs slashes, such as /^pump-[0-4]/"
		}
		fmt.Fprintf(a.stderr, "turnout: %s: there is no device to move%s\n", verb, hint)
	}
	for _, text := range p.Warnings {
		repeats := func(f client.Finding) bool { return f.Text() == text } // for clients that know no findings
		if p.Assessment == nil || !slices.ContainsFunc(p.Assessment.Findings, repeats) {
			fmt.Fprintf(a.stderr, "turnout: %s: %s\n", verb, oneLine(text))
		}
	}
	a.warnMissing(ctx, cl, verb, p.Missing)
	_, err := fmt.Fprintln(a.stdout, "\nnothing was moved")
	return err
}

func (a *app) clusterRebalance() *cobra.Command {
	var pace paceFlags
	c := &cobra.Command{
		Use: "rebalance CLUSTER", Short: "Spread the devices of a cluster over its nodes again, for example after adding one", Args: cobra.ExactArgs(1), ValidArgsFunction: a.completeCluster(0),
		Long: `Spread the devices of a cluster over its nodes again, for example after adding one. Only devices that another node should have are moved, at a rate. It is a move
like others: see turnout move. The dry run exits with 0 even if nothing has to move.

A device whose rule names a node goes there, unless that node takes no devices. Devices stay if they are pinned, or if
their rule names another cluster or refuses them. Pins and rules count towards the share of their node. For rules on
more than the key, the rule that matched last counts. If the record names none, the device stays if such a rule names
its node.

A cluster with ring algorithm 1 changes to rendezvous hashing, also if no device moves or it is not sticky. Devices
without a binding may then get another node. A revert returns the devices and keeps the new ring.`,
		Example: `  turnout cluster rebalance west --dry-run
  turnout cluster rebalance west --rate 20 --follow`,
	}
	pace.add(c)
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		spec := client.MoveSpec{Kind: "rebalance", From: args[0], To: args[0]}
		if err := pace.lay(&spec, c.Flags().Changed); err != nil {
			return err
		}
		return a.startMove(ctx, cl, spec, nil, &pace)
	})
}
