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

// Config is the whole configuration of a gateway: one YAML file, each part's own section in it.
type Config struct {
	Name         string `yaml:"name"`     // for people; the host name when empty
	Zone         string `yaml:"zone"`     // where it stands, for people and for spreading voters
	DataDir      string `yaml:"data_dir"` // must exist or be creatable; holds the log, snapshots and the gateway's id
	proxy.Config `yaml:",inline"`
	API          api.Config      `yaml:"api"`
	Peer         peer.Config     `yaml:"peer"`
	Upstream     driver.Config   `yaml:"upstream"`
	Bootstrap    BootstrapConfig `yaml:"bootstrap"`
	Share        []string        `yaml:"share,omitempty"` // topic filters that all brokers share
	Shutdown     ShutdownConfig  `yaml:"shutdown"`
	Upgrade      upgrade.Config  `yaml:"upgrade"`
	Backup       BackupConfig    `yaml:"backup"`
	Webhook      webhook.Config  `yaml:"webhook"`
	Registry     registry.Config `yaml:"registry"`
	Log          LogConfig       `yaml:"log"`

	// MemoryBudgetBytes bounds the memory that clients can make the gateway hold. 0: half of the memory limit.
	MemoryBudgetBytes int `yaml:"memory_budget_bytes"`

	origins   []origin // filled by Load
	emptyPath bool     // the name of the file was given, but empty
}

// ShutdownConfig says how a gateway stops, by signal or by a drain.
type ShutdownConfig struct {
	Delay     time.Duration `yaml:"delay"`      // between not being ready and closing the listeners, for load balancers to notice
	CloseRate int           `yaml:"close_rate"` // sessions a second
	Timeout   time.Duration `yaml:"timeout"`    // of all of it; what is left then is cut
	// ServerReference names the servers that MQTT 5 devices are told to use instead, in the form of MQTT 5.0 §4.11. Empty: they are not told which.
	ServerReference string `yaml:"server_reference"`
}

// BootstrapConfig seeds the replicated settings once, when the cluster of gateways is founded.
type BootstrapConfig struct {
	Identity string       `yaml:"identity"` // identity template
	Unknown  PolicyConfig `yaml:"unknown"`
}

// PolicyConfig is the policy for unknown devices: refuse, cluster or weighted.
type PolicyConfig struct {
	Policy  string `yaml:"policy"`
	Cluster string `yaml:"cluster"` // for policy "cluster"
}

// LogConfig says what is logged to standard error, and how.
type LogConfig struct {
	Level  string `yaml:"level"`  // debug, info, warn or error
	Format string `yaml:"format"` // text or json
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
