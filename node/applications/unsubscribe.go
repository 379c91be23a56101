package applications

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	maxAnswerBytes = 64 << 10 // of a packet that is not a message
	closeWait      = time.Second
)

var (
	errOldProtocol  = errors.New("the broker sent no CONNACK for this version of MQTT")
	errDirectClient = errors.New("a client with its client ID is connected to the broker directly")
)

// unsubscribeLeg resumes the application's session with the credential of the cluster's channel, and unsubscribes.
func (o *Overview) unsubscribeLeg(ctx context.Context, c *fsm.Cluster, leg fsm.Leg, record *fsm.Application) error {
	if !hasChannel(c) || o.DialChannel == nil {
		return errNoChannel
	}
	if o.IsConnectedAt != nil && o.IsConnectedAt(ctx, c, cmp.Or(record.BrokerClientID, record.ID.ClientID)) {
		return errDirectClient
	}
	node := chooseNode(c, leg, record.Leg(leg).At)
	s, err := o.resumeSession(ctx, c, node, record, mqtt.V5)
	if errors.Is(err, errOldProtocol) {
		s, err = o.resumeSession(ctx, c, node, record, mqtt.V311)
	}
	if err != nil {
		return err
	}
	defer s.close()
	// If the application has returned before the CONNECT, it connects again by itself, and must keep its filters.
	// If it returns from now on, the broker closes this connection first.
	if err := o.checkAbsent(ctx, record.ID); err != nil {
		return err
	}
	return s.unsubscribe(listFilters(record, leg))
}

// tryLogin logs in at a leg with the credential of the cluster's channel.
func (o *Overview) tryLogin(ctx context.Context, c *fsm.Cluster, leg fsm.Leg, record *fsm.Application) error {
	if !hasChannel(c) || o.DialChannel == nil {
		return errNoChannel
	}
	conn, login, err := o.DialChannel(ctx, c, chooseNode(c, leg, record.Leg(leg).At))
	if err != nil {
		return err
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	login.Version, login.CleanStart = mqtt.V311, true
	s := &resumedSession{conn: conn, in: bufio.NewReader(conn), version: mqtt.V311}
	if err = s.logIn(login); err == nil {
		s.close()
	}
	return err
}

// chooseNode prefers a node of the leg that works, and of those the one that had the session last.
func chooseNode(c *fsm.Cluster, leg fsm.Leg, last fsm.NodeID) (best fsm.Node) {
	for _, n := range c.Nodes {
		better := best.ID == 0 || n.State == fsm.NodeUp && (best.State != fsm.NodeUp || n.ID == last)
		if n.Address != "" && c.LegOf(n.ID) == leg && better {
			best = n
		}
	}
	return best
}

// resumedSession is a connection to the session of an application. It acknowledges no message.
type resumedSession struct {
	conn    net.Conn
	in      *bufio.Reader
	version mqtt.Version
	created bool // the broker had no session
}

// resumeSession returns a connection that lasts at most until the deadline of ctx. The caller closes it.
func (o *Overview) resumeSession(
	ctx context.Context, c *fsm.Cluster, node fsm.Node, record *fsm.Application, v mqtt.Version,
) (*resumedSession, error) {
	conn, login, err := o.DialChannel(ctx, c, node)
	if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	// Without an expiry, the session and its queue would end with this connection.
	properties := packet.Properties{SessionExpiryInterval: &record.ExpirySeconds, ReceiveMaximum: new(uint16(1))}
	login.Version, login.CleanStart, login.Properties = v, false, properties.Pack(byte(mqtt.CONNECT))
	login.ClientID = []byte(cmp.Or(record.BrokerClientID, record.ID.ClientID))
	s := &resumedSession{conn: conn, in: bufio.NewReader(conn), version: v}
	if err = o.checkAbsent(ctx, record.ID); err == nil {
		err = s.logIn(login)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return s, nil
}

func (s *resumedSession) logIn(login mqtt.Connect) error {
	if _, err := s.conn.Write(mqtt.AppendConnect(nil, login)); err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	h, body, err := s.readAnswer(mqtt.CONNACK)
	if err != nil {
		return errOldProtocol // RabbitMQ just closes the connection
	}
	ack, err := mqtt.ParseConnack(append(h.Append(nil), body...), s.version)
	switch {
	case err != nil:
		return fmt.Errorf("read CONNACK: %w", err)
	case ack.Version != s.version, ack.Code == mqtt.ReturnUnacceptableVersion, ack.Code == mqtt.CodeUnsupportedVersion:
		return errOldProtocol
	case !ack.Success():
		return fmt.Errorf("the broker refuses the channel's credential with code 0x%02X", ack.Code)
	}
	s.created = !ack.SessionPresent
	return nil
}

// readAnswer skips the messages of the session until a packet of this type comes.
func (s *resumedSession) readAnswer(want mqtt.PacketType) (h packet.Header, body []byte, err error) {
	for err == nil {
		switch h, err = packet.ReadHeader(s.in); {
		case err != nil:
		case h.Type() != want || h.Length > maxAnswerBytes:
			_, err = s.in.Discard(h.Length)
		default:
			body, err = packet.ReadBody(s.in, h)
			return h, body, err
		}
	}
	return h, nil, err
}

func (s *resumedSession) unsubscribe(filters []string) error {
	const perPacket = 8 // some brokers take no more
	id := uint16(0)
	for some := range slices.Chunk(filters, perPacket) {
		id++
		request := packet.Request{Type: mqtt.UNSUBSCRIBE, ID: id}
		for _, text := range some {
			request.Filters = append(request.Filters, packet.Filter{Text: text})
		}
		if _, err := s.conn.Write(request.Append(nil, s.version)); err != nil {
			return fmt.Errorf("unsubscribe: %w", err)
		}
		h, body, err := s.readAnswer(mqtt.UNSUBACK)
		if err != nil {
			return fmt.Errorf("read UNSUBACK: %w", err)
		}
		ack, err := packet.ParseAck(h, body, s.version)
		if err != nil {
			return fmt.Errorf("read UNSUBACK: %w", err)
		}
		if i := slices.IndexFunc(ack.Codes, func(code byte) bool { return code >= mqtt.CodeUnspecifiedError }); i >= 0 {
			return fmt.Errorf("the broker refuses the UNSUBSCRIBE with code 0x%02X", ack.Codes[i])
		}
	}
	return nil
}

// close ends a session that the CONNECT has created, where MQTT 5 allows that, and leaves any other.
func (s *resumedSession) close() {
	var farewell packet.Disconnect
	if s.created {
		farewell.SessionExpiry = new(uint32(0))
	}
	_ = s.conn.SetDeadline(time.Now().Add(closeWait))
	if _, err := s.conn.Write(farewell.Append(nil, s.version)); err == nil {
		_, _ = io.Copy(io.Discard, s.in) // closing with unread bytes sends a reset, which can overtake the DISCONNECT
	}
	_ = s.conn.Close()
}

func isShared(filter string) bool {
	_, shared := packet.CutShare(filter)
	return shared
}
