package upstream

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// takeoverWait is how long a cluster gets to end the older of two connections.
const takeoverWait = 300 * time.Millisecond

// checkSharing compares the setting "sharing" with what two nodes do. Nodes that share sessions end the first of two
// connections with one client identifier (MQTT 3.1.1, 3.1.4). Unlike a test message, this needs no right to a topic and
// reaches no subscriber. If the nodes do not admit the gateway, there is no finding.
func (c *Checker) checkSharing(ctx context.Context, spec *fsm.ClusterSpec, nodes []driver.Member) []Finding {
	byBroker := spec.Sharing == "" && !spec.NotSticky && spec.NodesShare() // it has listed them as one cluster
	if byBroker || len(nodes) < 2 || nodes[0].Address == nodes[1].Address {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	id := fmt.Appendf(nil, "turnout-probe-%08x", rand.Uint32())
	first := c.openSession(ctx, spec, nodes[0].Address, id)
	if first == nil || !answersPing(first) {
		return nil
	}
	second := c.openSession(ctx, spec, nodes[1].Address, id)
	if second == nil {
		return nil
	}
	_ = first.SetReadDeadline(time.Now().Add(takeoverWait))
	_, _ = first.Read(make([]byte, 1)) // returns early if the node closes
	_ = first.SetReadDeadline(time.Time{})
	shared := !answersPing(first)
	if !answersPing(second) || ctx.Err() != nil || shared == spec.NodesShare() {
		return nil
	}
	text := "nodes %q and %q share no sessions, so applications would hear only one of them; set it to separate"
	if shared {
		text = "nodes %q and %q share sessions, so an application's connections would end each other; set it to shared"
	}
	return []Finding{{Field: "sharing", Text: fmt.Sprintf(text, nodes[0].Name, nodes[1].Name)}}
}

// openSession returns an accepted connection with a clean session, or nil. The end of ctx closes it.
func (c *Checker) openSession(ctx context.Context, spec *fsm.ClusterSpec, address string, clientID []byte) net.Conn {
	target := dial.Target{Address: address, ProxyHeader: spec.ProxyProtocol != fsm.ProxyNone}
	var err error
	if spec.TLS != nil {
		if target.TLS, err = dial.TLSConfig(spec.TLS, address); err != nil {
			return nil
		}
	}
	conn, _, err := dial.Dialer(c.guard.DialContext).Connect(ctx, target)
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	connect := mqtt.Connect{Version: mqtt.V311, CleanStart: true, KeepAlive: 10, ClientID: clientID}
	if channel := spec.Channel; channel.Kind == fsm.ChannelMQTT && channel.URL == "" { // so it is meant for the nodes
		if login, err := driver.ReadCredential(channel.Credential); err == nil && login.Key != "" {
			connect.HasUsername, connect.Username = true, []byte(login.Key)
			connect.HasPassword, connect.Password = true, []byte(login.Secret)
		}
	}
	if !answersWith(conn, mqtt.AppendConnect(nil, connect), "\x20\x02\x00\x00") { // CONNACK: accepted
		return nil
	}
	return conn
}

func answersPing(conn net.Conn) bool { return answersWith(conn, mqtt.AppendPing(nil), "\xd0\x00") }

func answersWith(conn net.Conn, packet []byte, want string) bool {
	if _, err := conn.Write(packet); err != nil {
		return false
	}
	got := make([]byte, len(want))
	_, err := io.ReadFull(conn, got)
	return err == nil && string(got) == want
}
