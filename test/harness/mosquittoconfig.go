package harness

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// MosquittoListener is one port of a mosquitto broker on 127.0.0.1.
type MosquittoListener struct {
	Port         int
	Certificate  *Certificate // nil: no TLS
	ClientCAFile string       // with Certificate: clients must show a certificate of this authority
}

// MosquittoBridge makes the broker connect to another one as a bridge: it sets the bridge bit of the protocol level, publishes whether it
// is up in a retained message and leaves a will for the day it is not, and tries again every second.
type MosquittoBridge struct {
	Name    string   // also the client identifier there
	Address string   // host:port of the other broker
	CAFile  string   // authority of the other's certificate; "": no TLS
	Version string   // mqttv31, mqttv311 or mqttv50
	Topics  []string // lines as in the manual: "plant/# both 2"
}

// MosquittoWithOptions describe a mosquitto broker in more detail than MosquittoOptions do.
type MosquittoWithOptions struct {
	Dir       string // directory for configuration and log; required, must exist
	Listeners []MosquittoListener
	Bridges   []MosquittoBridge
	Settings  []string // further lines of the general part, such as "max_keepalive 600"

	NoPacketLog bool // log only connections, for measurements
}

// MosquittoWith starts mosquitto with anonymous access and a full log, and returns when its first listener, which must be plain TCP, answers
// an MQTT CONNECT.
func MosquittoWith(ctx context.Context, o MosquittoWithOptions) (*MosquittoServer, error) {
	path, err := findProgram("mosquitto")
	if err != nil {
		return nil, err
	}
	if o.Dir == "" || len(o.Listeners) == 0 || o.Listeners[0].Certificate != nil {
		return nil, errors.New("check options: Dir and a plain first listener are required")
	}
	port := strconv.Itoa(o.Listeners[0].Port)
	base := filepath.Join(o.Dir, "mosquitto-"+port)
	m := &MosquittoServer{address: net.JoinHostPort("127.0.0.1", port), log: base + ".log"}
	if err := os.WriteFile(base+".conf", []byte(mosquittoConfig(o, m.log)), 0o600); err != nil {
		return nil, fmt.Errorf("write config: %w", err)
	}
	m.Process, err = StartProcess(ctx, ProcessOptions{Path: path, Args: []string{"-c", base + ".conf"}, Dir: o.Dir})
	if err != nil {
		return nil, fmt.Errorf("start mosquitto: %w", err)
	}
	if err := m.untilUp(ctx, "mosquitto at "+m.address, func() error { return probeMQTT(m.address) }); err != nil {
		_ = m.Kill9()
		return nil, err
	}
	return m, nil
}

func mosquittoConfig(o MosquittoWithOptions, log string) string {
	var b strings.Builder
	fmt.Fprintf(&b, `user root
allow_anonymous true
persistence false
set_tcp_nodelay true
connection_messages true
log_timestamp true
log_dest file %s
`, log)
	if !o.NoPacketLog {
		fmt.Fprintln(&b, "log_type all")
	}
	for _, line := range o.Settings {
		fmt.Fprintln(&b, line)
	}
	for _, l := range o.Listeners {
		fmt.Fprintf(&b, "listener %d 127.0.0.1\n", l.Port)
		if l.Certificate != nil {
			fmt.Fprintf(&b, "certfile %s\nkeyfile %s\n", l.Certificate.CertFile, l.Certificate.KeyFile)
			if l.ClientCAFile != "" {
				fmt.Fprintf(&b, "cafile %s\nrequire_certificate true\n", l.ClientCAFile)
			}
		}
	}
	for _, g := range o.Bridges {
		fmt.Fprintf(&b, "connection %s\nclientid %s\naddress %s\nbridge_protocol_version %s\nnotifications true\ntry_private true\ncleansession false\nrestart_timeout 1\n",
			g.Name, g.Name, g.Address, g.Version)
		if g.CAFile != "" {
			fmt.Fprintf(&b, "bridge_cafile %s\n", g.CAFile)
		}
		for _, topic := range g.Topics {
			fmt.Fprintf(&b, "topic %s\n", topic)
		}
	}
	return b.String()
}
