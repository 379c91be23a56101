package application

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
)

const legKeepAlive = 30 // seconds

var (
	errOldProtocol = errors.New("the broker refuses the MQTT version")
	errNoConnack   = errors.New("the broker closed the connection without a CONNACK")
)

// dialer connects one leg. The leg's goroutine owns it.
type dialer struct {
	leg    *leg
	spoke5 bool
	failed fsm.NodeID // the last node that could not be connected
}

// listNodes returns the nodes to try, in the same order on every gateway while all work.
func (d *dialer) listNodes(c *fsm.Cluster) []fsm.Node {
	nodes := slices.DeleteFunc(slices.Clone(c.Nodes), func(n fsm.Node) bool {
		return n.Address == "" || c.LegOf(n.ID) != d.leg.place
	})
	rank := func(n fsm.Node) uint64 {
		r := uint64(crc32.ChecksumIEEE([]byte(d.leg.session.key.ClientID + string(n.Name))))
		switch {
		case n.State == fsm.NodeDown:
			r += 3 << 32
		case !takesSessions(n):
			r += 2 << 32
		case n.ID == d.failed:
			r += 1 << 32
		}
		return r
	}
	slices.SortFunc(nodes, func(a, b fsm.Node) int { return cmp.Compare(rank(a), rank(b)) })
	return nodes
}

// connect returns a link that a broker has accepted. The caller must serve it.
func (d *dialer) connect(ctx context.Context) (k *link, err error) {
	s := d.leg.session
	c := s.srv.opts.Tables.Topology().ClusterByID(d.leg.place.Cluster)
	if c == nil {
		return nil, errors.New("the cluster was removed")
	}
	err = errors.New("no node has an address")
	nodes := d.listNodes(c)
	for i, n := range nodes {
		limit := s.srv.opts.ConnectTimeout
		if i < len(nodes)-1 {
			limit /= 3 // leaves time for other nodes
		}
		attempt, cancel := context.WithTimeout(ctx, limit)
		k, err = d.connectNode(attempt, c, n)
		cancel()
		if _, refused := errors.AsType[*refusal](err); err == nil || refused {
			break
		}
		d.failed = n.ID
	}
	return k, err
}

// connectNode prefers MQTT 5 whatever the application speaks: it reports refused messages, has a wider window, and
// can subscribe again without repeating retained messages.
func (d *dialer) connectNode(ctx context.Context, c *fsm.Cluster, n fsm.Node) (*link, error) {
	s := d.leg.session
	transient := s.expiry == 0 && s.connect.CleanStart
	s.mu.Lock()
	clean := d.leg.owesClean || transient
	s.mu.Unlock()
	k, err := d.shakeHands(ctx, c, n, mqtt.V5, clean)
	d.spoke5 = d.spoke5 || err == nil
	if errors.Is(err, errNoConnack) && d.spoke5 {
		d.spoke5 = false // more likely a restart than an older broker, so try MQTT 5 once more
		return nil, err
	}
	if !errors.Is(err, errOldProtocol) && !errors.Is(err, errNoConnack) {
		return k, err
	}
	if clean && !transient { // MQTT 3.1.1 cannot ask for a session that is both new and persistent
		if err := d.deleteSession(ctx, c, n); err != nil {
			return nil, err
		}
	}
	return d.shakeHands(ctx, c, n, mqtt.V311, transient)
}

func (d *dialer) deleteSession(ctx context.Context, c *fsm.Cluster, n fsm.Node) error {
	k, err := d.shakeHands(ctx, c, n, mqtt.V311, true)
	if err == nil {
		_, err = k.conn.Write(mqtt.ClientDisconnect(mqtt.V311))
		closeGently(k.conn)
	}
	return err
}

// deleteEndedSession does at a broker of MQTT 3.1.1 what a session expiry of 0 does in MQTT 5.
func (d *dialer) deleteEndedSession(k *link) {
	s := d.leg.session
	s.mu.Lock()
	due := k.version != mqtt.V5 && s.accepted && s.findFinalExpiry() == 0 && (s.expiry > 0 || !s.connect.CleanStart)
	s.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.srv.ctx, s.srv.timers.straggler)
	defer cancel()
	if c := s.srv.opts.Tables.Topology().ClusterByID(d.leg.place.Cluster); due && c != nil && !s.compareClaims(ctx) {
		if err := d.deleteSession(ctx, c, k.node); err != nil {
			s.log.Warn("ended session stays at the broker", "broker", d.leg.name, "error", err)
		}
	}
}

// dialNode returns a connection, and a CONNECT with the login for it.
func (d *dialer) dialNode(ctx context.Context, c *fsm.Cluster, n fsm.Node) (net.Conn, mqtt.Connect, error) {
	s := d.leg.session
	if s.share != nil {
		conn, login, err := s.share.opts.Dial(ctx, c, n, s.share.topic.Credential)
		login.ReceiveMaximum = s.connect.ReceiveMaximum
		return conn, login, err
	}
	local, _ := netip.ParseAddrPort(s.client.LocalAddr().String())
	conn, err := s.srv.opts.Dial(ctx, c, n, proxyheader.Append(nil, s.client.Remote, local, s.client.TLS))
	return conn, s.connect, err
}

func (d *dialer) buildConnect(c mqtt.Connect, v mqtt.Version, clean bool) []byte {
	s := d.leg.session
	c.Version, c.Bridge, c.CleanStart, c.KeepAlive = v, false, clean, legKeepAlive
	c.ClientID = []byte(cmp.Or(s.readClaim().BrokerClientID, s.key.ClientID))
	c.HasWill, c.Will.QoS = d.leg.carriesWill(), min(c.Will.QoS, 1)
	d.leg.markWill(&c.Will)
	c.HasUsername = c.HasUsername || c.HasPassword && v != mqtt.V5
	own, _ := packet.DecodeProperties(c.Properties, mqtt.CONNECT) // checked with the CONNECT
	properties := packet.Properties{
		User: own.User, SessionExpiryInterval: &s.expiry, ReceiveMaximum: new(min(c.ReceiveMaximum, prefetch)),
	}
	c.Properties = properties.Pack(byte(mqtt.CONNECT))
	return mqtt.AppendConnect(nil, c)
}

func (d *dialer) shakeHands(
	ctx context.Context, c *fsm.Cluster, n fsm.Node, v mqtt.Version, clean bool,
) (*link, error) {
	conn, login, err := d.dialNode(ctx, c, n)
	if err != nil {
		return nil, err
	}
	k := newLink(d.leg, n, conn, v)
	keep := context.AfterFunc(ctx, func() {
		_ = conn.SetWriteDeadline(time.Now().Add(lingerTime))
		_, _ = conn.Write(mqtt.ClientDisconnect(v)) // a late acceptance must not publish the will
		_ = conn.Close()
	})
	var connack mqtt.Connack
	if _, err = conn.Write(d.buildConnect(login, v, clean)); err == nil {
		connack, err = readConnack(k.in, v)
	}
	if !keep() {
		return nil, errors.New("the broker sent no CONNACK in time")
	}
	if err == nil {
		err = k.adoptConnack(connack)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return k, nil
}

func readConnack(in *bufio.Reader, v mqtt.Version) (mqtt.Connack, error) {
	if _, err := in.Peek(1); err != nil {
		return mqtt.Connack{}, errNoConnack
	}
	h, err := packet.ReadHeader(in)
	if err != nil || h.Type() != mqtt.CONNACK || h.Length > bufferBytes {
		return mqtt.Connack{}, errors.New("the answer is not a CONNACK; check the cluster's port and TLS settings")
	}
	body, err := packet.ReadBody(in, h)
	if err != nil {
		return mqtt.Connack{}, fmt.Errorf("read CONNACK: %w", err)
	}
	connack, err := mqtt.ParseConnack(append(h.Append(nil), body...), v)
	if err != nil {
		return connack, err
	}
	if connack.Version != v || connack.Code == mqtt.ReturnUnacceptableVersion ||
		connack.Code == mqtt.CodeUnsupportedVersion {
		return connack, errOldProtocol
	}
	return connack, explainConnack(connack)
}

// explainConnack returns a *refusal if the broker objects to the application, and another error if it cannot serve.
func explainConnack(c mqtt.Connack) error {
	if c.Success() {
		return nil
	}
	text := cause.Refusal(c.Code, c.Version == mqtt.V5, string(c.ReasonString))
	for _, kind := range []mqtt.Refusal{
		mqtt.RefuseBadCredentials, mqtt.RefuseNotAuthorized, mqtt.RefuseBanned,
		mqtt.RefuseClientID, mqtt.RefuseWillTopic,
	} {
		if kind.Code(c.Version) == c.Code {
			return &refusal{kind, text}
		}
	}
	return errors.New(text)
}
