package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/node/upgrade"
)

// imageVariable is set by the Dockerfile. Arguments of docker run replace the image's command with its --container.
const imageVariable = "IN_TURNOUT_IMAGE"

// configureServe returns the configuration for serve, with the files that a first start creates.
func (a *app) configureServe(
	ctx context.Context, c *cobra.Command, load func() (node.Config, error), brokers []string, container bool,
) (node.Config, error) {
	quick := a.isQuickStart(c)
	container = container || quick && a.getenv(imageVariable) != ""
	chosen := c.Flags().Changed("data-dir") || a.hasVariable("DATA_DIR")
	if dir := a.userDataDir(); quick && !container && dir != "" && !a.hasVariable("DATA_DIR") {
		a.environ = overlay(a.environ, []string{node.EnvPrefix + "DATA_DIR=" + strconv.Quote(dir)})
	}
	cfg, err := load()
	if err != nil {
		return cfg, err
	}
	if system := node.DefaultConfig().DataDir; !chosen && (quick || cfg.DataDir == system) {
		if err := node.RefuseForgottenData(cfg.DataDir, system, a.stateDir()); err != nil {
			return cfg, err
		}
	}
	if err := refuseOwnListener(&cfg, brokers); err != nil {
		return cfg, err
	}
	if container {
		if err := a.prepareContainer(&cfg, configuresAPI(c, a.environ)); err != nil {
			return cfg, err
		}
	}
	if quick {
		if len(cfg.Upstream.Allow) == 0 && slices.ContainsFunc(brokers, onLoopback) {
			cfg.Upstream.Allow = []string{"0.0.0.0/0", "::/0"} // the default, and loopback
		}
		var old upgrade.Gateway
		if a.process.Predecessor != nil {
			old = a.process.Predecessor.Gateway
		}
		if !configuresAPI(c, a.environ) {
			avoidTakenPort(&cfg.API.Address, old.APIAddress)
		}
		if !cfg.Peer.AutoTLS && !c.Flags().Changed("peer") && !a.hasVariable("PEER__") {
			avoidTakenPort(&cfg.Peer.Address, old.PeerAddress)
			avoidTakenPort(&cfg.Peer.GossipAddress, old.GossipAddress)
		}
	}
	if a.process.Predecessor == nil { // a successor continues a gateway that already runs
		if err := cfg.RefuseOtherInvite(ctx, a.environ); err != nil {
			return cfg, err
		}
	}
	err = cfg.PrepareTLS(ctx, a.environ)
	return cfg, cfg.LocateError(err)
}

// isQuickStart reports whether the gateway is set up by flags alone, now or at an earlier start. It then has to work
// for any user, and beside the service of the package.
func (a *app) isQuickStart(c *cobra.Command) bool {
	if c.Flag("config").Value.String() != "" {
		return false
	}
	_, err := os.Stat(a.userDataDir())
	resumes := err == nil && !c.Flags().Changed("data-dir") && !a.hasVariable("DATA_DIR")
	return resumes || a.hasVariable("INVITE=") ||
		slices.ContainsFunc([]string{"broker", "auto-tls", "invite-file"}, c.Flags().Changed)
}

// hasVariable reports whether a variable begins with TURNOUT_ and the prefix.
func (a *app) hasVariable(prefix string) bool {
	return slices.ContainsFunc(a.environ, func(kv string) bool {
		return strings.HasPrefix(strings.ToUpper(kv), node.EnvPrefix+prefix)
	})
}

// userDataDir returns this user's state directory. It is empty if the user owns the default directory or has no home.
func (a *app) userDataDir() string {
	if info, err := os.Stat(node.DefaultConfig().DataDir); err == nil {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && int(stat.Uid) == os.Geteuid() {
			return ""
		}
	}
	return a.stateDir()
}

// stateDir returns where a quick start keeps its data in the home directory, empty without one.
func (a *app) stateDir() string {
	if state := a.getenv("XDG_STATE_HOME"); filepath.IsAbs(state) {
		return filepath.Join(state, "turnout")
	}
	if home := a.getenv("HOME"); home != "" {
		return filepath.Join(home, ".local", "state", "turnout")
	}
	return ""
}

// avoidTakenPort changes an address to any free port if another program listens there.
// A successor keeps the choice of the old process instead.
func avoidTakenPort(address *string, inherited string) {
	if inherited != "" {
		*address = inherited
		return
	}
	l, err := net.Listen("tcp", *address)
	if err == nil {
		l.Close()
	} else if errors.Is(err, syscall.EADDRINUSE) {
		host, _, _ := net.SplitHostPort(*address)
		*address = net.JoinHostPort(host, "0")
	}
}

// parseBrokers returns the values of --broker as sorted, distinct "host:port". Errors do not repeat a value, which may
// contain a password.
func parseBrokers(values []string) ([]string, error) {
	var out []string
	for _, value := range values {
		if value = strings.TrimSpace(value); !strings.Contains(value, "://") {
			value = "mqtt://" + value
		}
		u, err := url.Parse(value)
		switch {
		case strings.Contains(value, "@"):
			return nil, usageError("--broker takes no user or password: devices log in to the broker themselves")
		case err == nil && u.Scheme != "mqtt" && u.Scheme != "tcp":
			return nil, usageError("--broker is for plain MQTT; for TLS or a management URL, use turnout cluster add")
		case err != nil || u.Host == "" || len(u.Path) > 1 || u.RawQuery != "" ||
			strings.Count(u.Host, ":") > 1 && u.Host[0] != '[':
			return nil, usageError("--broker must be HOST or HOST:PORT, with an IPv6 address in brackets")
		}
		port, err := strconv.ParseUint(cmp.Or(u.Port(), "1883"), 10, 16)
		if err != nil || port == 0 {
			return nil, usageError("--broker needs a port from 1 to 65535")
		}
		host := cmp.Or(strings.ToLower(u.Hostname()), "127.0.0.1")
		out = append(out, net.JoinHostPort(host, strconv.FormatUint(port, 10)))
	}
	slices.Sort(out)
	return slices.Compact(out), nil
}

// refuseOwnListener catches the forgotten --listen, with which the gateway would relay devices to itself.
func refuseOwnListener(cfg *node.Config, brokers []string) error {
	for _, l := range cfg.Listeners {
		host, port, _ := net.SplitHostPort(l.Address)
		everywhere := host == "" || net.ParseIP(host).IsUnspecified()
		for _, broker := range brokers {
			same := strings.Replace(broker, "localhost:", "127.0.0.1:", 1) == l.Address || broker == l.Address
			if same || everywhere && onLoopback(broker) && strings.HasSuffix(broker, ":"+port) {
				flag := "--listen"
				if l.Role == "application" {
					flag = "--" + applicationsFlag
				}
				return usageError("the gateway itself would listen on --broker " + broker + "; give it another port with " + flag)
			}
		}
	}
	return nil
}

func onLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// readyPoll is how often serve checks whether it can print readyText.
const readyPoll = 100 * time.Millisecond

// readyText says where the console and the data are. api is the address that the admin API has bound.
func readyText(cfg *node.Config, api string) string {
	u := apiURL(cfg, api)
	text := fmt.Sprintf("turnout: ready; console at %s/ and data in %s", u, cfg.DataDir)
	if u != localURL {
		text += "\nturnout: for other commands: export TURNOUT_URL=" + u
	}
	return text
}

// apiURL returns the URL by which this host reaches an admin API that has bound the address.
func apiURL(cfg *node.Config, address string) string {
	u := url.URL{Scheme: "http", Host: dialable(address)}
	if cfg.API.TLS.CertFile != "" {
		u.Scheme = "https"
	}
	return u.String()
}

// dialable replaces the wildcard in a listener's address by loopback.
func dialable(address string) string {
	if host, port, _ := net.SplitHostPort(address); net.ParseIP(host).IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return address
}

// checkBrokerSettings refuses flags that would have no effect. Errors do not repeat the credential, which may be a
// password by mistake.
func checkBrokerSettings(c *cobra.Command, opts serveOptions) error {
	login, carry := c.Flags().Changed("channel-credential"), c.Flags().Changed("carry-sessions")
	reference := opts.settings.ChannelCredential
	switch {
	case (login || carry) && len(opts.brokers) == 0:
		return usageError("--channel-credential and --carry-sessions need --broker; otherwise use turnout cluster set")
	case carry && !opts.settings.CarrySessions:
		return usageError("to stop carrying sessions, use turnout cluster set default --carry-sessions=false")
	case login && !strings.HasPrefix(reference, "env:") && !strings.HasPrefix(reference, "file:/"):
		return usageError("--channel-credential must be env:NAME or file:/path, which holds user:password")
	}
	return nil
}
