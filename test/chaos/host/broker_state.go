//go:build linux

package main

import (
	"bufio"
	"context"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// recordState records that the node runs, until ctx ends. SIGUSR1 has it end all sessions and refuse all credentials,
// and SIGUSR2 takes that back.
func (b *broker) recordState(ctx context.Context) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGUSR2)
	defer signal.Stop(signals)
	for tick := time.Tick(500 * time.Millisecond); ; {
		kind := history.BrokerServing
		if b.refusing.Load() {
			kind = history.BrokerRefusing
			b.closeSessions()
		}
		b.record.Add(history.Event{Kind: kind, Cluster: b.cluster, Node: b.name})
		select {
		case s := <-signals:
			b.refusing.Store(s == syscall.SIGUSR1)
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

func (b *broker) closeSessions() {
	for _, s := range b.byDevice.Range {
		_ = s.(*brokerSession).out.conn.Close()
	}
}

// takeOver ends the older session of a device (MQTT 5.0 §3.1.4). A CONNECT that was held up on its way ends none.
func (b *broker) takeOver(s *brokerSession) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if found, ok := b.byDevice.Load(s.device); ok {
		other := found.(*brokerSession)
		if other.attempt > s.attempt {
			return
		}
		_ = other.out.conn.Close()
	}
	b.byDevice.Store(s.device, s)
}

// refuseCredentials answers a CONNECT with "bad user name or password".
func refuseCredentials(conn net.Conn, version byte) {
	code := byte(4)
	if version == version5 {
		code = 0x86
	}
	_ = (&stream{conn: conn}).write(connack(version, code))
}

// serveGateway serves a probe or a command channel, and records each command before it acknowledges it.
func (b *broker) serveGateway(conn net.Conn, r *bufio.Reader, version byte) {
	out := &stream{conn: conn}
	for answer := connack(version, 0); out.write(answer) == nil; {
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		p, err := readPacket(r)
		if err != nil {
			return
		}
		if p.kind() == typePingreq {
			answer = pingresp
			continue
		}
		id, payload, err := parsePublish(p, version)
		if err != nil {
			return // DISCONNECT
		}
		topic, _, _ := cutText(p.body)
		device := strings.TrimSuffix(strings.TrimPrefix(topic, "devices/"), "/commands")
		b.record.Add(history.Event{Kind: history.BrokerCommand, Name: payload, Device: device, Node: b.name})
		answer = puback(id)
	}
}
