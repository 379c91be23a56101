// Package agent is the part of the scale test that runs inside a gateway: it measures the event loops, and can
// simulate the sockets of devices and brokers. The driver in test/scale directs it over a [Link]. Only a build with the
// tag "scale" contains it.
package agent

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"
)

// Kind says what a Message means.
type Kind uint16

// Unless noted otherwise, Value is the number of a device and the message goes to the driver.
const (
	Connect   Kind = iota // from the driver: connect the device to the gateway at Port
	Profile               // from the driver: end the CPU profile, and begin number Value
	Hello                 // Value is the PID, Port that of the gateway's listener; 0 for a worker
	Listening             // this process now takes Connect
	Accepted              // the device has its CONNACK
	Closed                // its connection has ended or failed
	AtBroker              // the broker at Port has accepted it
	Will                  // its broker saw the connection end without a DISCONNECT
	Pause                 // a span in which a loop served nothing new, for any reason
	Stall                 // a span by which an idle real-time thread woke late
	Favoured              // from the driver, after a Stall: Value is the process group with priority, or 0
)

// Message is one order or report.
type Message struct {
	Kind  Kind
	Port  uint16
	Value uint32
}

// DescribeSpan returns the report of a time span that ended at a Unix time in nanoseconds. Port has the low bits of that
// time in milliseconds.
func DescribeSpan(kind Kind, length time.Duration, end int64) Message {
	return Message{kind, uint16(end / 1e6), uint32(length.Microseconds())}
}

// ReadSpan undoes DescribeSpan, for a span that ended within the minute before now.
func (m Message) ReadSpan(now time.Time) (from, to time.Time) {
	to = time.UnixMilli(now.UnixMilli() - int64(uint16(now.UnixMilli())-m.Port))
	return to.Add(-time.Duration(m.Value) * time.Microsecond), to
}

// Pack returns the message as a link sends it, in big-endian order.
func (m Message) Pack() uint64 { return uint64(m.Kind)<<48 | uint64(m.Port)<<32 | uint64(m.Value) }

// flushPause lets messages share a system call.
const flushPause = 5 * time.Millisecond

// Link carries messages between the driver and another process. Sending never waits.
type Link struct {
	conn    net.Conn
	writing sync.Mutex // keeps the order of flushes; taken before mu
	mu      sync.Mutex
	out     []byte
}

// NewLink returns a link that owns conn.
func NewLink(conn net.Conn) *Link { return &Link{conn: conn} }

// Send queues a message.
func (l *Link) Send(kind Kind, port uint16, value uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.out) == 0 {
		time.AfterFunc(flushPause, l.flushMessages)
	}
	l.out = binary.BigEndian.AppendUint64(l.out, Message{kind, port, value}.Pack())
}

func (l *Link) flushMessages() {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.Lock()
	out := l.out
	l.out = nil
	l.mu.Unlock()
	_, _ = l.conn.Write(out) // Receive notices the end
}

// Receive calls handle for each message until the other process ends.
func (l *Link) Receive(handle func(Message)) {
	defer l.conn.Close()
	in, b := bufio.NewReaderSize(l.conn, 64<<10), make([]byte, 8)
	for {
		if _, err := io.ReadFull(in, b); err != nil {
			return
		}
		n := binary.BigEndian.Uint64(b)
		handle(Message{Kind(n >> 48), uint16(n >> 32), uint32(n)})
	}
}
