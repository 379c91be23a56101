package peer

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

// Config is the `peer` section of the configuration file.
type Config struct {
	// Address is where the peer port listens, "host:port". Port 0 takes a free one.
	Address string `yaml:"address"`
	// Advertise is how the other gateways reach the peer port, "host:port"; the host may be a name, which is resolved
	// at each dial. Empty means Address.
	Advertise string            `yaml:"advertise"`
	TLS       credentials.Files `yaml:"tls"`
	// GossipAddress is where gossip listens, "host:port" over UDP and TCP.
	GossipAddress string `yaml:"gossip_address"`
	// GossipAdvertise is how the others reach it; gossip carries IP addresses, so a name is resolved once at start.
	GossipAdvertise string `yaml:"gossip_advertise"`
	// GossipKeysFile holds the gossip keys, one in base64 per line (16, 24 or 32 bytes), the first of which encrypts.
	GossipKeysFile string `yaml:"gossip_keys_file"`
	// GossipAllow are the networks, in CIDR notation, that gossip is taken from; empty for any. The gateway's own address is among them.
	GossipAllow []string `yaml:"gossip_allow"`
	// Join are gossip addresses of other gateways, "host:port". A gateway's own address among them does no harm.
	Join []string `yaml:"join"`
	// Expect is how many empty gateways make a new cluster: 1, 3 or 5. It means nothing once there is data.
	Expect int `yaml:"expect"`
	// AutoTLS has Turnout issue the certificate and the gossip key. The caller of New replaces it by their files.
	AutoTLS bool `yaml:"auto_tls"`
	// InviteFile holds the invite with which AutoTLS gets them from another gateway.
	InviteFile string `yaml:"invite_file"`
	// Insecure lets the port be reachable from other hosts without TLS and gossip keys.
	Insecure bool `yaml:"insecure"`
}

// Default ports.
const (
	DefaultPort       = 7400
	DefaultGossipPort = 7401
)

// DefaultConfig is a single gateway that nobody else can reach.
func DefaultConfig() Config {
	return Config{
		Address:       net.JoinHostPort("127.0.0.1", strconv.Itoa(DefaultPort)),
		GossipAddress: net.JoinHostPort("127.0.0.1", strconv.Itoa(DefaultGossipPort)),
		Expect:        1,
	}
}

// Validate checks the section. Its errors name the key, and where something is unsafe the line to write.
func (c *Config) Validate() error {
	var errs []error
	bad := func(key, format string, args ...any) {
		errs = append(errs, fmt.Errorf("peer.%s: %s", key, fmt.Sprintf(format, args...)))
	}
	for _, a := range []struct {
		key, value string
		optional   bool
	}{
		{"address", c.Address, false}, {"advertise", c.Advertise, true},
		{"gossip_address", c.GossipAddress, false}, {"gossip_advertise", c.GossipAdvertise, true},
	} {
		if a.value == "" && a.optional {
			continue
		}
		if err := wire.CheckAddress(a.value); err != nil {
			bad(a.key, "%v", err)
		}
	}
	for i, seed := range c.Join {
		if err := wire.CheckAddress(seed); err != nil {
			bad(fmt.Sprintf("join[%d]", i), "%v", err)
		}
	}
	if _, err := c.allowed(); err != nil {
		bad("gossip_allow", "%v", err)
	}
	if !slices.Contains([]int{1, 3, 5}, c.Expect) {
		bad("expect", "must be 1, 3 or 5")
	}
	if c.TLS.Enabled() && (c.TLS.CertFile == "" || c.TLS.KeyFile == "" || c.TLS.CAFile == "") {
		bad("tls", "needs cert_file, key_file and ca_file")
	}
	if c.AutoTLS && (c.TLS.Enabled() || c.GossipKeysFile != "") {
		bad("auto_tls", "automatic certificates and invites cannot be combined with peer.tls or peer.gossip_keys_file")
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	if c.Advertise == "" && wire.Unspecified(c.Address) {
		bad("advertise", "other gateways cannot dial %q: write advertise: \"<name or IP of this host>:%d\"", c.Address, DefaultPort)
	} else if c.Advertise != "" && wire.Unspecified(c.Advertise) {
		bad("advertise", "must name one host")
	}
	if c.GossipAdvertise != "" && wire.Unspecified(c.GossipAdvertise) {
		bad("gossip_advertise", "must name one host")
	}
	if len(c.Advertise) > wire.MaxAddress {
		bad("advertise", "must be at most %d bytes", wire.MaxAddress)
	}
	if !c.Insecure && !c.AutoTLS {
		if !loopback(c.Address) && !c.TLS.Enabled() {
			bad("tls", "the peer port at %q is reachable from other hosts without TLS: write tls: {cert_file: ..., key_file: ..., "+
				"ca_file: ...}, auto_tls: true (--auto-tls), or insecure: true to do without", c.Address)
		}
		if !loopback(c.GossipAddress) && c.GossipKeysFile == "" {
			bad("gossip_keys_file", "gossip at %q is reachable from other hosts without a key: write gossip_keys_file: <path>, "+
				"or insecure: true to do without", c.GossipAddress)
		}
	}
	return errors.Join(errs...)
}

// allowed parses GossipAllow.
func (c *Config) allowed() ([]net.IPNet, error) {
	var out []net.IPNet
	for _, s := range c.GossipAllow {
		prefix, err := netip.ParsePrefix(s)
		if err != nil || prefix != prefix.Masked() {
			return nil, fmt.Errorf("%q is not a network such as 10.0.0.0/8", s)
		}
		ip := prefix.Addr()
		out = append(out, net.IPNet{IP: ip.AsSlice(), Mask: net.CIDRMask(prefix.Bits(), ip.BitLen())})
	}
	return out, nil
}

// loopback reports whether nobody outside this host can reach the address. Names other than localhost are not trusted.
func loopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback()
}

// advertised returns the address to give to others for a listener that is bound to bound.
func advertised(configured, advertise string, bound net.Addr) (string, error) {
	host, port, err := net.SplitHostPort(cmp.Or(advertise, configured))
	if err != nil {
		return "", fmt.Errorf("split address: %w", err)
	}
	if port == "0" {
		_, port, err = net.SplitHostPort(bound.String())
		if err != nil {
			return "", fmt.Errorf("split address: %w", err)
		}
	}
	return net.JoinHostPort(host, port), nil
}
