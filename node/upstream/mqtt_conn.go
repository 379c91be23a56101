package upstream

import (
	"bufio"
	"encoding/binary"
	"errors"
	"net"
	"sync"
	"time"
)

// Limits of a packet from a broker.
const (
	maxInboundPacket  = 64 << 10 // on a connection that only publishes
	maxInboundMessage = 16 << 20 // on one that subscribes
)

const mqttWriteTimeout = 5 * time.Second

var errPacketTooLarge = errors.New("packet from the broker is too large")

// boundedConn follows the packet boundaries of what a broker sends and fails before a packet that is too large: MQTT clients make room
// for the length that a packet announces. It also bounds the time of each write, and its lock keeps packets of several
// writers apart (paho takes it when a connection has one).
type boundedConn struct {
	net.Conn
	sync.Mutex
	subscribes bool
	unsent     []byte // the start of a packet that a writer with the lock has not finished

	in       *bufio.Reader // the clients read a header byte by byte
	rest     int           // bytes of the current packet still to come
	inLength bool          // between the first byte of a packet and the end of its remaining length
	digits   int           // bytes of the remaining length so far
	length   int
}

// Read implements net.Conn. It is called by one goroutine at a time.
func (c *boundedConn) Read(b []byte) (int, error) {
	if c.in == nil {
		c.in = bufio.NewReader(c.Conn)
	}
	n, err := c.in.Read(b)
	for rest := b[:n]; len(rest) > 0; {
		if c.rest > 0 {
			k := min(c.rest, len(rest))
			c.rest -= k
			rest = rest[k:]
			continue
		}
		if !c.next(rest[0]) {
			return 0, errPacketTooLarge
		}
		rest = rest[1:]
	}
	return n, err
}

// next takes a byte of a fixed header (MQTT 5.0 §2.1); false when the packet is too large or its length too long.
func (c *boundedConn) next(b byte) bool {
	if !c.inLength {
		c.inLength, c.digits, c.length = true, 0, 0
		return true
	}
	c.length |= int(b&0x7f) << (7 * c.digits)
	c.digits++
	if b&0x80 != 0 {
		return c.digits < 4
	}
	c.inLength, c.rest = false, c.length
	return c.length <= c.packetLimit()
}

func (c *boundedConn) packetLimit() int {
	if c.subscribes {
		return maxInboundMessage
	}
	return maxInboundPacket
}

// Write implements net.Conn. The MQTT 5 client writes a packet in five pieces, which leave here in one system call.
func (c *boundedConn) Write(b []byte) (int, error) {
	packet := b
	if len(c.unsent) > 0 || !isWholePacket(b) {
		if c.unsent = append(c.unsent, b...); !isWholePacket(c.unsent) {
			return len(b), nil
		}
		packet, c.unsent = c.unsent, nil
	}
	if err := c.Conn.SetWriteDeadline(time.Now().Add(mqttWriteTimeout)); err != nil {
		return 0, err
	}
	if _, err := c.Conn.Write(packet); err != nil {
		return 0, err
	}
	return len(b), nil
}

func isWholePacket(b []byte) bool {
	if len(b) < 2 {
		return false
	}
	length, digits := binary.Uvarint(b[1:])
	return digits > 0 && uint64(len(b)-1-digits) >= length
}
