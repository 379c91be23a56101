package trial

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	testPayload = `{"turnout":"tests the rights of its channel"}`
	// testExpiry is the MQTT 5 property Message Expiry Interval with ten seconds. It removes a test message from the
	// queue of an absent subscriber, and a retained one that could not be deleted.
	testExpiry = "\x02\x00\x00\x00\x0a"

	maxPacketBytes     = 64 << 10
	codeNoRetain       = 0x9A // MQTT 5.0 §3.14.2.1
	codeBadCredentials = 4    // MQTT 3.1.1 §3.2.2.3
	codeNotAuthorized  = 5
)

var (
	errLoginRefused = errors.New("the broker refuses the login")
	errNoRetain     = errors.New("the broker does not support retained messages")
	errClosed       = errors.New("the broker closed the connection, which is how some brokers refuse a topic")
	errSilent       = errors.New("the broker did not answer in time")
)

// dialer opens a connection, and returns the CONNECT to send, without a version.
type dialer func(context.Context) (net.Conn, mqtt.Connect, error)

// session is a clean session at a broker, used by one goroutine. After its first error it does nothing more.
type session struct {
	socket   net.Conn
	in       *bufio.Reader
	version  mqtt.Version
	deadline time.Time
	lastID   uint16
	noRetain bool // the CONNACK said Retain Available 0
	err      error

	live, retained map[string]bool // the topics on which a test message has arrived
}

// logIn tries MQTT 5 and then MQTT 3.1.1, as the channel does. The session ends at the deadline of ctx, but not with
// an earlier cancellation, because it may have to clean up. The caller closes it.
func logIn(ctx context.Context, dial dialer) (s *session, err error) {
	for _, version := range []mqtt.Version{mqtt.V5, mqtt.V311} {
		socket, login, dialErr := dial(ctx)
		if dialErr != nil {
			return nil, dialErr
		}
		s = &session{
			socket: socket, in: bufio.NewReader(socket), version: version,
			live: map[string]bool{}, retained: map[string]bool{},
		}
		s.deadline, _ = ctx.Deadline()
		login.Version, login.CleanStart, login.KeepAlive = version, true, 30
		if err = s.connect(login); err == nil {
			return s, nil
		}
		if _ = socket.Close(); errors.Is(err, errLoginRefused) || errors.Is(err, errSilent) {
			break
		}
	}
	return nil, err
}

func (s *session) connect(login mqtt.Connect) error {
	s.send(mqtt.AppendConnect(nil, login))
	h, body := s.readPacket()
	if errors.Is(s.err, errClosed) {
		return errors.New("the broker closed the connection without answering the login")
	} else if s.err != nil {
		return s.err
	}
	ack, err := mqtt.ParseConnack(append(h.Append(nil), body...), s.version)
	if err != nil {
		return errors.New("the answer is not MQTT")
	}
	switch ack.Code {
	case mqtt.CodeSuccess:
		offers, _ := packet.DecodeProperties(ack.Properties, mqtt.CONNACK) // without them, its DISCONNECT tells
		s.noRetain = offers.RetainAvailable != nil && *offers.RetainAvailable == 0
		return nil
	case codeBadCredentials, codeNotAuthorized, mqtt.CodeBadCredentials, mqtt.CodeNotAuthorized, mqtt.CodeBadAuthMethod:
		return errLoginRefused
	}
	return fmt.Errorf("the broker refuses the connection with code %#x", ack.Code)
}

func (s *session) close() {
	s.send(mqtt.ClientDisconnect(s.version))
	_ = s.socket.Close()
}

// fail notes the first error, in Turnout's own words.
func (s *session) fail(err error) {
	switch {
	case s.err != nil, err == nil:
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.err = errSilent
	default:
		s.err = errClosed
	}
}

func (s *session) send(p []byte) {
	if s.err == nil {
		_ = s.socket.SetWriteDeadline(s.deadline) // Write reports a closed socket
		_, err := s.socket.Write(p)
		s.fail(err)
	}
}

// readPacket returns the next packet, and notes it if it is a test message.
func (s *session) readPacket() (h packet.Header, body []byte) {
	if s.err != nil {
		return h, nil
	}
	_ = s.socket.SetReadDeadline(s.deadline) // Read reports a closed socket
	h, err := packet.ReadHeader(s.in)
	if err == nil {
		body = make([]byte, min(h.Length, maxPacketBytes))
		if _, err = io.ReadFull(s.in, body); err == nil {
			_, err = s.in.Discard(h.Length - len(body))
		}
	}
	if s.fail(err); err != nil {
		return h, nil
	}
	switch h.Type() {
	case mqtt.PUBLISH:
		if p, err := packet.ParsePublish(h, body, s.version); err == nil && string(p.Payload) == testPayload {
			s.live[string(p.Topic)] = true
			s.retained[string(p.Topic)] = s.retained[string(p.Topic)] || p.Retain
		}
	case mqtt.DISCONNECT:
		if s.err = errClosed; len(body) > 0 && body[0] == codeNoRetain {
			s.err = errNoRetain
		}
	}
	return h, body
}

// request sends a packet and reports whether the answer is a refusal.
func (s *session) request(p []byte, answer mqtt.PacketType) (refused bool) {
	for s.send(p); s.err == nil; {
		if h, body := s.readPacket(); s.err == nil && h.Type() == answer {
			ack, err := packet.ParseAck(h, body, s.version)
			return err == nil && ack.Code() >= 0x80
		}
	}
	return false
}

// ping returns once the broker has read all earlier packets.
func (s *session) ping() { s.request(mqtt.AppendPing(nil), mqtt.PINGRESP) }

// subscribe subscribes with QoS 0 and reports whether the broker refuses.
func (s *session) subscribe(filter string) (refused bool) {
	s.lastID++
	r := packet.Request{Type: mqtt.SUBSCRIBE, ID: s.lastID, Filters: []packet.Filter{{Text: filter}}}
	return s.request(r.Append(nil, s.version), mqtt.SUBACK)
}

// publish reports whether the broker refuses a message, which only MQTT 5 with QoS 1 can say.
func (s *session) publish(p packet.Publish) (refused bool) {
	if p.Retain && s.noRetain && s.err == nil { // the broker would close, and a reset can overtake its DISCONNECT
		s.err = errNoRetain
	}
	if p.QoS == 0 {
		s.send(p.Append(nil, s.version))
		return false
	}
	s.lastID++
	p.ID = s.lastID
	return s.request(p.Append(nil, s.version), mqtt.PUBACK)
}

// newTestMessage returns a message with QoS 0, which brokers do not queue for absent subscribers.
func newTestMessage(topic string) packet.Publish {
	return packet.Publish{Topic: []byte(topic), Payload: []byte(testPayload), Properties: []byte(testExpiry)}
}

// await reads until done says so, or until the broker has had time to deliver. The pings around that time show that
// the broker had the message, and that it still answers.
func (s *session) await(done func() bool, patience time.Duration) {
	s.ping()
	for end := time.Now().Add(patience); s.err == nil && !done(); s.readPacket() {
		_ = s.socket.SetReadDeadline(end)
		if _, err := s.in.Peek(1); err != nil {
			s.ping()
			return
		}
	}
}
