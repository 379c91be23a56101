//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// broker is one broker node. It takes every CONNECT, notes every message before it acknowledges it, and sends each session a message at a fixed pace.
type broker struct {
	name, cluster string
	pace          time.Duration
	record        *history.Recorder
	boot          string // makes sessions of one life of the node different from those of another
	sessions      atomic.Int64
	refusing      atomic.Bool
	byDevice      sync.Map // the newest *brokerSession of each device

	mu     sync.Mutex
	conns  map[net.Conn]bool
	closed bool
	wg     sync.WaitGroup
}

const (
	// connectTimeout is how long a connection may take to send its CONNECT.
	connectTimeout = 10 * time.Second
	// silence is how long a session lives without a byte of the device.
	silence = 15 * time.Second
)

func brokerMain(ctx context.Context, flags *flag.FlagSet, args []string) error {
	b := &broker{conns: map[net.Conn]bool{}, boot: strconv.FormatInt(history.Now(), 36)}
	dir := flags.String("record", ".", "directory of recordings")
	address := flags.String("address", ":1883", "where devices connect")
	flags.StringVar(&b.name, "name", "", "name of the node")
	flags.StringVar(&b.cluster, "cluster", "", "name of its cluster")
	flags.DurationVar(&b.pace, "pace", time.Second, "from one message to a session to the next")
	if err := flags.Parse(args); err != nil {
		return err
	}
	var err error
	if b.record, err = history.NewRecorder(*dir, b.name); err != nil {
		return err
	}
	ln, err := net.Listen("tcp", *address)
	if err != nil {
		return errors.Join(err, b.record.Close())
	}
	b.record.Add(history.Event{Kind: history.BrokerStart, Node: b.name, Cluster: b.cluster})
	b.serve(ctx, ln)
	return b.record.Close()
}

// serve accepts until ctx ends, then closes every connection and waits for its goroutines.
func (b *broker) serve(ctx context.Context, ln net.Listener) {
	stop := context.AfterFunc(ctx, func() {
		_ = ln.Close()
		b.mu.Lock()
		defer b.mu.Unlock()
		b.closed = true
		for c := range b.conns {
			_ = c.Close()
		}
	})
	defer stop()
	b.wg.Go(func() { b.recordState(ctx) })
	for {
		conn, err := ln.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				break
			}
			time.Sleep(10 * time.Millisecond) // short of descriptors
			continue
		}
		b.mu.Lock()
		if b.closed {
			_ = conn.Close()
		} else {
			b.conns[conn] = true
			b.wg.Go(func() { b.handle(conn) })
		}
		b.mu.Unlock()
	}
	b.wg.Wait()
}

// handle owns conn.
func (b *broker) handle(conn net.Conn) {
	defer func() {
		_ = conn.Close()
		b.mu.Lock()
		delete(b.conns, conn)
		b.mu.Unlock()
	}()
	r := bufio.NewReader(conn)
	_ = conn.SetReadDeadline(time.Now().Add(connectTimeout))
	first, err := readPacket(r)
	if err != nil {
		return // a probe, most often
	}
	if first.kind() == typePingreq { // the manager asks whether this node runs
		_ = (&stream{conn: conn}).write(pingresp)
		return
	}
	c, err := parseConnect(first)
	if err != nil {
		b.record.Add(history.Event{Kind: history.BrokerEnd, Text: "CONNECT: " + err.Error()})
		return
	}
	if b.refusing.Load() {
		refuseCredentials(conn, c.version)
		return
	}
	if c.user == "" {
		b.serveGateway(conn, r, c.version)
		return
	}
	attempt, _ := strconv.Atoi(strings.TrimPrefix(c.user, userPrefix))
	gateway, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	s := &brokerSession{
		broker: b, reader: r, device: c.client, attempt: attempt,
		id: fmt.Sprintf("%s/%s/%d", b.name, b.boot, b.sessions.Add(1)),
	}
	s.out = stream{conn: conn, version: c.version, topic: "to/" + c.client, name: s.id}
	b.record.Add(history.Event{
		Kind: history.BrokerConnect, Device: c.client, Attempt: attempt, Session: s.id, Cluster: b.cluster, Node: b.name, Gateway: gateway,
	})
	b.takeOver(s)
	err = s.run()
	b.byDevice.CompareAndDelete(s.device, s)
	b.record.Add(history.Event{Kind: history.BrokerEnd, Device: c.client, Attempt: attempt, Session: s.id, Text: err.Error()})
}

// brokerSession is one device at a broker node.
type brokerSession struct {
	broker  *broker
	reader  *bufio.Reader
	device  string
	attempt int
	id      string
	out     stream
}

var errDisconnect = errors.New("DISCONNECT")

// run serves the session until it ends. The error says how.
func (s *brokerSession) run() error {
	if err := s.out.write(connack(s.out.version, 0)); err != nil {
		return err
	}
	over := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { s.send(over) })
	err := s.receive()
	close(over)
	_ = s.out.conn.Close()
	wg.Wait()
	return err
}

func (s *brokerSession) send(over <-chan struct{}) {
	tick := time.NewTicker(s.broker.pace)
	defer tick.Stop()
	for {
		if err := s.out.next(func(seq int) { s.note(history.BrokerSent, seq) }); err != nil {
			_ = s.out.conn.Close()
			return
		}
		select {
		case <-tick.C:
		case <-over:
			return
		}
	}
}

func (s *brokerSession) note(kind history.Kind, seq int) {
	s.broker.record.Add(history.Event{Kind: kind, Device: s.device, Attempt: s.attempt, Session: s.id, Seq: seq})
}

func (s *brokerSession) receive() error {
	want := streamName(s.device, s.attempt)
	for {
		if err := s.out.conn.SetReadDeadline(time.Now().Add(silence)); err != nil {
			return err
		}
		p, err := readPacket(s.reader)
		if err != nil {
			return err
		}
		switch p.kind() {
		case typePublish:
			name, seq, id, err := take(p, s.out.version)
			if err != nil {
				return err
			}
			e := history.Event{Kind: history.BrokerMessage, Device: s.device, Attempt: s.attempt, Session: s.id, Seq: seq}
			if name != want {
				e.Text = name // of another session: for the checker to see
			}
			s.broker.record.Add(e)
			if err := s.out.write(puback(id)); err != nil {
				return err
			}
		case typePuback:
			seq, err := s.out.ack(p)
			if err != nil {
				return err
			}
			s.note(history.BrokerAcked, seq)
		case typePingreq:
			if err := s.out.write(pingresp); err != nil {
				return err
			}
		case typeDisconnect:
			return errDisconnect
		default:
			return fmt.Errorf("packet type %d: %w", p.kind(), errMalformed)
		}
	}
}
