package onebroker

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// The first bytes of MQTT packets, and the properties that the clients send.
const (
	packetConnect     = 0x10
	packetConnack     = 0x20
	packetPublish     = 0x30
	packetPuback      = 0x40
	packetSubscribe   = 0x82
	packetSuback      = 0x90
	packetUnsubscribe = 0xA2
	packetUnsuback    = 0xB0
	packetPingreq     = 0xC0
	packetPingresp    = 0xD0
	packetDisconnect  = 0xE0

	propertyMessageExpiry  = 0x02
	propertySessionExpiry  = 0x11
	propertyReceiveMaximum = 0x21

	bridgeBit = 0x80 // of the protocol level
)

// padding makes a payload large. It is no part of the record.
const padding = "\x00"

var errEnded = errors.New("the connection has ended")

type message struct {
	topic, payload    string
	qos               byte
	retain, duplicate bool
	expiry            uint32 // seconds; 0: never
	id                uint16 // of one to publish; 0: the next one
	batch             int    // of one that a collector took: the number of its flush on that connection
}

// login describes a connection.
type login struct {
	address, clientID, user string
	version                 byte
	expiry                  uint32   // of the session; 0 makes a clean start
	will                    *message // QoS 1
	bridge                  bool
	ackDelay                time.Duration
	acks                    Acks
	filling                 *atomic.Bool                                     // for InBatches: the next flush waits
	makeReply               func(message) (message, func(acknowledged bool)) // for AfterReply
	onMessage               func(message)
}

// conn is one MQTT connection. Client libraries do not say whether they acknowledged a message or sent their DISCONNECT,
// and the verdict depends on both. So a message counts as received exactly if conn writes its PUBACK, or
// means never to write it.
type conn struct {
	login
	socket  net.Conn
	present bool
	done    chan struct{} // closed when the reader has ended

	mu       sync.Mutex // guards writes and the rest; it is taken before the lock of a side
	leaving  bool
	lastID   uint16
	answers  map[uint16]chan error
	pings    []chan error
	late     []func() // messages that wait to be taken, oldest first
	batch    int      // flushes so far
	readings int      // among the late messages
}

func appendText(b []byte, s string) []byte {
	return append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
}

// appendProperties adds a list with at most one property of four bytes.
func (c *conn) appendProperties(b []byte, id byte, value uint32) []byte {
	switch {
	case c.version != 5:
		return b
	case value == 0:
		return append(b, 0)
	}
	return binary.BigEndian.AppendUint32(append(b, 5, id), value)
}

// write leaves errors to the reader, which sees the end of the connection.
func (c *conn) write(first byte, body []byte) {
	_, _ = c.socket.Write(append(binary.AppendUvarint([]byte{first}, uint64(len(body))), body...))
}

func readPacket(in *bufio.Reader) (first byte, body []byte, err error) {
	if first, err = in.ReadByte(); err != nil {
		return 0, nil, err
	}
	length, err := binary.ReadUvarint(in)
	if err != nil {
		return 0, nil, err
	}
	body = make([]byte, length)
	_, err = io.ReadFull(in, body)
	return first, body, err
}

// sendConnect opens a connection and sends the CONNECT. The caller closes the socket, or calls awaitConnack.
func sendConnect(l login) (*conn, error) {
	socket, err := net.DialTimeout("tcp", l.address, patience)
	if err != nil {
		return nil, err
	}
	c := &conn{login: l, socket: socket, done: make(chan struct{}), answers: map[uint16]chan error{}}
	flags := byte(0xC0) // user name and password
	if l.expiry == 0 {
		flags |= 0x02
	}
	if l.will != nil {
		flags |= 0x0C
	}
	if l.will != nil && l.will.retain {
		flags |= 0x20
	}
	level, properties := l.version, c.appendProperties(nil, propertySessionExpiry, l.expiry)
	if l.bridge {
		level |= bridgeBit
	}
	if l.acks == AfterReply && l.version == 5 {
		properties = append(properties, propertyReceiveMaximum, 0, replyWindow)
		properties[0] += 3
	}
	b := append(appendText(nil, "MQTT"), level, flags, 0x0E, 0x10) // the keep alive is an hour
	b = appendText(append(b, properties...), l.clientID)
	if l.will != nil {
		b = appendText(appendText(c.appendProperties(b, 0, 0), l.will.topic), l.will.payload)
	}
	c.write(packetConnect, appendText(appendText(b, l.user), password))
	return c, nil
}

// awaitConnack starts the reader, or closes the socket.
func (c *conn) awaitConnack(timeout time.Duration) error {
	in := bufio.NewReader(c.socket)
	_ = c.socket.SetReadDeadline(time.Now().Add(timeout))
	first, body, err := readPacket(in)
	if err == nil && (first != packetConnack || len(body) < 2 || body[1] != 0) {
		err = fmt.Errorf("refused: %x %q", first, body)
	}
	if err != nil {
		_ = c.socket.Close()
		return err
	}
	_ = c.socket.SetReadDeadline(time.Time{})
	c.present = body[0]&1 == 1
	go c.readPackets(in)
	return nil
}

func (c *conn) readPackets(in *bufio.Reader) {
	defer close(c.done)
	for {
		first, body, err := readPacket(in)
		if err != nil || first == packetDisconnect {
			c.stopTaking()
			_ = c.socket.Close()
			return
		}
		c.mu.Lock()
		switch first & 0xF0 {
		case packetPublish:
			c.readPublish(first, body)
		case packetPuback, packetSuback, packetUnsuback:
			c.readAnswer(first, body)
		case packetPingresp:
			if len(c.pings) > 0 {
				c.pings[0] <- nil
				c.pings = c.pings[1:]
			}
		}
		c.mu.Unlock()
	}
}

func (c *conn) skipProperties(b []byte) []byte {
	if c.version != 5 {
		return b
	}
	length, size := binary.Uvarint(b)
	return b[size+int(length):]
}

func (c *conn) readPublish(first byte, body []byte) {
	end := 2 + int(binary.BigEndian.Uint16(body))
	m := message{topic: string(body[2:end]), qos: first >> 1 & 3, retain: first&1 != 0, duplicate: first&8 != 0}
	id := body[end : end+2*int(min(m.qos, 1))]
	m.payload = string(bytes.TrimRight(c.skipProperties(body[end+len(id):]), padding))
	c.deliver(m, id)
}

func (c *conn) readAnswer(first byte, body []byte) {
	id, codes := binary.BigEndian.Uint16(body), body[2:min(3, len(body))]
	if first != packetPuback {
		codes = c.skipProperties(body[2:])
	}
	var err error
	for _, code := range codes {
		if code >= 0x80 {
			err = fmt.Errorf("refused: %q", body[2:])
		}
	}
	if answer := c.answers[id]; answer != nil {
		answer <- err
		delete(c.answers, id)
	}
}

// expectAnswer adds a new packet identifier to b. The caller holds c.mu.
func (c *conn) expectAnswer(b []byte, answer chan error) []byte {
	c.lastID++
	c.answers[c.lastID] = answer
	return binary.BigEndian.AppendUint16(b, c.lastID)
}

// publish sends a message at once, so that calls keep their order. Pass the result to await.
func (c *conn) publish(m message) <-chan error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.writePublish(m)
}

// writePublish is publish for a caller that holds c.mu.
func (c *conn) writePublish(m message) <-chan error {
	first, b, answer := packetPublish|m.qos<<1, appendText(nil, m.topic), make(chan error, 1)
	if m.retain {
		first |= 1
	}
	if m.duplicate {
		first |= 8
	}
	switch {
	case m.id != 0:
		b, c.answers[m.id] = binary.BigEndian.AppendUint16(b, m.id), answer
	case m.qos > 0:
		b = c.expectAnswer(b, answer)
	default:
		answer <- errors.New("QoS 0 has no acknowledgement")
	}
	c.write(first, append(c.appendProperties(b, propertyMessageExpiry, m.expiry), m.payload...))
	return answer
}

// subscribe asks for QoS 1.
func (c *conn) subscribe(filters ...string) <-chan error {
	c.mu.Lock()
	defer c.mu.Unlock()
	answer := make(chan error, 1)
	b := c.appendProperties(c.expectAnswer(nil, answer), 0, 0)
	for _, f := range filters {
		b = append(appendText(b, f), 1)
	}
	c.write(packetSubscribe, b)
	return answer
}

func (c *conn) unsubscribe(filters ...string) <-chan error {
	c.mu.Lock()
	defer c.mu.Unlock()
	answer := make(chan error, 1)
	b := c.appendProperties(c.expectAnswer(nil, answer), 0, 0)
	for _, f := range filters {
		b = appendText(b, f)
	}
	c.write(packetUnsubscribe, b)
	return answer
}

func (c *conn) ping() <-chan error {
	c.mu.Lock()
	defer c.mu.Unlock()
	answer := make(chan error, 1)
	c.pings = append(c.pings, answer)
	c.write(packetPingreq, nil)
	return answer
}

func (c *conn) await(ctx context.Context, answer <-chan error, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-c.done:
		if len(answer) > 0 {
			return <-answer
		}
		return errEnded
	}
}

// flush returns when the client has taken what the server sent before the call.
func (c *conn) flush(ctx context.Context) error {
	if err := c.await(ctx, c.ping(), patience); err != nil {
		return err
	}
	taken := make(chan error, 1)
	c.mu.Lock()
	if last := len(c.late) - 1; last < 0 {
		taken <- nil
	} else {
		take := c.late[last]
		c.late[last] = func() { take(); taken <- nil }
	}
	c.mu.Unlock()
	return c.await(ctx, taken, patience)
}

func (c *conn) stopTaking() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaving = true
}

// disconnect returns nil if the server closed the connection after the DISCONNECT.
func (c *conn) disconnect(ctx context.Context, timeout time.Duration) error {
	c.mu.Lock()
	wasOpen := !c.leaving
	c.leaving = true
	c.write(packetDisconnect, nil)
	c.mu.Unlock()
	defer c.kill()
	if err := c.await(ctx, nil, timeout); !wasOpen || !errors.Is(err, errEnded) {
		return err
	}
	return nil
}

// kill closes the connection without a DISCONNECT, and waits for the reader.
func (c *conn) kill() {
	c.stopTaking()
	_ = c.socket.Close()
	<-c.done
}
