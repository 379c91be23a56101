package proxy

import (
	"context"
	"crypto/tls"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
)

// probeTimeout bounds one probe.
const probeTimeout = 3 * time.Second

// probeNode reports whether a node accepts devices. It connects in the same way as a device's connection, sends a CONNECT with a clean session and a
// client identifier that no device has, and waits for the CONNACK. A refusal is fine, since the probe has no password, unless it says that the node
// cannot serve.
func (g *Gateway) probeNode(ctx context.Context, c *fsm.Cluster, n fsm.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := g.dialNode(ctx, c, n)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	if _, err := conn.Write(probeConnect()); err != nil {
		return false
	}
	var connack [4]byte
	if _, err := io.ReadFull(conn, connack[:]); err != nil {
		return false
	}
	answer, err := mqtt.ParseConnack(connack[:], mqtt.V311)
	if err != nil || answer.CannotServe() {
		return false
	}
	_, _ = conn.Write(mqtt.ClientDisconnect(mqtt.V311)) // the answer is known, whatever becomes of it
	return true
}

// dialNode connects to a node as its cluster's spec says, and waits for it. The caller owns the connection.
func (g *Gateway) dialNode(ctx context.Context, c *fsm.Cluster, n fsm.Node) (net.Conn, error) {
	to, err := g.resolver.wait(ctx, n.Address)
	if err != nil {
		return nil, err
	}
	var dialer net.Dialer
	for _, from := range g.sourceAddrs {
		if from.Is4() == to.Addr().Is4() {
			dialer.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
			break
		}
	}
	conn, err := dialer.DialContext(ctx, "tcp", to.String())
	if err != nil {
		return nil, err
	}
	if c.Spec.ProxyProtocol != fsm.ProxyNone {
		from, _ := netip.ParseAddrPort(conn.LocalAddr().String())
		if _, err := conn.Write(proxyheader.Append(nil, from, to, proxyheader.TLSInfo{})); err != nil {
			conn.Close()
			return nil, err
		}
	}
	if c.Spec.TLS == nil {
		return conn, nil
	}
	config, err := g.brokers.config(c.ID, *c.Spec.TLS, n.Address)
	if err != nil {
		conn.Close()
		return nil, err
	}
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, err
	}
	return secured, nil
}

// probeConnect returns a CONNECT of MQTT 3.1.1 (§3.1): protocol name, level 4, clean session, keep alive 10 s, client identifier of 22 bytes, which every
// server must take (§3.1.3.1).
func probeConnect() []byte {
	var random [4]byte
	for i := range random {
		random[i] = byte(rand.Uint32())
	}
	id := "turnout-probe-" + hex.EncodeToString(random[:])
	p := []byte{0x10, byte(12 + len(id)), 0, 4, 'M', 'Q', 'T', 'T', 4, 0x02, 0, 10, 0, byte(len(id))}
	return append(p, id...)
}
