//go:build linux

package main

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// The modes of the load generator.
const (
	modeConnect = "connect"
	modeIdle    = "idle"
	modePublish = "publish"
	modeStorm   = "storm"
	modeStall   = "stall"
	modeSilent  = "silent"
)

// How a session of mode connect ends.
const (
	endDisconnect = "disconnect" // DISCONNECT, then close
	endClose      = "close"      // close alone: the will, if there were one, would fire
	endReset      = "reset"
)

// plan is what one run does. It is part of the result, so it holds no password.
type plan struct {
	Mode            string   `json:"mode"`
	Target          string   `json:"target"`
	Clients         int      `json:"clients"`
	Connections     int      `json:"connections,omitempty"`
	Rate            float64  `json:"rate,omitempty"` // a second, over all loops; 0 = as fast as it goes
	Duration        duration `json:"duration"`
	Warmup          duration `json:"warmup"`
	Timeout         duration `json:"timeout"`
	ReadyWithin     duration `json:"ready_within"`
	MQTT            int      `json:"mqtt"`
	KeepAlive       uint16   `json:"keep_alive"`
	ClientIDPrefix  string   `json:"client_id_prefix"`
	Username        string   `json:"username,omitempty"`
	PasswordFile    string   `json:"password_file,omitempty"`
	TLS             bool     `json:"tls,omitempty"`
	Resume          bool     `json:"resume,omitempty"`
	WebSocket       string   `json:"websocket,omitempty"`
	SourceAddresses []string `json:"source_addresses,omitempty"`
	Loops           int      `json:"loops"`
	Processes       int      `json:"processes"`

	End        string   `json:"end,omitempty"`         // connect
	Ping       duration `json:"ping,omitempty"`        // idle
	QoS        int      `json:"qos,omitempty"`         // publish, stall
	Size       int      `json:"size,omitempty"`        // publish, stall: payload in bytes
	Echo       bool     `json:"echo,omitempty"`        // publish: wait for the message itself
	Backoff    duration `json:"backoff,omitempty"`     // storm
	BackoffMax duration `json:"backoff_max,omitempty"` // storm
	Bytes      int      `json:"bytes,omitempty"`       // silent

	WatchPIDs []int `json:"watch_pids,omitempty"`
}

// duration is written as text such as "10s" in JSON.
type duration time.Duration

func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

func (d *duration) UnmarshalText(text []byte) error {
	v, err := time.ParseDuration(string(text))
	*d = duration(v)
	return err
}

// Bounds of the command line.
const (
	maxClients = 10_000_000
	maxSize    = 1 << 20
	maxShares  = 64 // loops times processes
)

// check says what is wrong with the plan, naming the flag and the bound.
func (p *plan) check() error {
	switch {
	case p.Clients < 1 || p.Clients > maxClients:
		return usageError(fmt.Sprintf("--clients must be 1 to %d", maxClients))
	case p.Connections < 0:
		return usageError("--connections must not be negative")
	case p.Resume && !p.TLS:
		return usageError("--resume needs --tls")
	case p.Rate < 0:
		return usageError("--rate must not be negative")
	case p.Duration <= 0 || p.Timeout <= 0 || p.ReadyWithin <= 0 || p.Warmup < 0 || p.Ping < 0:
		return usageError("durations must be positive")
	case p.Mode == modeStorm && (p.Backoff <= 0 || p.BackoffMax < p.Backoff):
		return usageError("--backoff must be positive and not over --backoff-max")
	case p.Loops < 1 || p.Processes < 1 || p.Loops*p.Processes > maxShares:
		return usageError(fmt.Sprintf("--loops times --processes must be 1 to %d", maxShares))
	case p.Clients < p.Loops*p.Processes:
		return usageError("--clients must not be less than --loops times --processes")
	case p.Connections > 0 && p.Connections < p.Loops*p.Processes:
		return usageError("--connections must not be less than --loops times --processes")
	case p.Size < 0 || p.Size > maxSize:
		return usageError(fmt.Sprintf("--size must be 0 to %d bytes", maxSize))
	case p.Bytes < 0 || p.Bytes > len(silentBytes):
		return usageError(fmt.Sprintf("--bytes must be 0 to %d", len(silentBytes)))
	case p.WebSocket != "" && (!strings.HasPrefix(p.WebSocket, "/") || strings.ContainsAny(p.WebSocket, " \r\n")):
		return usageError("--websocket must be a path that begins with /")
	case len(p.ClientIDPrefix) > 200:
		return usageError("--client-id-prefix must have 200 bytes at most")
	}
	return nil
}

// version is the protocol level that all sessions speak.
func (p *plan) version() mqtt.Version { return mqtt.Version(p.MQTT) }

// recipe is a plan made ready to run: names resolved, files read. All workers of a process share it and only read it.
type recipe struct {
	*plan
	remote      *address
	locals      []*address
	host        string
	subprotocol string
	tls         *tls.Config
	connect     mqtt.Connect // all but the client identifier
	alone       bool         // see loop
}

// prepare resolves the target and reads the password.
func prepare(p *plan) (*recipe, error) {
	r := &recipe{plan: p, host: p.Target, subprotocol: "mqtt"}
	host, _, err := net.SplitHostPort(p.Target)
	if err != nil {
		return nil, usageError("--target must be host:port")
	}
	resolved, err := net.ResolveTCPAddr("tcp", p.Target)
	if err != nil {
		return nil, fmt.Errorf("resolve target: %w", err)
	}
	if resolved.IP == nil {
		resolved.IP = net.IPv4(127, 0, 0, 1)
	}
	r.remote = newAddress(resolved.AddrPort())
	for _, s := range p.SourceAddresses {
		ip, err := netip.ParseAddr(s)
		if err != nil {
			return nil, usageError("--source-addresses must be IP addresses with commas between them")
		}
		a := newAddress(netip.AddrPortFrom(ip, 0))
		if a.family != r.remote.family {
			return nil, usageError("--source-addresses must be of the target's family")
		}
		r.locals = append(r.locals, a)
	}
	if p.TLS {
		r.tls = clientTLS(host)
	}
	r.connect = mqtt.Connect{Version: p.version(), CleanStart: true, KeepAlive: p.KeepAlive}
	if p.version() == mqtt.V31 {
		r.subprotocol = "mqttv3.1"
	}
	if p.Username != "" {
		r.connect.HasUsername, r.connect.Username = true, []byte(p.Username)
	}
	if p.PasswordFile != "" {
		password, err := os.ReadFile(p.PasswordFile)
		if err != nil {
			return nil, fmt.Errorf("read password: %w", err)
		}
		r.connect.HasPassword, r.connect.Password = true, []byte(strings.TrimRight(string(password), "\r\n"))
	}
	return r, nil
}

// appendClientID appends the identifier of client i: the prefix and six digits or more.
func (r *recipe) appendClientID(dst []byte, i int) []byte {
	dst = append(dst, r.ClientIDPrefix...)
	for limit := 100_000; i < limit && limit > 1; limit /= 10 {
		dst = append(dst, '0')
	}
	return strconv.AppendInt(dst, int64(i), 10)
}

// share is the part of a run that one worker does: it is number index of count.
type share struct{ index, count int }

// of divides n among the workers so that the shares differ by one at most.
func (s share) of(n int) int { return (n + s.count - 1 - s.index) / s.count }

// client is the number of the i-th client of this share.
func (s share) client(i int) int { return s.index + i*s.count }
