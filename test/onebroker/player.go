package onebroker

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// password is that of every user on every broker.
const password = "one-broker"

// player is one client on one side. While it is awake, it reconnects by itself. Its steps never overlap, except that it
// may publish to several topics at once.
type player struct {
	Client
	side *side

	conn       atomic.Pointer[harness.Device] // nil while it has none that is subscribed
	stop       func()                         // ends the reconnects, and waits; nil while it sleeps
	hadSession bool
	subscribed bool
	deaths     int
}

func (p *player) isAwake() bool { return p.stop != nil }

func (p *player) listOptions() harness.DeviceOptions {
	o := harness.DeviceOptions{
		Address: p.side.findAddress(&p.Client), ClientID: p.ID, Username: "application", Password: password,
		Version: p.Version, CleanStart: p.Clean, OnMessage: p.noteMessage,
	}
	if !p.Clean {
		o.SessionExpiry = 3600
	}
	if !p.Application {
		o.Username = "device"
		o.Will = &harness.Message{Topic: willTopic(p.ID), Payload: fmt.Appendf(nil, "will %d of %s", p.deaths, p.ID), QoS: 1}
	}
	return o
}

func (p *player) noteMessage(m harness.Message) {
	if len(m.Payload) > 0 { // the retained values at the end show deletions
		p.side.note(func(r *Record, round int) {
			r.Received[p.ID] = append(r.Received[p.ID], Received{m.Topic, string(m.Payload), round, m.Retain})
		})
	}
}

// wake returns when the client is connected and subscribed.
func (p *player) wake(ctx context.Context) error {
	if !p.isAwake() {
		life, cancel := context.WithCancel(ctx)
		ended := make(chan struct{})
		p.stop = func() { cancel(); <-ended }
		go func() {
			defer close(ended)
			p.stayConnected(life)
		}()
	}
	_, err := p.awaitConnection(ctx)
	return err
}

func (p *player) stayConnected(life context.Context) {
	for ; life.Err() == nil; pause(life, retryPause) {
		if conn, err := p.connect(context.WithoutCancel(life)); err == nil {
			p.conn.Store(conn)
			select {
			case <-life.Done():
				return // leave closes the connection
			case <-conn.Done():
				p.conn.Store(nil)
			}
		}
		p.side.note(func(r *Record, round int) { r.Dropped[p.ID] = append(r.Dropped[p.ID], round) })
	}
}

func (p *player) connect(ctx context.Context) (*harness.Device, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := harness.ConnectDevice(ctx, p.listOptions())
	if err != nil {
		return nil, err
	}
	if p.hadSession && !conn.SessionPresent() {
		p.side.note(func(r *Record, round int) { r.Amnesia[p.ID] = append(r.Amnesia[p.ID], round) })
	}
	if p.hadSession = true; p.Subscribes == Always || p.Subscribes == WithoutSession && !conn.SessionPresent() {
		p.subscribed = false
	}
	if !p.subscribed {
		if err := conn.Subscribe(ctx, p.listFilters()...); err != nil {
			conn.Kill()
			return nil, err
		}
		p.subscribed = true
	}
	return conn, nil
}

func (p *player) awaitConnection(ctx context.Context) (conn *harness.Device, _ error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := harness.Eventually(ctx, "a connection of "+p.ID, func() (bool, string) {
		conn = p.conn.Load()
		return conn != nil, "none"
	})
	return conn, err
}

// leave ends the connection, with or without a DISCONNECT.
func (p *player) leave(ctx context.Context, abruptly bool) error {
	if !p.isAwake() {
		return nil
	}
	_, err := p.awaitConnection(ctx) // so that a will is due on both sides
	p.stop()
	if conn := p.conn.Swap(nil); conn != nil && abruptly {
		conn.Kill()
	} else if conn != nil {
		conn.Disconnect()
	}
	if p.stop = nil; abruptly {
		p.deaths++
	}
	return err
}

// giveUp sends a CONNECT and closes the connection at once. It has no will, because a broker may or may not publish it.
func (p *player) giveUp(ctx context.Context) {
	if p.isAwake() {
		return
	}
	o := p.listOptions()
	o.Will = nil
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
		return impatientConn{conn}, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	_, _ = harness.ConnectDevice(ctx, o) // it cannot read a CONNACK
}

// impatientConn ends when the client has sent its CONNECT, and begins to read.
type impatientConn struct{ net.Conn }

func (c impatientConn) Read([]byte) (int, error) {
	pause(context.Background(), retryPause/10) // one library reads before it has written
	_ = c.Close()
	return 0, net.ErrClosed
}
