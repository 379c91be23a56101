//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// userPrefix stands before the number of the attempt in the user name of a CONNECT, so that a broker knows which attempt reached it.
const userPrefix = "attempt-"

// streamName names what a device sends in one of its connections.
func streamName(device string, attempt int) string { return device + "/" + strconv.Itoa(attempt) }

const (
	// attemptTimeout bounds one attempt, from dialling to CONNACK.
	attemptTimeout = 4 * time.Second
	// deviceSilence is how long a device bears a session on which nothing comes.
	deviceSilence = 6 * time.Second
	// retryPause is the least pause between two attempts; up to as much again is added at random.
	retryPause = 250 * time.Millisecond
	// keepAlive is sent in CONNECT, in seconds. The devices send more often than that.
	keepAlive = 30
	// lingerTime is how long the socket of a silent connection stays open.
	lingerTime = 2 * time.Minute
)

// device is one device: it connects, sends and takes messages, ends its session now and then, and comes back whenever a session broke.
type device struct {
	id       string
	version  byte
	entrance string
	pace     time.Duration
	stay     time.Duration // mean length of a session
	record   *history.Recorder
	rand     *rand.Rand
	served   func()        // called at every success
	silence  chan struct{} // tells it to abandon its connection
	giveUp   func()        // ends a device that stays away after that; nil: it reconnects
	gone     *atomic.Bool  // while it is set, the device has no network

	attempt int
}

// run lives until ctx ends, and then writes down that it does not try any more.
func (d *device) run(ctx context.Context) {
	defer func() { d.note(history.Event{Kind: history.Left, Text: "for good"}) }()
	for ctx.Err() == nil {
		if d.gone.Load() {
			wait(ctx, retryPause)
			continue
		}
		d.attempt++
		d.note(history.Event{Kind: history.Attempt})
		conn, err := d.connect(ctx)
		if err != nil {
			var code refusal
			switch {
			case errors.As(err, &code):
				d.note(history.Event{Kind: history.Refused, Text: err.Error()})
			case ctx.Err() == nil: // else it was the device that ended the attempt
				d.note(history.Event{Kind: history.Failed, Text: err.Error()})
			}
			wait(ctx, retryPause+time.Duration(d.rand.Int64N(int64(retryPause))))
			continue
		}
		d.note(history.Event{Kind: history.Accepted})
		d.served()
		d.session(ctx, conn)
	}
}

func wait(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

func (d *device) note(e history.Event) {
	e.Device, e.Attempt = d.id, d.attempt
	d.record.Add(e)
}

// refusal is the code of a CONNACK.
type refusal byte

func (r refusal) Error() string { return fmt.Sprintf("CONNACK 0x%02x", byte(r)) }

// connection is a device's side of a session.
type connection struct {
	reader *bufio.Reader
	out    stream
	silent atomic.Bool // abandoned: nothing is written, and the socket stays open
}

func (d *device) connect(ctx context.Context) (*connection, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", d.entrance)
	if err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	_ = conn.SetReadDeadline(deadline)
	c := &connection{
		reader: bufio.NewReader(conn),
		out:    stream{conn: conn, version: d.version, topic: "from/" + d.id, name: streamName(d.id, d.attempt)},
	}
	if err := c.open(d); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return c, nil
}

func (c *connection) open(d *device) error {
	hello := connect{version: d.version, keepAlive: keepAlive, client: d.id, user: userPrefix + strconv.Itoa(d.attempt)}
	if err := c.out.write(hello.bytes()); err != nil {
		return err
	}
	p, err := readPacket(c.reader)
	if err != nil {
		return err
	}
	if p.kind() != typeConnack || len(p.body) < 2 {
		return fmt.Errorf("answer to CONNECT: %w", errMalformed)
	}
	if p.body[1] != 0 {
		return refusal(p.body[1])
	}
	return nil
}

// session sends and receives until the connection breaks or the device has stayed long enough. It owns the connection.
func (d *device) session(ctx context.Context, c *connection) {
	over := make(chan struct{})
	left := make(chan struct{}) // closed before the device ends the session itself
	var wg sync.WaitGroup
	wg.Go(func() { d.send(ctx, c, over, left) })
	err := d.receive(c)
	close(over)
	if c.silent.Load() {
		wg.Wait()
		time.AfterFunc(lingerTime, func() { _ = c.out.conn.Close() })
		d.note(history.Event{Kind: history.Left, Text: "silent"})
		if d.giveUp != nil {
			d.giveUp()
		}
		return
	}
	_ = c.out.conn.Close()
	wg.Wait()
	select {
	case <-left:
		d.note(history.Event{Kind: history.Left})
	default:
		d.note(history.Event{Kind: history.Lost, Text: err.Error()})
	}
}

// send sends at the device's pace and says DISCONNECT at the end of its stay.
func (d *device) send(ctx context.Context, c *connection, over <-chan struct{}, left chan<- struct{}) {
	tick := time.NewTicker(d.pace)
	defer tick.Stop()
	stay := time.NewTimer(d.stay/2 + time.Duration(d.rand.Int64N(int64(d.stay))))
	defer stay.Stop()
	for {
		if err := c.out.next(func(seq int) { d.note(history.Event{Kind: history.Sent, Seq: seq}) }); err != nil {
			_ = c.out.conn.Close()
			return
		}
		select {
		case <-tick.C:
			if !d.gone.Load() {
				continue
			}
		case <-over:
			return
		case <-d.silence:
			c.silent.Store(true) // receive ends at the next packet
			return
		case <-stay.C:
		case <-ctx.Done():
		}
		close(left)
		if !d.gone.Load() {
			_ = c.out.write(disconnect)
		}
		_ = c.out.conn.Close()
		return
	}
}

func (d *device) receive(c *connection) error {
	for {
		if err := c.out.conn.SetReadDeadline(time.Now().Add(deviceSilence)); err != nil {
			return err
		}
		p, err := readPacket(c.reader)
		if err != nil || c.silent.Load() {
			return err
		}
		switch p.kind() {
		case typePublish:
			session, seq, id, err := take(p, d.version)
			if err != nil {
				return err
			}
			d.note(history.Event{Kind: history.Received, Session: session, Seq: seq})
			if err := c.out.write(puback(id)); err != nil {
				return err
			}
		case typePuback:
			seq, err := c.out.ack(p)
			if err != nil {
				return err
			}
			d.note(history.Event{Kind: history.Acked, Seq: seq})
		case typeDisconnect:
			return fmt.Errorf("DISCONNECT of the broker: %x", p.body)
		default:
			return fmt.Errorf("packet type %d: %w", p.kind(), errMalformed)
		}
	}
}
