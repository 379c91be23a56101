//go:build integration

package applications

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// lossWait is how long a flow may stand still before its missing messages count as lost.
const lossWait = 3 * time.Second

// dialDevice connects a minimal MQTT 3.1.1 client, which leaves the processors to the programs that are compared. It
// subscribes with QoS 1, unless filter is empty. One goroutine calls receive.
func dialDevice(b *testing.B, address, id, filter string, receive func(payload []byte)) net.Conn {
	conn, err := net.Dial("tcp", address)
	check(b, err)
	packets := bufio.NewScanner(conn)
	packets.Buffer(make([]byte, 64<<10), 0)
	packets.Split(func(data []byte, _ bool) (int, []byte, error) {
		total, ok, err := mqtt.PacketLength(data, 0)
		if !ok || total > len(data) {
			return 0, nil, err
		}
		return total, data[:total], nil
	})
	ask := func(request []byte) {
		_, err := conn.Write(request)
		check(b, err)
		if !packets.Scan() {
			b.Fatalf("%s closed the connection: %v", address, packets.Err())
		}
	}
	ask(mqtt.AppendConnect(nil, mqtt.Connect{Version: mqtt.V311, ClientID: []byte(id), CleanStart: true, KeepAlive: 600}))
	if filter != "" {
		ask(mqtt.AppendSubscribe(nil, mqtt.V311, 1, []byte(filter), 1))
	}
	var running sync.WaitGroup
	acks := make(chan uint16, 1<<16)
	running.Go(func() {
		defer close(acks)
		for packets.Scan() {
			if mqtt.TypeOf(packets.Bytes()[0]) == mqtt.PUBLISH {
				p, _ := mqtt.ParsePublishHead(packets.Bytes())
				receive(p.Payload)
				acks <- p.ID
			}
		}
	})
	running.Go(func() {
		var wire []byte
		for id := range acks {
			if wire = mqtt.AppendAck(wire, mqtt.PUBACK, id); len(acks) == 0 {
				_, _ = conn.Write(wire) // a failure shows as lost messages
				wire = wire[:0]
			}
		}
	})
	b.Cleanup(func() { _ = conn.Close(); running.Wait() })
	return conn
}

// flow is the numbered messages of one publisher. A payload has 100 bytes, and begins with the flow's index and the
// message's number. Number 0 only tests the path.
type flow struct {
	index    byte
	topic    string
	conn     net.Conn
	sent     int64
	sinks    []*sink
	progress chan struct{}
}

// sink is what one subscriber has received of a flow.
type sink struct {
	heard         atomic.Bool
	last, inOrder atomic.Int64 // the highest number, and how many messages have raised it
	repeated      atomic.Int64 // or out of order
}

func newFlow(index int, publisher net.Conn, topic string) *flow {
	return &flow{index: byte(index), topic: topic, conn: publisher, progress: make(chan struct{}, 1)}
}

func dialPublisher(b *testing.B, broker string) net.Conn {
	return dialDevice(b, broker, rand.Text(), "", nil)
}

func readNumber(payload []byte) int64 { return int64(binary.BigEndian.Uint64(payload[1:])) }

// expectFlows returns the receive function of a subscriber that must get all messages of flows.
func expectFlows(flows ...*flow) func(payload []byte) {
	var byIndex [256]*flow
	var sinks [256]sink
	for _, f := range flows {
		byIndex[f.index], f.sinks = f, append(f.sinks, &sinks[f.index])
	}
	return func(payload []byte) {
		switch s, number := &sinks[payload[0]], readNumber(payload); {
		case number == 0:
			s.heard.Store(true)
		case number <= s.last.Load():
			s.repeated.Add(1)
		default:
			s.inOrder.Add(1)
			s.last.Store(number)
			select {
			case byIndex[payload[0]].progress <- struct{}{}:
			default:
			}
		}
	}
}

func (f *flow) appendMessage(wire []byte, number int64) []byte {
	payload := [100]byte{f.index}
	binary.BigEndian.PutUint64(payload[1:], uint64(number))
	return mqtt.AppendPublish(wire, mqtt.V311,
		mqtt.Publish{Topic: []byte(f.topic), QoS: 1, ID: uint16(number%65535 + 1), Payload: payload[:]})
}

func (f *flow) publish(n int) {
	var wire []byte
	for range n {
		f.sent++
		wire = f.appendMessage(wire, f.sent)
	}
	_, _ = f.conn.Write(wire) // a failure shows as lost messages
}

// awaitPath publishes until every subscriber hears the flow. The pauses keep the repeats from looking like a loop.
func (f *flow) awaitPath(b *testing.B) {
	for _, s := range f.sinks {
		var published time.Time
		await.True(b, "first message on "+f.topic, func() bool {
			if !s.heard.Load() && time.Since(published) > time.Second {
				_, err := f.conn.Write(f.appendMessage(nil, 0))
				check(b, err)
				published = time.Now()
			}
			return s.heard.Load()
		})
	}
}

// awaitSinks reports whether all subscribers come within a distance of the last message.
func (f *flow) awaitSinks(distance int64) bool {
	for _, s := range f.sinks {
		for f.sent-s.last.Load() > distance {
			select {
			case <-f.progress:
			case <-time.After(lossWait):
				return false
			}
		}
	}
	return true
}

// flood publishes on all flows as fast as their slowest subscribers receive. It returns how many messages it has
// published, and how long they took to arrive.
func flood(b *testing.B, flows []*flow, limit time.Duration) (messages, seconds float64) {
	ctx, cancel := context.WithTimeout(b.Context(), limit)
	defer cancel()
	var publishers sync.WaitGroup
	var sent atomic.Int64
	began := time.Now()
	for _, f := range flows {
		publishers.Go(func() {
			for ctx.Err() == nil && f.awaitSinks((bursts-1)*burst) {
				f.publish(burst)
				sent.Add(burst)
			}
			f.awaitSinks(0)
		})
	}
	publishers.Wait()
	return float64(sent.Load()), time.Since(began).Seconds()
}

// reportLosses reports the deliveries that are missing, and those that came twice or out of order.
func reportLosses(b *testing.B, name string, flows []*flow) {
	var lost, repeated int64
	for _, f := range flows {
		for _, s := range f.sinks {
			lost, repeated = lost+f.sent-s.inOrder.Load(), repeated+s.repeated.Load()
		}
	}
	b.ReportMetric(float64(lost), name+"-lost")
	b.ReportMetric(float64(repeated), name+"-repeated")
}
