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
// The caller of New replaces AutoTLS by the files that it has issued.
type Config struct {
	// The `host:port` to listen on for Raft and forwarded writes. Port 0 takes a free one.
	//
	// The port takes 2048 connections. Of these, 256 may be in their handshake, and 64 of those from one address (IPv6:
	// one /64). A handshake may take 5 s and 1 KiB. A call may have 8 KiB of headers, and take 15 s to arrive and 45 s
	// in all. The gateway that issues invites also accepts TLS without a client certificate, for one certificate
	// request of at most 32 KiB.
	Address string `yaml:"address"`
	// The `host:port` at which other gateways reach `peer.address`, if that differs. A name is resolved for each
	// connection.
	Advertise string `yaml:"advertise"`
	// Turns on mutual TLS 1.3. The certificate needs the DNS names `peer.turnout` and `<name>.peer.turnout`, with this
	// gateway's `name` in lower case.
	//
	// `peer.turnout` marks a gateway, so other certificates of the same CA are refused; a wildcard does not count. The
	// extended key usage must allow client and server authentication, or be absent. Both sides check that the
	// certificate has the name that the other claims and the name that is listed for its id, and that the gateway that
	// answers is the one that was called. A gateway whose own certificate lacks its name does not start.
	//
	// Changed files apply to new connections. An existing one ends, after its current call, only if `ca_file` no longer
	// trusts it. To rename a gateway, give it a certificate with both names and restart it with the new `name`. Keep
	// all names as they are while you turn TLS on.
	TLS credentials.Files `yaml:"tls"`
	// The `host:port` to listen on for gossip, over UDP and TCP.
	//
	// Over TCP it takes 64 connections, 16 from one address, with 5 s and 2 MiB each. Gossip only tells where gateways
	// are. It never adds, promotes or removes one, and never changes a route.
	GossipAddress string `yaml:"gossip_address"`
	// Where other gateways reach `peer.gossip_address`, if that differs. A name is resolved once, on this host. It must
	// not be a loopback address there: some systems have their own name in `/etc/hosts` as 127.0.1.1.
	GossipAdvertise string `yaml:"gossip_advertise"`
	// Base64 keys of 16, 24 or 32 bytes, one per line. The first encrypts, all decrypt. Mode 0600, or 0640 if root owns
	// the file.
	//
	// The cipher is AES-GCM. Create a key with `openssl rand -base64 32`, and use a different one for each
	// installation.
	GossipKeysFile string `yaml:"gossip_keys_file"`
	// Networks such as `10.0.0.0/8` from which gossip is accepted; must include this gateway's own address. If unset,
	// any address is accepted.
	GossipAllow []string `yaml:"gossip_allow"`
	// Gossip addresses of other gateways; may include its own.
	Join []string `yaml:"join"`
	// How many empty gateways found the installation together: 1, 3 or 5. Later it only sets the number of voters: 5
	// allows five, otherwise there are [up to three](docs/tasks/gateways.md#voters). Use the same value on all gateways.
	//
	// With `1` and a `join` list, an empty gateway founds nothing while an address of the list does not answer, because
	// that address may belong to an existing installation. `/readyz` names it.
	Expect int `yaml:"expect"`
	// Turnout [issues the certificate and the gossip key](docs/tasks/security.md), in place of `peer.tls` and
	// `peer.gossip_keys_file`. It stays on while `data_dir` has that certificate and `peer.tls` is not set.
	//
	// A certificate is valid for a year and the CA for ten. After 30 days the gateway renews its certificate for the
	// same key, even an expired one, unless the gateway was removed. If that fails, it logs
	// `peer certificate not renewed` and retries at least hourly.
	//
	// The files are in `tls` in the data directory, and in no Raft log or backup. Every gateway has `gateway.crt`,
	// `gateway.key`, `ca.crt` and `gossip.keys`. An invited one also has `join`, the gossip address from its invite,
	// and `invite.sha256`. The first has the CA's `ca.key` and `invites.json` with the hashes of invites.
	AutoTLS bool `yaml:"auto_tls"`
	// An [invite](docs/tasks/security.md#invites) for the first start; or put it in `TURNOUT_INVITE`. Either implies
	// `peer.auto_tls`.
	InviteFile string `yaml:"invite_file"`
	// Allow addresses that are not loopback without TLS and gossip keys.
	//
	// Everybody who reaches the peer port can then read and write the tables, and each start logs a warning.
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
