package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/node/upgrade"
)

// app is everything a verb may touch of the world outside; a test gives its own.
type app struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	args           []string // as os.Args; nil: a gateway cannot be upgraded
	environ        []string // as os.Environ
	release        string
	columns        int                               // of the terminal; 0: found from stdout
	signals        func() (<-chan os.Signal, func()) // begins to deliver signals; the function ends it
	pause          time.Duration                     // between two questions about progress; 0: followPause
	alone          bool                              // see node.Options; tests run several commands in one process

	process *upgrade.Process // set by serve
	conn    connection
	output  string // outputTable or outputJSON
	running string // the verb, such as "cluster add"
	started bool   // the command line was understood and a verb runs
}

// Exit codes.
const (
	exitOK    = 0
	exitError = 1
	exitUsage = 2
)

// usageError is a command line that was parsed but says nothing meaningful.
type usageError string

func (e usageError) Error() string { return string(e) }

// main runs the command line and returns the exit code.
func (a *app) main(ctx context.Context, args []string) int {
	var flushOut, flushErr func()
	a.stdout, flushOut = guardTerminal(a.stdout)
	a.stderr, flushErr = guardTerminal(a.stderr)
	defer flushErr()
	defer flushOut()
	root := a.rootCommand()
	root.SetArgs(renameLeadingURL(root, args))
	root.SetIn(a.stdin)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)
	ran, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitOK
	}
	where := ""
	if ran != root {
		where = strings.TrimPrefix(ran.CommandPath(), "turnout ") + ": "
	}
	text := explainNumber(a.describe(err), err)
	if args := ran.Flags().Args(); !a.started && !ran.HasSubCommands() && len(args) > 0 && text == cobra.NoArgs(ran, args).Error() {
		text = unexpected(ran, args[0])
	}
	if !a.started && ran.Args != nil && ran.ValidateArgs(ran.Flags().Args()) != nil {
		text += "; usage: " + ran.UseLine()
	}
	fmt.Fprintf(a.stderr, "turnout: %s%s\n", where, oneLine(text))
	var usage usageError
	if !a.started || errors.As(err, &usage) {
		return exitUsage
	}
	return exitError
}

func (a *app) rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "turnout",
		Short: "MQTT gateways that route each device to its broker",
		Long: `MQTT gateways that route each device to its broker.

turnout serve runs a gateway. Most other commands ask the admin API of a running gateway, whose URL is in TURNOUT_URL.
If one says "no answer from", the gateway is down, the URL is wrong, or TURNOUT_CA_FILE lacks the gateway's CA.
For cluster add and cluster set, a --url after the verb means --management-url; put it first, or use --gateway-url.

Lists take --limit and --all. On a terminal, a table is cut to the width and names the columns that it left out, and
control characters appear as escapes such as \u001b. In a pipe or a file, a table is complete.

The exit code is 0 for success, 1 for a refusal or a failure, and 2 for wrong usage.`,
		Example: `  turnout serve --config /etc/turnout/turnout.yaml
  TURNOUT_URL=http://gw-1.example:8080 turnout status
  . <(turnout completion bash)`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Version:       a.release,
	}
	root.SetVersionTemplate(a.versionLine())
	root.AddCommand(
		a.applyCommand(), a.exportCommand(),
		a.serveCommand(), a.configCommand(), a.tokenCommand(), a.versionCommand(),
		a.clusterCommand(), a.deviceCommand(), a.refusalCommand(), a.eventsCommand(), a.policyCommand(), a.ruleCommand(), a.moveCommand(), a.settingsCommand(), a.gatewayCommand(), a.sessionCommand(), a.snapshotCommand(), a.changeCommand(),
		a.applicationCommand(), a.topicCommand(), a.topCommand(), a.statusCommand(), a.healthCommand(), a.alarmCommand(),
	)
	root.AddCommand(helpTopics()...)
	return root
}

// verb makes a function the body of a command. From here on an error is a failure, no longer a misuse.
func (a *app) verb(f func(ctx context.Context, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		a.started, a.running = true, strings.TrimPrefix(c.CommandPath(), "turnout ")
		return f(c.Context(), args)
	}
}

// synonyms are verbs of other programs, by the one that this program has.
var synonyms = map[string][]string{
	"add": {"create", "new"}, "get": {"show", "describe", "info"}, "list": {"ls", "find", "search"}, "remove": {"delete", "rm", "del"}, "set": {"change", "edit", "update"},
	"show": {"get", "describe", "info"},
}

// meant are the flags for what people write as an argument of a command that takes none.
var meant = map[string][]string{
	"turnout device list": {"contains", "prefix", "cluster"}, "turnout session list": {"device", "cluster"}, "turnout refusal list": {"client-id", "reason"},
	"turnout change list": {"device", "cluster"}, "turnout move start": {"from", "to"},
}

// unexpected says that a command takes no argument, and which flags it has instead.
func unexpected(c *cobra.Command, arg string) string {
	text := fmt.Sprintf("unexpected argument %q", arg)
	if flags := meant[c.CommandPath()]; len(flags) > 0 {
		text += "; use --" + strings.Join(flags, " or --")
	}
	return text
}

// group makes a command that only holds others; called by itself it is a misuse.
func group(use, short string, verbs ...*cobra.Command) *cobra.Command {
	var names []string
	for _, v := range verbs {
		names = append(names, v.Name())
	}
	g := &cobra.Command{
		Use: use, Short: short,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usageError("must be followed by one of: " + strings.Join(names, ", "))
			}
			near := c.SuggestionsFor(args[0])
			if same := synonymOf(verbs, args[0]); same != "" {
				near = []string{same}
			}
			if len(near) > 0 {
				return usageError(fmt.Sprintf("unknown command %q; did you mean %s?", args[0], strings.Join(near, " or ")))
			}
			return usageError(fmt.Sprintf("unknown command %q; must be one of: %s", args[0], strings.Join(names, ", ")))
		},
		SuggestionsMinimumDistance: 2,
	}
	for _, v := range verbs {
		v.SuggestFor = append(v.SuggestFor, synonyms[v.Name()]...)
	}
	g.AddCommand(verbs...)
	return g
}

// synonymOf returns the verb that another program calls by this name, "" if there is none.
func synonymOf(verbs []*cobra.Command, name string) string {
	for _, v := range verbs {
		if slices.Contains(synonyms[v.Name()], name) {
			return v.Name()
		}
	}
	return ""
}

// getenv returns the value of a variable, empty when it is not set.
func (a *app) getenv(name string) string {
	for _, kv := range a.environ {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value
		}
	}
	return ""
}

// choice is a flag that takes one of a few words.
type choice struct {
	value   *string
	allowed []string
}

// choiceFlag adds such a flag; what value holds already is the default.
func choiceFlag(c *cobra.Command, value *string, name, shorthand, usage string, allowed ...string) {
	c.Flags().VarP(choice{value, allowed}, name, shorthand, usage)
	if err := c.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(allowed, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic("the flag was added one line above: " + err.Error())
	}
}

// String returns the value.
func (c choice) String() string { return *c.value }

// Set takes one of the words.
func (c choice) Set(s string) error {
	if !slices.Contains(c.allowed, s) {
		return fmt.Errorf("must be %s", strings.Join(c.allowed, " or "))
	}
	*c.value = s
	return nil
}

// Type returns what help shows as the value.
func (c choice) Type() string { return strings.TrimPrefix(strings.Join(c.allowed, "|"), "|") }
