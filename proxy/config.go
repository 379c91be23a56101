package proxy

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/listenertls"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// PROXY protocol modes of a listener.
const (
	ProxyOff     = proxyheader.Off
	ProxyAccept  = proxyheader.Accept
	ProxyRequire = proxyheader.Require
)

// Config is the part of the configuration file that is about devices.
type Config struct {
	Listeners []ListenerConfig `yaml:"listeners"`
	// ConnectTimeout bounds the time from the complete CONNECT to the CONNACK, including all attempts.
	ConnectTimeout time.Duration `yaml:"connect_timeout"`
	// ConnectWait bounds the time from accept to the complete CONNECT, including the PROXY header and the TLS handshake. 0: defaultConnectWait, or
	// ConnectTimeout if that differs from its default.
	ConnectWait time.Duration `yaml:"connect_wait"`
	// MaxConnectBytes bounds a CONNECT packet, fixed header included.
	MaxConnectBytes int `yaml:"max_connect_bytes"`
	// Strict refuses every CONNECT that breaks the standard, not only those that can't be routed.
	Strict bool `yaml:"strict"`
	// MaxAttempts is how many nodes are tried for one CONNECT.
	MaxAttempts int `yaml:"max_attempts"`
	// DialTimeout and ConnackTimeout bound one attempt. Without another node that may help, the node may take until ConnectTimeout for its CONNACK.
	DialTimeout    time.Duration `yaml:"dial_timeout"`
	ConnackTimeout time.Duration `yaml:"connack_timeout"`
	// MaxSessions bounds the connected devices; 0: half the limit of open files.
	MaxSessions int `yaml:"max_sessions"`
	// ConnectsPerSecond bounds the CONNECTs at this gateway; 0: no limit. The limits of broker clusters are in the replicated tables.
	ConnectsPerSecond int `yaml:"connects_per_second"`
	// TLSHandshakes bounds the handshakes in progress, with devices and, separately, with nodes. More wait for their turn within ConnectTimeout.
	TLSHandshakes int `yaml:"tls_handshakes"`
	// DeferAccept leaves a connection in the kernel until its first bytes come (TCP_DEFER_ACCEPT, Linux only). Silent connections then cost the
	// gateway nothing, last about a second longer, and are not counted when they end without a byte.
	DeferAccept bool `yaml:"defer_accept"`
	// IOUring batches reads and writes through io_uring where the host allows that.
	IOUring bool `yaml:"io_uring"`
	// AIO batches them through Linux AIO where io_uring is refused or off.
	AIO bool `yaml:"aio"`
	// UserTimeout is how long sent bytes and keepalive probes may stay unacknowledged on either side of a session (TCP_USER_TIMEOUT, RFC 5482; Linux
	// only).
	UserTimeout time.Duration `yaml:"tcp_user_timeout"`
	// SourceAddresses are local addresses to dial brokers from, in turn. One address allows about 28 000 connections to one broker address. Empty:
	// the system chooses.
	SourceAddresses []string `yaml:"source_addresses"`
	// Takeover ends the older session of a device that connects again to another node, as one server would.
	Takeover bool `yaml:"takeover"`
	// ConnectionLogBytes is the memory for what happened to devices; 0: nothing is remembered.
	ConnectionLogBytes int `yaml:"connection_log_bytes"`
}

// ListenerConfig is one address for devices or for applications.
type ListenerConfig struct {
	Name    string     `yaml:"name"`    // label in metrics: 1–32 of a–z, 0–9, '-' and '_'
	Address string     `yaml:"address"` // host:port; port 0 takes a free one
	TLS     *TLSConfig `yaml:"tls"`     // nil: plain TCP
	// ProxyProtocol is ProxyOff (also when empty), ProxyAccept or ProxyRequire.
	ProxyProtocol string `yaml:"proxy_protocol"`
	// Trusted are the networks in CIDR form that may send a PROXY header.
	Trusted []string `yaml:"trusted"`
	// ConnectsPerSource bounds the CONNECTs per second of one source address. It needs ProxyRequire or Forwarded, because otherwise all devices behind
	// a load balancer have the same address. 0: no limit.
	ConnectsPerSource int `yaml:"connects_per_source"`
	// NewDevicesPerSource bounds the new devices per second that are recorded from one source address; more are served, but not recorded. It needs
	// one of them too. 0: no limit.
	NewDevicesPerSource int `yaml:"new_devices_per_source"`
	// WebSocketPath makes this a listener for MQTT over WebSocket at this HTTP path; empty: MQTT over TCP.
	WebSocketPath string `yaml:"websocket_path"`
	// WebSocketOrigins are the web origins that may connect, such as "https://console.example.com"; empty, or "*": all.
	WebSocketOrigins []string `yaml:"websocket_origins"`
	// Forwarded names the HTTP proxies in front of a WebSocket listener; nil: none.
	Forwarded *ForwardedConfig `yaml:"forwarded"`
	// Role is RoleDevice (also when empty) or RoleApplication. The fields below are for applications.
	Role           string   `yaml:"role"`
	Clusters       []string `yaml:"clusters"`         // that they reach, and that receive their credentials; "*": all
	Users          []string `yaml:"users"`            // user names or certificate names that may connect; "*": anybody
	MaxPacketBytes int      `yaml:"max_packet_bytes"` // in both directions; 0: 16 MiB
}

// ForwardedConfig says who may state a device's address in an HTTP header. It is separate from Trusted, because a TCP
// load balancer passes forged headers on.
type ForwardedConfig struct {
	Header string   `yaml:"header"` // such as X-Forwarded-For
	From   []string `yaml:"from"`   // networks of the proxies, in CIDR form
}

// TLSConfig is the TLS of a listener.
type TLSConfig = listenertls.Config

const (
	defaultConnectTimeout = 10 * time.Second
	// defaultConnectWait is how long Mosquitto waits for a CONNECT by default. EMQX waits for 15 s.
	defaultConnectWait = 30 * time.Second
)

// connectWait returns how long a device may take for its CONNECT.
func (c *Config) connectWait() time.Duration {
	switch {
	case c.ConnectWait > 0:
		return c.ConnectWait
	case c.ConnectTimeout == defaultConnectTimeout:
		return defaultConnectWait
	}
	return c.ConnectTimeout
}

// DefaultConfig is one plain listener on the port of MQTT.
func DefaultConfig() Config {
	return Config{
		Listeners:       []ListenerConfig{{Name: "mqtt", Address: "0.0.0.0:1883"}},
		ConnectTimeout:  defaultConnectTimeout,
		MaxConnectBytes: 64 << 10,
		MaxAttempts:     4,
		DialTimeout:     3 * time.Second,
		ConnackTimeout:  5 * time.Second,
		TLSHandshakes:   1024,
		DeferAccept:     true,
		AIO:             true,
		IOUring:         true,
		UserTimeout:     2 * time.Minute,
		Takeover:        true,

		ConnectionLogBytes: 32 << 20,
	}
}

var listenerName = regexp.MustCompile(`^[a-z0-9_-]{1,32}$`)

// Validate checks the values, but reads no files; Open does that. Errors name the field and its bound.
func (c *Config) Validate() error {
	if len(c.Listeners) == 0 || len(c.Listeners) > 64 {
		return fmt.Errorf("listeners: must be 1 to 64")
	}
	names := map[string]bool{}
	for i := range c.Listeners {
		l := &c.Listeners[i]
		if err := l.validate(); err != nil {
			return fmt.Errorf("listeners[%d].%w", i, err)
		}
		if names[l.Name] {
			return fmt.Errorf("listeners[%d].name: is duplicated", i)
		}
		names[l.Name] = true
	}
	for _, d := range []struct {
		field    string
		value    time.Duration
		min, max time.Duration
	}{
		{"connect_timeout", c.ConnectTimeout, 100 * time.Millisecond, 5 * time.Minute},
		{"dial_timeout", c.DialTimeout, 10 * time.Millisecond, time.Minute},
		{"connack_timeout", c.ConnackTimeout, 10 * time.Millisecond, time.Minute},
		{"tcp_user_timeout", c.UserTimeout, 8 * time.Second, time.Hour}, // the probes of keepalive are whole seconds apart
	} {
		if d.value < d.min || d.value > d.max {
			return fmt.Errorf("%s: must be %s to %s", d.field, d.min, d.max)
		}
	}
	if c.ConnectWait != 0 && (c.ConnectWait < 100*time.Millisecond || c.ConnectWait > 5*time.Minute) {
		return fmt.Errorf("connect_wait: must be 0, or 100ms to 5m")
	}
	if c.MaxConnectBytes < 128 || c.MaxConnectBytes > 1<<20 {
		return fmt.Errorf("max_connect_bytes: must be 128 to %d", 1<<20)
	}
	if c.MaxAttempts < 1 || c.MaxAttempts > route.MaxCandidates {
		return fmt.Errorf("max_attempts: must be 1 to %d", route.MaxCandidates)
	}
	if c.MaxSessions < 0 || c.MaxSessions > 10_000_000 {
		return fmt.Errorf("max_sessions: must be 0 to 10000000")
	}
	if c.ConnectsPerSecond < 0 || c.ConnectsPerSecond > 10_000_000 {
		return fmt.Errorf("connects_per_second: must be 0 to 10000000")
	}
	if c.TLSHandshakes < 1 || c.TLSHandshakes > 100_000 {
		return fmt.Errorf("tls_handshakes: must be 1 to 100000")
	}
	if c.ConnectionLogBytes != 0 && (c.ConnectionLogBytes < 1<<20 || c.ConnectionLogBytes > 4<<30) {
		return fmt.Errorf("connection_log_bytes: must be 0, or %d to %d", 1<<20, 4<<30)
	}
	_, err := c.sources()
	return err
}

// sources are the local addresses to dial from.
func (c *Config) sources() ([]netip.Addr, error) {
	if len(c.SourceAddresses) > 256 {
		return nil, fmt.Errorf("source_addresses: must be at most 256")
	}
	var list []netip.Addr
	for i, s := range c.SourceAddresses {
		a, err := netip.ParseAddr(s)
		if err != nil || a.IsUnspecified() || a.IsMulticast() {
			return nil, fmt.Errorf("source_addresses[%d]: must be an IP address of this host", i)
		}
		list = append(list, a.Unmap())
	}
	return list, nil
}

func (l *ListenerConfig) validate() error {
	if !listenerName.MatchString(l.Name) {
		return fmt.Errorf("name: must be 1 to 32 of a-z, 0-9, '-' and '_'")
	}
	if _, _, err := net.SplitHostPort(l.Address); err != nil {
		return fmt.Errorf("address: must be host:port")
	}
	if err := l.validateRole(); err != nil {
		return err
	}
	if l.TLS != nil {
		if err := l.TLS.Validate(); err != nil {
			return err
		}
	}
	if l.WebSocketPath != "" && (l.WebSocketPath[0] != '/' || len(l.WebSocketPath) > 256 || strings.ContainsAny(l.WebSocketPath, "?# ")) {
		return fmt.Errorf("websocket_path: must begin with '/' and be at most 256 bytes without '?', '#' and spaces")
	}
	if len(l.WebSocketOrigins) > 0 && l.WebSocketPath == "" {
		return fmt.Errorf("websocket_origins: only with websocket_path")
	}
	if len(l.WebSocketOrigins) > 256 {
		return fmt.Errorf("websocket_origins: must be at most 256")
	}
	if l.ConnectsPerSource < 0 || l.ConnectsPerSource > 1_000_000 {
		return fmt.Errorf("connects_per_source: must be 0 to 1000000")
	}
	if l.ConnectsPerSource > 0 && l.ProxyProtocol != ProxyRequire && l.Forwarded == nil {
		return fmt.Errorf("connects_per_source: only with proxy_protocol %q or forwarded", ProxyRequire)
	}
	if l.NewDevicesPerSource < 0 || l.NewDevicesPerSource > 1_000_000 {
		return fmt.Errorf("new_devices_per_source: must be 0 to 1000000")
	}
	if l.NewDevicesPerSource > 0 && l.ProxyProtocol != ProxyRequire && l.Forwarded == nil {
		return fmt.Errorf("new_devices_per_source: only with proxy_protocol %q or forwarded", ProxyRequire)
	}
	switch l.ProxyProtocol {
	case "", ProxyOff:
		if len(l.Trusted) > 0 {
			return fmt.Errorf("trusted: only with proxy_protocol %q or %q", ProxyAccept, ProxyRequire)
		}
	case ProxyAccept, ProxyRequire:
		if len(l.Trusted) == 0 || len(l.Trusted) > 256 {
			return fmt.Errorf("trusted: 1 to 256 networks may send the PROXY header; name them")
		}
	default:
		return fmt.Errorf("proxy_protocol: must be %q, %q or %q", ProxyOff, ProxyAccept, ProxyRequire)
	}
	if _, err := parseNetworks("trusted", l.Trusted); err != nil || l.Forwarded == nil {
		return err
	}
	switch f := l.Forwarded; {
	case l.WebSocketPath == "":
		return fmt.Errorf("forwarded: only with websocket_path")
	case !headerName.MatchString(f.Header):
		return fmt.Errorf("forwarded.header: must be the name of one HTTP header, such as X-Forwarded-For")
	case len(f.From) == 0 || len(f.From) > 256:
		return fmt.Errorf("forwarded.from: must be the 1 to 256 networks of the HTTP proxies")
	}
	_, err := parseNetworks("forwarded.from", l.Forwarded.From)
	return err
}

var headerName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

type networks []netip.Prefix

func (n networks) contains(a netip.Addr) bool {
	return slices.ContainsFunc(n, func(p netip.Prefix) bool { return p.Contains(a.Unmap()) })
}

func parseNetworks(field string, cidrs []string) (list networks, _ error) {
	for i, s := range cidrs {
		p, err := netip.ParsePrefix(s)
		if err != nil {
			return nil, fmt.Errorf("%s[%d]: must be a network such as 10.0.0.0/8", field, i)
		}
		list = append(list, p.Masked())
	}
	return list, nil
}
