package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/node"
)

// isQuietStart reports whether a person is trying a gateway out: it is set up by flags, writes to a terminal, and has
// no log settings. A container's terminal does not count, because its output is also the container's log.
func (a *app) isQuietStart(c *cobra.Command, container bool) bool {
	return isTerminal(unguarded(a.stdout)) && isTerminal(unguarded(a.stderr)) && a.isQuickStart(c) &&
		!c.Flags().Changed("log-level") && !a.hasVariable("LOG") && !container && a.getenv(imageVariable) == ""
}

// quietHandler passes on warnings and errors, except the warning that Raft logs at every start.
type quietHandler struct{ slog.Handler }

// Enabled implements slog.Handler.
func (h quietHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn
}

// Handle implements slog.Handler.
func (h quietHandler) Handle(ctx context.Context, r slog.Record) error {
	if isFirstElection(r) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h quietHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return quietHandler{h.Handler.WithAttrs(attrs)}
}

// WithGroup implements slog.Handler.
func (h quietHandler) WithGroup(name string) slog.Handler {
	return quietHandler{h.Handler.WithGroup(name)}
}

// isFirstElection reports whether Raft announces an election without having lost a leader.
func isFirstElection(r slog.Record) bool {
	if r.Message != "heartbeat timeout reached, starting election" {
		return false
	}
	for attr := range r.Attrs {
		if attr.Key == "last-leader-id" {
			return attr.Value.String() == ""
		}
	}
	return false
}

// welcomeText tells a person what a ready gateway serves, and what to try next.
func welcomeText(cfg *node.Config, at node.Addresses, opts serveOptions) string {
	var b strings.Builder
	row := func(label, value string) { fmt.Fprintf(&b, "  %-13s %s\n", label, value) }
	b.WriteString("Turnout is ready.\n")
	for _, l := range cfg.Listeners {
		if l.Role == "application" {
			row("applications", at.Listeners[l.Name])
		} else {
			row("devices", at.Listeners[l.Name])
		}
	}
	if len(opts.brokers) > 0 {
		row("brokers", strings.Join(opts.brokers, ", "))
	}
	if cfg.Peer.AutoTLS || !onLoopback(at.Peer) {
		row("gateways", fmt.Sprintf("%s (gossip %s)", at.Peer, at.Gossip))
	}
	api := apiURL(cfg, at.API)
	row("console", api+"/")
	row("data", cfg.DataDir)

	b.WriteString("Try, in another terminal:\n")
	if api != localURL {
		fmt.Fprintf(&b, "  export TURNOUT_URL=%s\n", api)
	}
	host, port, err := net.SplitHostPort(dialable(at.Listeners["mqtt"])) // the default listener, or that of --listen
	needsLogin := opts.settings.ChannelCredential != ""
	if err == nil && !needsLogin {
		fmt.Fprintf(&b, "  mosquitto_pub -h %s -p %s -i meter-1 -t readings -m hello\n", host, port)
	}
	b.WriteString("  turnout status\n")
	b.WriteString("Ctrl-C stops the gateway. It logs only warnings and errors; --log-level info shows more.")
	return b.String()
}
