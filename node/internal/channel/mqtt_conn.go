package channel

import (
	"bufio"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Limits of a packet from a broker.
const (
	maxInboundPacket  = 64 << 10 // on a connection that only publishes
	maxInboundMessage = 16 << 20 // on one that subscribes
)

const mqttWriteTimeout = 5 * time.Second

var errPacketTooLarge = errors.New("packet from the broker is too large or not MQTT")

// boundedConn follows the packet boundaries of what a broker sends and fails before a packet that is too large: MQTT clients make room
// for the length that a packet announces. It also bounds the time of each write, and its lock keeps packets of several
// writers apart (paho takes it when a connection has one).
type boundedConn struct {
	net.Conn
	sync.Mutex
	subscribes bool
	unsent     []byte // the start of a packet that a writer with the lock has not finished

	in   *bufio.Reader // the clients read a header byte by byte
	rest int           // bytes of the current packet still to come
}

// Read implements net.Conn. It is called by one goroutine at a time.
func (c *boundedConn) Read(b []byte) (int, error) {
	if c.in == nil {
		c.in = bufio.NewReader(c.Conn)
	}
	for size := 2; c.rest == 0; size++ { // until the fixed header is complete
		header, err := c.in.Peek(size)
		if err != nil {
			return 0, err
		}
		if c.rest, _, err = mqtt.PacketLength(header, size+c.packetLimit()); err != nil {
			return 0, errPacketTooLarge
		}
	}
	n, err := c.in.Read(b[:min(len(b), c.rest)])
	c.rest -= n
	return n, err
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
	total, known, _ := mqtt.PacketLength(b, 0)
	return known && len(b) >= total
}
