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
	// The ports on which devices and applications connect. A list in the file replaces the default listener.
	Listeners []ListenerConfig `yaml:"listeners"`
	// Time limit from the complete CONNECT to the CONNACK, including all attempts.
	ConnectTimeout time.Duration `yaml:"connect_timeout"`
	// Time limit from accept to the complete CONNECT, including the PROXY header and the TLS handshake. 0 means 30 s,
	// or as long as `connect_timeout` if you change that.
	ConnectWait time.Duration `yaml:"connect_wait"`
	// Largest CONNECT packet, including its fixed header.
	MaxConnectBytes int `yaml:"max_connect_bytes"`
	// Refuse each CONNECT that violates the standard, not only those that cannot be routed.
	Strict bool `yaml:"strict"`
	// Broker nodes to try for one CONNECT.
	MaxAttempts int `yaml:"max_attempts"`
	// Time limit for connecting to one node.
	DialTimeout time.Duration `yaml:"dial_timeout"`
	// Time limit for a node's first answer. If no other node can help, the gateway waits for this one until
	// `connect_timeout`.
	ConnackTimeout time.Duration `yaml:"connack_timeout"`
	// Maximum devices on this gateway, those being connected included. Further ones get "server busy". 0: half of the
	// open files that the process may have beyond 256.
	MaxSessions int `yaml:"max_sessions"`
	// Maximum CONNECTs per second on this gateway. Further ones get "connection rate exceeded". 0: unlimited. Limits
	// per cluster: [Connection limits](docs/tasks/limits.md#limit-the-connection-rate).
	ConnectsPerSecond int `yaml:"connects_per_second"`
	// Concurrent TLS handshakes with devices, and the same number with broker nodes. More wait within `connect_wait`. A
	// device that is silent for 2 s during its handshake loses its place to one that waits.
	TLSHandshakes int `yaml:"tls_handshakes"`
	// Let the kernel hold new connections for about a second until data arrives (`TCP_DEFER_ACCEPT`, Linux).
	// Connections that end without a byte then cost nothing and are not counted as probes.
	DeferAccept bool `yaml:"defer_accept"`
	// [Batch system calls](docs/reference/sizing.md#io_uring) where the host allows it. With `false`, the gateway makes no
	// io_uring call.
	//
	// The shipped systemd unit allows io_uring. The Helm chart, `kernel.io_uring_disabled` and kernels before 5.18 get
	// epoll with AIO.
	IOUring bool `yaml:"io_uring"`
	// Without io_uring, batch system calls through Linux AIO. It stays off with `io_uring: false` under a seccomp
	// filter.
	AIO bool `yaml:"aio"`
	// `8s` to `1h` (Linux, RFC 5482). A connection breaks after this time if sent bytes stay unacknowledged or the
	// receiver accepts nothing. A silent peer is probed after half of this time, and at least four times before its
	// connection breaks. A device with a longer MQTT keep alive may sleep: it is probed after its keep alive, and its
	// connection breaks after 1.5 times that, but never earlier than `tcp_user_timeout`.
	UserTimeout time.Duration `yaml:"tcp_user_timeout"`
	// Local addresses for connections to brokers, used in turn, such as `[10.0.0.5, 10.0.0.6]`. Each adds a range of
	// [source ports](docs/reference/sizing.md#source-ports). One address allows about 28,000 connections to one broker address. If
	// unset, the system chooses.
	SourceAddresses []string `yaml:"source_addresses"`
	// End the older connection of a device that connects again to [another broker node](docs/tasks/connections.md). Set
	// it alike on all gateways.
	//
	// A gateway with `false` neither ends older connections nor has others end any. A takeover ignores the close rate,
	// and happens even while closing is stopped. After a gateway fails, some takeovers wait for about 10 s.
	Takeover bool `yaml:"takeover"`
	// Memory for the [connection log](docs/reference/refusals.md); 0 turns it off. Half is for refusals and half for
	// connections, with 16 lines per device. A full log first evicts devices from addresses with many devices, oldest
	// first, so a flood does not push out an isolated failure.
	ConnectionLogBytes int `yaml:"connection_log_bytes"`
}

// ListenerConfig is one address for devices or for applications.
type ListenerConfig struct {
	// Name of the listener, which metrics use as a label: 1 to 32 of a–z, 0–9, `-` and `_`.
	Name string `yaml:"name"`
	// The `host:port` to listen on. Port 0 takes a free one.
	Address string `yaml:"address"`
	// Turns on [TLS](docs/tasks/device-tls.md). Without this section, the listener uses plain TCP.
	//
	// The gateway does not support TLS 1.0 and 1.1, renegotiation, pre-shared keys, cipher suites with DHE, CCM,
	// Camellia or RC4, SHA-1 signatures in handshakes or certificates, RSA keys below 1024 bits, or curves other than
	// P-256, P-384, P-521 and Ed25519.
	TLS *TLSConfig `yaml:"tls"`
	// `accept`: trusted sources may send a PROXY header, version 1 or 2. `require`: each connection must come from a
	// trusted source and have one. If unset, it is `off`.
	//
	// If the header names no address (`UNKNOWN`, `LOCAL` or AF_UNSPEC), the gateway uses the load balancer's.
	ProxyProtocol string `yaml:"proxy_protocol"`
	// Networks that may send a PROXY header, such as `[10.0.0.0/24]`.
	Trusted []string `yaml:"trusted"`
	// Maximum CONNECTs per second from one source address (IPv6: one /64); 0: unlimited. Needs
	// `proxy_protocol: require` or `forwarded`, because otherwise a load balancer counts as one source.
	ConnectsPerSource int `yaml:"connects_per_source"`
	// Maximum devices per second that are recorded for the first time from one source address; 0: unlimited. Further
	// ones are served but not recorded. Needs `proxy_protocol: require` or `forwarded`.
	NewDevicesPerSource int `yaml:"new_devices_per_source"`
	// Accept MQTT over WebSocket under this path, such as `/mqtt`; with `tls`, secure WebSocket. Subprotocols: `mqtt`,
	// `mqttv3.1`, `mqtt-v3`, `mqtt-v3.1.1`, `mqtt-v5`. Each MQTT packet is sent as one binary frame; one of more than
	// 64 KiB may be a fragmented message.
	WebSocketPath string `yaml:"websocket_path"`
	// Web origins that may connect, such as `[https://app.example.com]`. Requests without an origin do not come from a
	// browser and are always accepted. If unset or `["*"]`, any origin may connect.
	WebSocketOrigins []string `yaml:"websocket_origins"`
	// The [HTTP proxies](docs/tasks/load-balancers.md#http-proxies) in front of a listener with `websocket_path`, with both keys
	// below.
	Forwarded *ForwardedConfig `yaml:"forwarded"`
	// `device` (if unset) or `application`, which gives backends [one connection to all
	// clusters](docs/tasks/applications.md).
	Role string `yaml:"role"`
	// Required for applications: the clusters that they reach, or `["*"]`. Each receives their credentials. List
	// standbys too.
	Clusters []string `yaml:"clusters"`
	// Required for applications: the user names or certificate names that may connect. `["*"]` admits anybody, also
	// without a name.
	Users []string `yaml:"users"`
	// Largest packet to or from an application, 1 KiB to 256 MiB; 0: 16 MiB.
	MaxPacketBytes int `yaml:"max_packet_bytes"`
}

// ForwardedConfig says who may state a device's address in an HTTP header. It is separate from Trusted, because a TCP
// load balancer passes forged headers on.
type ForwardedConfig struct {
	// The one header in which the proxies state the device's address, such as `X-Forwarded-For`.
	//
	// The device's address is the rightmost one outside `from`, or the leftmost if all are inside. Several header lines
	// form one list, and `Forwarded` is read by its `for=` values (RFC 7239). If the header is missing or an entry is
	// no address, the gateway uses the proxy that should have stated it. An entry without a port gets the proxy's
	// source port. The address counts for rules, limits, the registry, logs, lists and the PROXY header to brokers.
	Header string `yaml:"header"`
	// Networks of the proxies, such as `[10.0.1.0/24]`.
	//
	// The header of any other sender is ignored. After a PROXY header, the address in that one is compared.
	From []string `yaml:"from"`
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
