// Package dial connects to the MQTT ports of broker nodes: name resolution, source addresses, PROXY header and TLS.
//
// A [Dialer] connects or probes on the caller's goroutine. Devices dial on their event loop instead, with the parts
// that [Brokers] holds and a [Race] for names. The caller decides which addresses are allowed and what an answer means.
package dial

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/pires/go-proxyproto"

	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// ProbeTimeout bounds one probe.
const ProbeTimeout = 3 * time.Second

// Target is an MQTT port and what it expects before the CONNECT.
type Target struct {
	Address      string // "host:port"
	ProxyHeader  bool
	ClientHeader []byte        // the PROXY header to send; nil: one that names the gateway
	TLS          *tls.Config   // nil: plain TCP
	Timeout      time.Duration // of a probe; 0: ProbeTimeout
}

// Dialer opens a TCP connection, like [net.Dialer.DialContext]. Its methods add the further steps.
type Dialer func(ctx context.Context, network, address string) (net.Conn, error)

// Connect returns a connection that is ready for a CONNECT, or the step that failed. The caller owns the connection.
func (d Dialer) Connect(ctx context.Context, t Target) (net.Conn, cause.Step, error) {
	conn, err := d(ctx, "tcp", t.Address)
	if err != nil {
		return nil, cause.Connecting, err
	}
	if t.ProxyHeader {
		// A LOCAL header would say the same, but without addresses EMQX takes the next bytes for a part of it.
		var header io.WriterTo = proxyproto.HeaderProxyFromAddrs(2, conn.LocalAddr(), conn.RemoteAddr())
		if t.ClientHeader != nil {
			header = bytes.NewReader(t.ClientHeader)
		}
		if _, err := header.WriteTo(conn); err != nil {
			_ = conn.Close()
			return nil, cause.Connecting, err
		}
	}
	if t.TLS == nil {
		return conn, cause.Asking, nil
	}
	secured := tls.Client(conn, t.TLS)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, cause.Securing, err
	}
	return secured, cause.Asking, nil
}

// Probe sends a CONNECT of MQTT 3.1.1 with a clean session, no password and a client identifier that no device has.
// It returns the CONNACK, which may be a refusal, or the step that failed.
func (d Dialer) Probe(ctx context.Context, t Target) (mqtt.Connack, cause.Step, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(t.Timeout, ProbeTimeout))
	defer cancel()
	conn, step, err := d.Connect(ctx, t)
	if err != nil {
		return mqtt.Connack{}, step, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	id := fmt.Appendf(nil, "turnout-probe-%08x", rand.Uint32()) // servers must accept up to 23 bytes (§3.1.3.1)
	connect := mqtt.Connect{Version: mqtt.V311, CleanStart: true, KeepAlive: 10, ClientID: id}
	if _, err := conn.Write(mqtt.AppendConnect(nil, connect)); err != nil {
		return mqtt.Connack{}, step, err
	}
	var packet [4]byte
	n, err := io.ReadFull(conn, packet[:])
	if n == 0 {
		return mqtt.Connack{}, step, err
	}
	connack, err := mqtt.ParseConnack(packet[:n], mqtt.V311)
	if err != nil || packet[0]&0x0f != 0 || packet[2] > 1 { // reserved bits are set: this is another protocol
		return mqtt.Connack{}, step, cause.WrongAnswer(packet[:n])
	}
	_, _ = conn.Write(mqtt.ClientDisconnect(mqtt.V311)) // the answer is known, even if this fails
	return connack, step, nil
}
