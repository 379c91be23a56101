package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/node/upgrade"
)

// killSlack is how long over shutdown.timeout a stop may take before it is given up. With the default timeout the whole is below the 30 s that
// orchestrators usually leave before they kill.
const killSlack = 3 * time.Second

// errForced is the end of a process that was told twice to stop.
var errForced = errors.New("stopped at once by a second signal, without closing the connections")

// serveOptions are the choices of serve that are not part of the configuration.
type serveOptions struct {
	brokers  []string // "host:port"
	settings node.BrokerSettings
	quiet    bool // see isQuietStart
}

func (a *app) serveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "serve",
		Short:   "Run a gateway",
		Long:    serveHelp,
		Example: serveExamples,
		Args:    cobra.NoArgs,
	}
	load := a.configFlags(c)
	container := c.Flags().Bool("container", false, "unless the admin API is configured, open it to other hosts and protect it with a token that is created at the first start")
	brokerFlags := c.Flags().StringSlice("broker", nil,
		"`ADDRESS` of a broker for the devices: HOST, HOST:PORT or mqtt://HOST:PORT; may be repeated")
	var opts serveOptions
	c.Flags().StringVar(&opts.settings.ChannelCredential, "channel-credential", "",
		"`REFERENCE` to Turnout's own user:password at --broker, for commands and --share: env:NAME or file:/path")
	c.Flags().BoolVar(&opts.settings.CarrySessions, "carry-sessions", false,
		"subscriptions, queued and retained messages follow a device when it leaves a --broker")
	applications := addApplicationFlags(c)
	takeOver := c.Flags().Bool(upgrade.Flag, false, "take over from the gateway that started this process")
	c.Flag(upgrade.Flag).Hidden = true
	c.RunE = a.verb(func(ctx context.Context, _ []string) error {
		a.process = upgrade.NewProcess(a.args, a.environ)
		if *takeOver {
			if err := a.process.Inherit(a.release); err != nil {
				return err
			}
			load = a.checkAsSuccessor(c.Flag("config").Value.String(), load)
		}
		brokers, err := parseBrokers(*brokerFlags)
		if err != nil {
			return a.refuseTakeOver(err)
		}
		opts.brokers, opts.quiet = brokers, a.isQuietStart(c, *container)
		if err := checkBrokerSettings(c, opts); err != nil {
			return a.refuseTakeOver(err)
		}
		cfg, err := a.configureServe(ctx, c, applications.extend(load), brokers, *container)
		if err != nil {
			return a.refuseTakeOver(err)
		}
		return applications.explainError(a.serve(ctx, cfg, opts))
	})
	return c
}

// keyFlags are the configuration keys common enough to have a flag.
type keyFlags struct {
	file, name, dataDir, api, peer, logLevel string
	listen, inviteFile                       string
	autoTLS                                  bool
	join, share                              []string
	expect                                   int
}

// configFlags adds the flags of the configuration; load, called once they are parsed, reads file, environment and flags.
func (a *app) configFlags(c *cobra.Command) (load func() (node.Config, error)) {
	k := &keyFlags{}
	f := c.Flags()
	f.StringVar(&k.file, "config", a.getenv("TURNOUT_CONFIG"), "configuration `FILE` (TURNOUT_CONFIG)")
	f.StringVar(&k.name, "name", "", "`NAME` of this gateway (name)")
	f.StringVar(&k.dataDir, "data-dir", "", "`DIRECTORY` for the log, snapshots and the gateway's id (data_dir)")
	f.StringVar(&k.api, "api", "", "`ADDRESS` of the admin API, host:port (api.address)")
	f.StringVar(&k.peer, "peer", "", "`ADDRESS` for the other gateways, host:port (peer.address)")
	f.StringSliceVar(&k.join, "join", nil, "gossip `ADDRESS` of a gateway to join; may be repeated (peer.join)")
	f.IntVar(&k.expect, "expect", 0, "`NUMBER` of gateways that start an installation together (peer.expect)")
	f.StringVar(&k.listen, "listen", "", "`ADDRESS` for devices, host:port or :port, plain MQTT (replaces listeners)")
	f.StringArrayVar(&k.share, "share", nil, "topic `FILTER` whose messages reach all brokers; may be repeated (share)")
	f.BoolVar(&k.autoTLS, "auto-tls", false, "create a CA, so that gateways can be invited (peer.auto_tls)")
	f.StringVar(&k.inviteFile, "invite-file", "", "`FILE` with an invite, or use TURNOUT_INVITE (peer.invite_file)")
	f.StringVar(&k.logLevel, "log-level", "", "`LEVEL`: debug, info, warn or error (log.level)")
	return func() (node.Config, error) {
		assignments := k.assignments(f.Changed)
		if f.Changed("config") { // so that Load notices an empty one
			assignments = append(assignments, "TURNOUT_CONFIG="+k.file)
		}
		return node.Load(k.file, overlay(a.environ, assignments))
	}
}

// assignments returns one TURNOUT_… assignment for every key whose flag was given, which changed reports. Values are written as JSON, which YAML
// reads as it is: "[::1]:8080" stays text and does not become a list.
func (k *keyFlags) assignments(changed func(string) bool) []string {
	var out []string
	set := func(flag, key string, value any) {
		if !changed(flag) {
			return
		}
		text, err := json.Marshal(value)
		if err != nil {
			panic("the value of every flag has a JSON form")
		}
		out = append(out, node.EnvPrefix+key+"="+string(text))
	}
	set("name", "NAME", k.name)
	set("data-dir", "DATA_DIR", k.dataDir)
	set("api", "API__ADDRESS", k.api)
	set("peer", "PEER__ADDRESS", k.peer)
	set("join", "PEER__JOIN", k.join)
	set("expect", "PEER__EXPECT", k.expect)
	set("listen", "LISTENERS", []map[string]string{{"name": "mqtt", "address": k.listen}})
	set("share", "SHARE", k.share)
	set("auto-tls", "PEER__AUTO_TLS", k.autoTLS)
	set("invite-file", "PEER__INVITE_FILE", k.inviteFile)
	set("log-level", "LOG__LEVEL", k.logLevel)
	return out
}

// overlay returns environ with the assignments in the place of those of the same variable. Names are compared without case, as
// node.Load reads them.
func overlay(environ, assignments []string) []string {
	out := slices.Clone(environ)
	for _, kv := range assignments {
		name, _, _ := strings.Cut(kv, "=")
		out = slices.DeleteFunc(out, func(have string) bool {
			n, _, _ := strings.Cut(have, "=")
			return strings.EqualFold(n, name)
		})
		out = append(out, kv)
	}
	return out
}

// serve runs a gateway until a signal, a drain, the end of ctx or a start that does not succeed. It returns nil after a graceful stop.
func (a *app) serve(ctx context.Context, cfg node.Config, opts serveOptions) error {
	signals, unnotify := a.signals()
	defer unnotify()
	wait, err := a.runGateway(ctx, cfg, opts, signals)
	if wait == nil {
		return err
	}
	if err != nil {
		cfg.Log.Logger(a.stderr).Warn("the old process did not stop cleanly", "error", err)
	}
	return wait()
}

// runGateway returns when the gateway no longer runs in this process, so that its memory can be freed. If wait is not
// nil, the process must outlive its successor.
func (a *app) runGateway(
	ctx context.Context, cfg node.Config, opts serveOptions, signals <-chan os.Signal,
) (wait func() error, err error) {
	log := cfg.Log.Logger(a.stderr)
	if opts.quiet {
		log = slog.New(quietHandler{log.Handler()})
	}
	registry, err := newRegistry()
	if err != nil {
		return nil, a.refuseTakeOver(err)
	}
	quorumWait, err := a.readQuorumWait()
	if err != nil {
		return nil, a.refuseTakeOver(err)
	}
	n, err := node.New(cfg, node.Options{
		Logger: log, Registerer: registry, Gatherer: registry, Release: a.release, Alone: a.alone,
		Process: a.process, QuorumWait: quorumWait, Brokers: opts.brokers, BrokerSettings: opts.settings,
	})
	if err != nil {
		return nil, a.refuseTakeOver(cfg.LocateError(err))
	}

	var heap sync.WaitGroup
	defer heap.Wait()
	openCtx, cancelOpen := context.WithCancel(ctx)
	defer cancelOpen()
	if a.getenv("GOGC") == "" && a.getenv("GOMEMLIMIT") == "" { // the operator's word counts
		heap.Go(func() { boundHeap(openCtx, heapLook) })
	}
	opened := make(chan error, 1)
	go func() { opened <- n.Open(openCtx) }()
	serving := false
	var checkReady <-chan time.Time
	stop := closing{limit: quorumWait + cfg.Shutdown.Timeout + killSlack}
	for {
		select {
		case err := <-opened:
			if errors.Is(err, syscall.EADDRINUSE) {
				err = fmt.Errorf("%w; another program has this port: stop it, or change the address in the configuration", err)
			}
			if err != nil {
				return nil, errors.Join(cfg.LocateError(err), stop.close(n, nil, signals))
			}
			serving, opened = true, nil
			a.process.ReportServing()
			a.printStarted(&cfg, n, opts)
			checkReady = time.Tick(readyPoll)
			continue
		case <-checkReady:
			if n.Ready() {
				checkReady = nil
				a.printReady(&cfg, n, opts)
			}
			continue
		case sig := <-signals:
			if sig == syscall.SIGUSR2 {
				_, _ = n.StartUpgrade() // it logs a refusal
				continue
			}
			if sig == syscall.SIGHUP {
				if serving {
					reload(n, log)
				}
				continue
			}
			log.Info("stopping", "signal", sig.String())
		case <-n.Replaced():
			return retireProcess(n, stop, signals)
		case <-n.Drained():
			log.Info("stopping", "why", "drain")
			stop.signals = 1 // the first one asks for what is under way
		case <-ctx.Done():
		}
		if opts.quiet {
			fmt.Fprintln(a.stdout, "Stopping the gateway.")
		}
		if !serving {
			cancelOpen()
		}
		err := stop.close(n, opened, signals)
		if next := n.Successor(); next != nil && !errors.Is(err, errForced) { // it stops too; a supervisor must not cut that short
			wait = func() error { return next.Supervise(signals) }
		}
		return wait, err
	}
}

func (a *app) printStarted(cfg *node.Config, n *node.Node, opts serveOptions) {
	if opts.quiet {
		fmt.Fprintf(a.stdout, "Starting the gateway %s at %s\n", cell(cfg.Name), apiURL(cfg, n.Addresses().API))
	} else {
		fmt.Fprintln(a.stdout, banner(cfg.Name, n.Addresses()))
	}
}

func (a *app) printReady(cfg *node.Config, n *node.Node, opts serveOptions) {
	if opts.quiet {
		fmt.Fprintln(a.stdout, welcomeText(cfg, n.Addresses(), opts))
	} else {
		fmt.Fprintln(a.stdout, readyText(cfg, n.Addresses().API))
	}
	for _, text := range n.ListStartWarnings() {
		fmt.Fprintln(a.stdout, "turnout: warning:", text)
	}
}

func reload(n *node.Node, log *slog.Logger) {
	if err := n.Reload(); err != nil {
		log.Error("configuration not reloaded; the old one stays", "error", err)
		return
	}
	log.Info("configuration reloaded")
}

// closer is what has to be stopped.
type closer interface {
	Close(ctx context.Context) error
	// Abandon leaves nobody connected, and does not wait for what Close waits for.
	Abandon()
}

// closing is how a stop may go.
type closing struct {
	limit   time.Duration // when it is given up
	signals int           // that do not cut it short
}

// close stops n, which bounds that itself. A start that is still under way (opened, nil when there is none) has to give up first. A further
// signal, other than SIGHUP and SIGUSR2, ends the wait with errForced. The process ends behind it, whatever is left then is abandoned.
func (s closing) close(n closer, opened <-chan error, signals <-chan os.Signal) error {
	closed := make(chan error, 1)
	go func() {
		if opened != nil {
			<-opened
		}
		closed <- n.Close(context.Background())
	}()
	giveUp := time.NewTimer(s.limit)
	defer giveUp.Stop()
	for {
		select {
		case err := <-closed:
			return err
		case <-giveUp.C:
			n.Abandon()
			return fmt.Errorf("the gateway did not stop within %s", s.limit)
		case sig := <-signals:
			switch {
			case sig == syscall.SIGHUP || sig == syscall.SIGUSR2:
			case s.signals > 0:
				s.signals--
			default:
				n.Abandon()
				return errForced
			}
		}
	}
}

// banner is the line that says where a gateway answers.
func banner(name string, at node.Addresses) string {
	var b strings.Builder
	fmt.Fprintf(&b, "turnout: %s serves", cell(name))
	for _, l := range slices.Sorted(maps.Keys(at.Listeners)) {
		fmt.Fprintf(&b, " %s=%s", cell(l), at.Listeners[l])
	}
	for _, p := range []struct{ what, address string }{{"api", at.API}, {"peer", at.Peer}, {"gossip", at.Gossip}} {
		if p.address != "" {
			fmt.Fprintf(&b, " %s=%s", p.what, p.address)
		}
	}
	return b.String()
}
