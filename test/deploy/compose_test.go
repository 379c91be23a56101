package deploy

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/turnout-mqtt/turnout/node"
)

// composeFile is what deploy/compose.yaml uses of the Compose Specification.
type composeFile struct {
	Name     string              `yaml:"name"`
	Services map[string]*service `yaml:"services"`
	Networks map[string]struct {
		IPAM struct {
			Config []struct {
				Subnet string `yaml:"subnet"`
			} `yaml:"config"`
		} `yaml:"ipam"`
	} `yaml:"networks"`
	Volumes map[string]struct{} `yaml:"volumes"`
	Secrets map[string]struct {
		File string `yaml:"file"`
	} `yaml:"secrets"`
	// What begins with x- is shared by services, and checked in them.
	Gateway            yaml.Node `yaml:"x-gateway"`
	GatewayEnvironment yaml.Node `yaml:"x-gateway-environment"`
	EMQX               yaml.Node `yaml:"x-emqx"`
	EMQXEnvironment    yaml.Node `yaml:"x-emqx-environment"`
}

type service struct {
	Image           string            `yaml:"image"`
	Profiles        []string          `yaml:"profiles"`
	Command         []string          `yaml:"command"`
	User            string            `yaml:"user"`
	Restart         string            `yaml:"restart"`
	DependsOn       []string          `yaml:"depends_on"`
	StopGracePeriod time.Duration     `yaml:"stop_grace_period"`
	ReadOnly        bool              `yaml:"read_only"`
	CapDrop         []string          `yaml:"cap_drop"`
	SecurityOpt     []string          `yaml:"security_opt"`
	Environment     map[string]string `yaml:"environment"`
	Volumes         []string          `yaml:"volumes"`
	Ports           []string          `yaml:"ports"`
	Networks        names             `yaml:"networks"`
	Ulimits         map[string]struct {
		Soft int `yaml:"soft"`
		Hard int `yaml:"hard"`
	} `yaml:"ulimits"`
	Secrets []struct {
		Source string `yaml:"source"`
		Target string `yaml:"target"`
	} `yaml:"secrets"`
	Healthcheck struct {
		Disable     bool     `yaml:"disable"`
		Test        []string `yaml:"test"`
		Interval    string   `yaml:"interval"`
		Timeout     string   `yaml:"timeout"`
		Retries     int      `yaml:"retries"`
		StartPeriod string   `yaml:"start_period"`
	} `yaml:"healthcheck"`
}

// names are names, and the other names that each gives this service.
type names map[string][]string

func (n *names) UnmarshalYAML(v *yaml.Node) error {
	*n = names{}
	if v.Kind == yaml.SequenceNode {
		var list []string
		if err := v.Decode(&list); err != nil {
			return err
		}
		for _, name := range list {
			(*n)[name] = nil
		}
		return nil
	}
	var with map[string]struct {
		Aliases []string `yaml:"aliases"`
	}
	if err := v.Decode(&with); err != nil {
		return err
	}
	for name, w := range with {
		(*n)[name] = w.Aliases
	}
	return nil
}

func loadCompose(t *testing.T) *composeFile {
	t.Helper()
	c := &composeFile{}
	decode(t, read(t, "deploy", "compose.yaml"), c)
	return c
}

// gateways returns the names of the services that are gateways, sorted.
func (c *composeFile) gateways() []string {
	var out []string
	for name, s := range c.Services {
		if s.Environment["TURNOUT_NAME"] != "" {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// secretsOf is what the service finds in /run/secrets, and the file that it comes from.
func (c *composeFile) secretsOf(s *service) map[string]string {
	out := map[string]string{}
	for _, use := range s.Secrets {
		out["/run/secrets/"+use.Target] = c.Secrets[use.Source].File
	}
	return out
}

// mounts returns the source of each mount of a service by its target.
func (s *service) mounts() map[string]string {
	out := map[string]string{}
	for _, v := range s.Volumes {
		parts := strings.Split(v, ":")
		out[parts[1]] = parts[0]
	}
	return out
}

// TestComposeFits checks that what a service names is there, and that everything that is there is used.
func TestComposeFits(t *testing.T) {
	c := loadCompose(t)
	used := map[string]bool{}
	use := func(kind, name string, there bool) {
		if !there {
			t.Errorf("%s %s is not there", kind, name)
		}
		used[kind+" "+name] = true
	}
	for name, s := range c.Services {
		if !strings.Contains(s.Image, ":") || strings.HasSuffix(s.Image, ":latest") {
			t.Errorf("%s: image %q has no version", name, s.Image)
		}
		for _, on := range s.DependsOn {
			use("service", on, c.Services[on] != nil)
		}
		for _, sec := range s.Secrets {
			_, ok := c.Secrets[sec.Source]
			use("secret", sec.Source, ok)
		}
		for network := range s.Networks {
			_, ok := c.Networks[network]
			use("network", network, ok)
		}
		for target, source := range s.mounts() {
			if !path.IsAbs(target) {
				t.Errorf("%s: mounted at %s", name, target)
			}
			if !strings.HasPrefix(source, ".") {
				_, ok := c.Volumes[source]
				use("volume", source, ok)
			} else if !strings.HasPrefix(source, "./compose/secrets/") {
				if _, err := os.Stat(file("deploy", source)); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
		for _, p := range s.Ports {
			if name == "haproxy" && (p == "1883:1883" || p == "8883:8883") { // devices
				continue
			}
			if !strings.HasPrefix(p, "127.0.0.1:") {
				t.Errorf("%s: port %s is open to other hosts", name, p)
			}
		}
	}
	for name := range c.Volumes {
		if !used["volume "+name] {
			t.Errorf("nobody uses volume %s", name)
		}
	}
	for name := range c.Secrets {
		if !used["secret "+name] {
			t.Errorf("nobody uses secret %s", name)
		}
	}
}

// gatewayConfig is the configuration that a gateway of the compose file reads.
func (c *composeFile) gatewayConfig(t *testing.T, name string) node.Config {
	t.Helper()
	s := c.Services[name]
	source := ""
	for target, from := range s.mounts() {
		if slices.Contains(s.Command, target) {
			source = from
		}
	}
	if source == "" {
		t.Fatalf("%s: %v names no file that is mounted", name, s.Command)
	}
	var environ []string
	for k, v := range s.Environment {
		environ = append(environ, k+"="+v)
	}
	return load(t, read(t, "deploy", source), environ...)
}

func TestComposeGateways(t *testing.T) {
	c := loadCompose(t)
	all := c.gateways()
	for _, name := range all {
		s, cfg := c.Services[name], c.gatewayConfig(t, name)
		checkStop(t, cfg, s.StopGracePeriod)
		if cfg.Peer.Expect != len(all) || cfg.Name != name || cfg.Peer.Advertise != name+":7400" || cfg.Peer.GossipAdvertise != name+":7401" ||
			!slices.Contains(cfg.Peer.Join, name+":7401") {
			t.Errorf("%s: %+v", name, cfg.Peer)
		}
		if s.mounts()[cfg.DataDir] != name {
			t.Errorf("%s: data_dir %s is not its own volume", name, cfg.DataDir)
		}
		if s.mounts()[cfg.Backup.Dir] != "backup" {
			t.Errorf("%s: backup.dir %q is not the shared volume", name, cfg.Backup.Dir)
		}
		if !s.ReadOnly || !slices.Contains(s.CapDrop, "ALL") || !slices.Contains(s.SecurityOpt, "no-new-privileges:true") {
			t.Errorf("%s may do more than it needs", name)
		}
		if n := s.Ulimits["nofile"].Soft; n < 2*cfg.MaxSessions+256 {
			t.Errorf("%s: %d open files for %d sessions", name, n, cfg.MaxSessions)
		}
		secrets := c.secretsOf(s)
		for _, want := range append(namedFiles(cfg), s.Environment["TURNOUT_CA_FILE"]) {
			if secrets[want] == "" {
				t.Errorf("%s: nobody gives it %s", name, want)
			}
		}
		if got := secrets[cfg.Peer.TLS.KeyFile]; got != "./compose/secrets/peers/"+name+".key" {
			t.Errorf("%s: the key of its peer port is %s", name, got)
		}
		for _, l := range cfg.Listeners {
			if l.ProxyProtocol != "require" || !slices.Equal(l.Trusted, []string{c.Networks["turnout"].IPAM.Config[0].Subnet}) {
				t.Errorf("%s: listener %s takes PROXY headers: %s from %v", name, l.Name, l.ProxyProtocol, l.Trusted)
			}
		}
	}
}

// TestBalancersNameTheGateways holds the ports of HAProxy's and nginx's files against the configurations that they stand in front of.
func TestBalancersNameTheGateways(t *testing.T) {
	c := loadCompose(t)
	configs := map[string]node.Config{"systemd": load(t, read(t, "deploy", "systemd", "turnout.yaml"))}
	for _, name := range c.gateways() {
		configs[name] = c.gatewayConfig(t, name)
	}
	for name, cfg := range configs {
		ports := []string{portOf(cfg.API.Address)}
		for _, l := range cfg.Listeners {
			ports = append(ports, portOf(l.Address))
		}
		for _, balancer := range []string{"haproxy.cfg", "nginx.conf"} {
			text := read(t, "deploy", balancer)
			for _, gateway := range c.gateways() {
				for _, port := range ports {
					if !strings.Contains(text, " "+gateway+":"+port+" ") && !strings.Contains(text, " "+gateway+":"+port+"\n") {
						t.Errorf("%s does not name %s:%s (%s)", balancer, gateway, port, name)
					}
				}
			}
		}
	}
	if got := c.Services["haproxy"].mounts()["/etc/haproxy/turnout-api-ca.pem"]; filepath.Base(got) != "server.crt" {
		t.Errorf("HAProxy trusts %q", got)
	}
}
