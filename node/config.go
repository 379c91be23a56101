package node

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/yamlfile"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/registry"
	"github.com/turnout-mqtt/turnout/node/upgrade"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/node/webhook"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// Config is the whole configuration of a gateway: one YAML file, each part's own section in it. The comments of
// the fields, here and in the sections, are written for operators: `make reference` puts them into the manual.
type Config struct {
	// Name of this gateway, up to 255 bytes. Its identity is a random id in `data_dir`. With `peer.tls` the name must
	// be a DNS label and appear in the certificate. If unset, it is the host name.
	Name string `yaml:"name"`
	// Location of this gateway. [Votes are spread](docs/tasks/gateways.md#voters) over the zones.
	//
	// New voters come from the zone with the fewest. If one zone has two voters more than another that has a suitable
	// gateway, one vote moves, at most one in 3 minutes.
	Zone string `yaml:"zone"`
	// Directory of Raft log, snapshots and identity. Created with mode 0700. Must be a local disk, not NFS, and is used by one
	// process at a time.
	//
	// The error `is locked by another process` means that a gateway with this directory runs. A gateway refuses to
	// start in an empty default directory while it finds unused data in the other default, as happens when you add or
	// remove `--config`.
	DataDir      string `yaml:"data_dir"`
	proxy.Config `yaml:",inline"`
	// The admin API and the console. On an address that is not loopback, a gateway does not start without TLS and
	// tokens unless `insecure` is set. It says which line is missing.
	API api.Config `yaml:"api"`
	// The connections between gateways. `turnout gateway init-tls` creates their [certificates and
	// keys](docs/tasks/security.md).
	Peer peer.Config `yaml:"peer"`
	// What a gateway may reach on the side of the brokers.
	Upstream driver.Config `yaml:"upstream"`
	// First values of replicated settings. They are written once, when the installation is founded. Change them later
	// with `turnout settings` and `turnout policy`.
	Bootstrap BootstrapConfig `yaml:"bootstrap"`
	// Topic filters whose messages reach all brokers, as with `turnout topic share FILTER`; the flag is `--share`. A
	// start applies [only what changed](docs/reference/cli.md#turnout-serve).
	Share []string `yaml:"share,omitempty"`
	// SIGTERM, SIGINT and `turnout gateway drain` stop a gateway in this order: it is no longer ready, waits for
	// `delay`, closes the listeners, ends its connections at `close_rate`, closes everything else, and exits with
	// status 0. This takes about two seconds more than `delay` and the connections need. A second signal ends the
	// process at once.
	//
	// With the environment variable `GATEWAY_QUORUM_WAIT`, such as `10m`, a voter delays its stop for at most that long
	// while another voter is down or stopping and the quorum depends on this one. It is not ready meanwhile, but keeps
	// its connections. It does not wait if the quorum is lost anyway, as when all gateways stop, or with fewer than
	// three voters. Add the wait to the service manager's limit. The default is `0s`; the Helm chart sets it.
	Shutdown ShutdownConfig `yaml:"shutdown"`
	// An [upgrade](docs/tasks/upgrades.md) applies every changed key except `data_dir`, and cannot turn on
	// `peer.auto_tls`. It runs with the old process's values of this section.
	Upgrade upgrade.Config `yaml:"upgrade"`
	// Scheduled [backups](docs/tasks/backup.md). The leader writes them, so use the same section on every gateway and,
	// if possible, one shared directory.
	Backup BackupConfig `yaml:"backup"`
	// Reports which [devices go online and offline](docs/tasks/webhook.md). Use the same section on every gateway.
	Webhook webhook.Config `yaml:"webhook"`
	// How the policy `ask` reaches your [registry](docs/tasks/registry.md). Use the same section on every gateway.
	Registry registry.Config `yaml:"registry"`
	// What the gateway logs to standard error.
	Log LogConfig `yaml:"log"`

	// [Memory that clients can make the gateway hold](docs/reference/sizing.md#memory-budget), at least 16 MiB; 0 means half of the
	// memory limit.
	//
	// The default is half of the smaller of the cgroup's limit and `GOMEMLIMIT`, read at the start. With a limit of 512
	// MiB, the pool `connects` has 32 MiB, `applications` 48, `messages` 80 and `uploads` 96. Without a limit the
	// machine's memory counts, but `connects` has at most 32 MiB, and `messages` at most 192 MiB or three times
	// `max_packet_bytes`. The gateway lowers a `max_packet_bytes` above 40 % of `messages`, and logs a warning. Silent
	// connections are outside the budget, and so are up to 64 MB of garbage in a storm of connects.
	MemoryBudgetBytes int `yaml:"memory_budget_bytes"`

	origins   []origin // filled by Load
	emptyPath bool     // the name of the file was given, but empty
}

// ShutdownConfig says how a gateway stops, by signal or by a drain.
type ShutdownConfig struct {
	// How long to keep accepting devices while `/readyz` already answers 503, so that load balancers notice; up to
	// `5m`.
	Delay time.Duration `yaml:"delay"`
	// Connections to end per second, 1 to 100000. If they would not fit into `timeout`, the gateway spreads them evenly
	// over that time and logs a warning.
	CloseRate int `yaml:"close_rate"`
	// Limit for everything, `delay` included, `1s` to `24h`. Its last fifth, at most 5 s, is reserved for leaving the
	// installation; connections that remain then are cut.
	//
	// N connections need N / `close_rate` seconds plus `delay`. Set `timeout` to a quarter more than that, and the
	// service manager's limit (systemd `TimeoutStopSec`, Kubernetes `terminationGracePeriodSeconds`) to `timeout` plus
	// 5 s.
	Timeout time.Duration `yaml:"timeout"`
	// Where to send MQTT 5 devices: `host` or `host:port`, several separated by spaces, such as
	// `"gw-2.example.com:8883 gw-3.example.com:8883"`. They get it as Server Reference with reason code 0x9C, "use
	// another server", if they accept a packet of that size. Many clients ignore it. Omit it if devices return through
	// a load balancer.
	ServerReference string `yaml:"server_reference"`
}

// BootstrapConfig seeds the replicated settings once, when the installation is founded.
type BootstrapConfig struct {
	// The identity template builds the device key from the CONNECT packet and the device's certificate, for example
	// `{username}/{client_id}`.
	//
	// | placeholder | value |
	// |---|---|
	// | `{client_id}`, `{username}` | as the device sends them |
	// | `{password_hmac}` | the first 32 hexadecimal digits of an HMAC-SHA-256 of the password, with a secret of this installation |
	// | `{certificate_cn}` | the common name of the device's verified certificate, from TLS or from the PROXY header of a load balancer that ends TLS |
	//
	// **A part of a value.** Some devices put a time or a signature into their client identifier, and would get a new
	// record at each connect. `before` and `after` cut a value at the first occurrence of a text. They apply from left
	// to right, to any placeholder but `{password_hmac}`.
	//
	// | template | value | key |
	// |---|---|---|
	// | `{client_id before "\|"}` | `meter-7\|ts=1712\|` | `meter-7` |
	// | `{username after ":" before "@"}` | `plant:meter-7@1712` | `meter-7` |
	//
	// A cut is skipped if the value lacks the text or nothing would be left. The text is printable ASCII without `"`
	// and braces. In YAML and in a shell, put the template in single quotes. Brokers and routing rules still see the
	// whole value, so a device with a new client identifier gets a new broker session. Use `{key}` in command topics:
	// the key no longer tells the whole value.
	//
	// With two or more placeholders, different devices never share a key: `%` and the bytes of the literals are
	// percent-encoded inside the values, a missing value is empty, and an empty one is `%`. Literals must separate the
	// placeholders and must not begin with 0–9 or A–F.
	//
	// A CONNECT without any of these values has no key, and neither has one with an empty client identifier if the
	// template uses `{client_id}`. The device is then routed by the policy and not recorded. With `{certificate_cn}`
	// alone, this concerns devices without a certificate: set
	// [`client_auth`](docs/reference/configuration.md#listenerstlsclient_auth) to `require` to refuse them.
	//
	// There is no key either if it would be longer than 256 bytes or is not UTF-8 text without U+0000, or if the common
	// name is longer than 128 bytes or has control characters. Such a device returns to the same node each time, and
	// its broker decides whether to accept it.
	//
	// **Assigned client identifiers.** If an MQTT 5 broker assigns a client identifier and keeps the session, the
	// gateway records the device under the key of that identifier. The device gets its CONNACK when the gateways know
	// the record, or after 1 s. So it finds its session when it returns with the assigned identifier.
	//
	// If this template differs from the replicated one, the replicated one is used and `turnout_identity_differs` is 1.
	Identity string `yaml:"identity"`
	// The first policy for unknown devices.
	Unknown PolicyConfig `yaml:"unknown"`
}

// PolicyConfig is the policy for unknown devices: refuse, cluster or weighted.
type PolicyConfig struct {
	// What to do with [unknown devices](docs/tasks/devices.md#unknown-devices) at first: `refuse`, `cluster` or `weighted`.
	Policy string `yaml:"policy"`
	// The cluster to which the policy `cluster` sends unknown devices.
	Cluster string `yaml:"cluster"`
}

// LogConfig says what is logged to standard error, and how.
type LogConfig struct {
	// `debug`, `info`, `warn` or `error`.
	Level string `yaml:"level"`
	// `text` or `json`; one event per line on standard error.
	Format string `yaml:"format"`
}

// DefaultConfig returns a configuration that serves on loopback alone.
func DefaultConfig() Config {
	return Config{
		DataDir:   "/var/lib/turnout",
		Config:    proxy.DefaultConfig(),
		API:       api.DefaultConfig(),
		Peer:      peer.DefaultConfig(),
		Shutdown:  ShutdownConfig{CloseRate: 500, Timeout: 25 * time.Second},
		Upgrade:   upgrade.Config{Timeout: upgrade.DefaultTimeout, KeepPID: "auto"},
		Backup:    BackupConfig{Every: 24 * time.Hour, Keep: 7},
		Bootstrap: BootstrapConfig{Identity: "{client_id}", Unknown: PolicyConfig{Policy: fsm.PolicyRefuse}},
		Webhook:   webhook.DefaultConfig(),
		Registry:  registry.DefaultConfig(),
		Log:       LogConfig{Level: "info", Format: "text"},
	}
}

// EnvPrefix begins the name of every variable that sets a configuration key: TURNOUT_PEER__EXPECT=3 is peer.expect.
const EnvPrefix = "TURNOUT_"

// cliVariables share the prefix but are no configuration keys.
var cliVariables = []string{"TURNOUT_URL", "TURNOUT_TOKEN_FILE", "TURNOUT_CA_FILE", "TURNOUT_CONFIG", InviteVariable}

// maxConfigBytes is the size of the largest configuration file.
const maxConfigBytes = 1 << 20

// Load reads the file at path (none when empty), lays the environment over it and validates the whole. environ has the form of
// os.Environ. An unknown key is an error that names its line or its variable.
func Load(path string, environ []string) (Config, error) {
	c := DefaultConfig()
	if path != "" {
		f, err := os.Open(path)
		if err != nil {
			return c, fmt.Errorf("open configuration: %w", err)
		}
		defer f.Close()
		text, err := io.ReadAll(io.LimitReader(f, maxConfigBytes+1))
		if err == nil && len(text) > maxConfigBytes {
			err = fmt.Errorf("more than %d bytes", maxConfigBytes)
		}
		if err == nil {
			err = yamlfile.Decode(text, &c)
		}
		if err != nil {
			return c, fmt.Errorf("%s: %w", path, err)
		}
		c.recordFile(path, text)
	}
	c.emptyPath = path == "" && slices.Contains(environ, "TURNOUT_CONFIG=")
	if err := c.overlay(environ); err != nil {
		return c, err
	}
	if c.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return c, fmt.Errorf("name: must be set, because the host has no name: %w", err)
		}
		c.Name = host
	}
	c.Peer.AutoTLS = c.Peer.AutoTLS || c.newTLSSetup().IsImplied(environ)
	return c, c.locate(c.Validate())
}

// bracketedAddress matches an address such as [::1]:8080, which YAML takes for a broken list.
var bracketedAddress = regexp.MustCompile(`^\[[^][\s]+\]:[0-9]+$`)

// overlay sets keys from the environment. A list is one YAML value: TURNOUT_PEER__JOIN='[a:7401, b:7401]'.
func (c *Config) overlay(environ []string) error {
	environ = slices.Sorted(slices.Values(environ)) // the same environment always gives the same configuration
	for _, kv := range environ {
		name, value, _ := strings.Cut(kv, "=")
		key, ok := strings.CutPrefix(name, EnvPrefix)
		if !ok || slices.Contains(cliVariables, name) {
			continue
		}
		if bracketedAddress.MatchString(value) {
			value = strconv.Quote(value)
		}
		var doc yaml.Node
		if err := yaml.Unmarshal([]byte(value), &doc); err != nil {
			return fmt.Errorf("%s: must be a YAML value", name) // the text may be a secret: it is not repeated
		}
		node := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str"} // an empty variable is an empty string
		if len(doc.Content) == 1 {
			node = doc.Content[0]
		}
		parts := strings.Split(strings.ToLower(key), "__")
		for _, part := range slices.Backward(parts) {
			node = &yaml.Node{Kind: yaml.MappingNode, Content: []*yaml.Node{{Kind: yaml.ScalarNode, Value: part}, node}}
		}
		text, err := yaml.Marshal(node)
		if err != nil {
			return fmt.Errorf("%s: must be a YAML value", name)
		}
		if err := yamlfile.Decode(text, c); err != nil {
			if strings.Contains(err.Error(), "unknown key") {
				return fmt.Errorf("%s: there is no configuration key %s", name, strings.Join(parts, "."))
			}
			var wrong *yamlfile.Problem
			if errors.As(err, &wrong) {
				return fmt.Errorf("%s: wrong type of value: %s", name, wrong.Text)
			}
			return fmt.Errorf("%s: wrong type of value for the configuration key %s", name, strings.Join(parts, "."))
		}
		c.recordVariable(name, strings.Join(parts, "."), text)
	}
	return nil
}

// Validate checks every part and returns all that is wrong, a line each. The lines name the key and the bound.
func (c *Config) Validate() error {
	var errs []error
	wrong := func(bad bool, format string, args ...any) {
		if bad {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	wrong(c.Name == "" || len(c.Name) > fsm.MaxNameBytes, "name: must be 1 to %d bytes", fsm.MaxNameBytes)
	wrong(len(c.Zone) > fsm.MaxNameBytes, "zone: must be at most %d bytes", fsm.MaxNameBytes)
	wrong(c.MemoryBudgetBytes != 0 && c.MemoryBudgetBytes < proxy.MinMemoryBudget,
		"memory_budget_bytes: must be 0, or at least %d", proxy.MinMemoryBudget)
	wrong(c.DataDir == "", "data_dir: must name a directory")
	errs = append(errs, c.Config.Validate(), c.API.Validate(), c.Peer.Validate(), c.Peer.TLS.CheckName(c.Name), c.Upstream.Validate(), c.Backup.Validate(), c.Webhook.Validate(), c.Registry.Validate())
	wrong(c.Webhook.URL != "" && !c.Takeover, "webhook.url: needs takeover: true, or gateways would not know which devices have moved")
	wrong(c.Webhook.URL != "" && c.ConnectionLogBytes == 0, "webhook.url: needs connection_log_bytes above 0")
	if _, err := route.ParseIdentity(c.Bootstrap.Identity); err != nil {
		errs = append(errs, fmt.Errorf("bootstrap.identity: %w", err))
	}
	errs = append(errs, validateShares(c.Share))
	seed := fsm.PutSettings{Identity: &c.Bootstrap.Identity, Unknown: c.Bootstrap.policy()}
	if err := seed.Validate(); err != nil {
		errs = append(errs, fmt.Errorf("bootstrap: %w", err))
	} else {
		wrong(!slices.Contains([]string{fsm.PolicyRefuse, fsm.PolicyCluster, fsm.PolicyWeighted}, seed.Unknown.Kind),
			"bootstrap.unknown.policy: must be refuse, cluster or weighted; turnout policy set has the others, once the gateways run")
	}
	errs = append(errs, c.Upgrade.Validate())
	s := c.Shutdown
	wrong(s.Delay < 0 || s.Delay > 5*time.Minute, "shutdown.delay: must be 0s to 5m")
	wrong(s.CloseRate < 1 || s.CloseRate > 100_000, "shutdown.close_rate: must be 1 to 100000 connections per second")
	wrong(s.Timeout < time.Second || s.Timeout > 24*time.Hour, "shutdown.timeout: must be 1s to 24h")
	wrong(!validReference(s.ServerReference), "shutdown.server_reference: must be host or host:port, an IPv6 address in brackets, several with one space between them, at most %d bytes", maxReferenceBytes)
	wrong(s.Delay >= s.Timeout, "shutdown.delay: must be less than shutdown.timeout")
	_, err := c.Log.level()
	wrong(c.Log.Format != "text" && c.Log.Format != "json", "log.format: must be text or json")
	return errors.Join(append(errs, err)...)
}

const maxReferenceBytes = 1024

var oneServer = regexp.MustCompile(`^(?:[A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(?::([0-9]+))?$`)

// validReference reports whether text is a Server Reference as MQTT 5.0 §4.11 recommends it: names with or without a port, one space between two.
func validReference(text string) bool {
	if text == "" {
		return true
	}
	for _, one := range strings.Split(text, " ") {
		parts := oneServer.FindStringSubmatch(one)
		if parts == nil {
			return false
		}
		if port, err := strconv.ParseUint(parts[1], 10, 16); parts[1] != "" && (err != nil || port == 0) {
			return false
		}
	}
	return len(text) <= maxReferenceBytes
}

func (b BootstrapConfig) policy() *fsm.Policy {
	return &fsm.Policy{Kind: b.Unknown.Policy, Cluster: fsm.ClusterName(b.Unknown.Cluster)}
}

func (l LogConfig) level() (slog.Level, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(l.Level)); err != nil {
		return level, errors.New("log.level: must be debug, info, warn or error")
	}
	return level, nil
}
