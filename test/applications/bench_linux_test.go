//go:build integration

package applications

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	paho3 "github.com/eclipse/paho.mqtt.golang"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const (
	filter = "devices/+/up"
	burst  = 50 // messages in one write of a publisher
	bursts = 8  // that a publisher may be ahead of the application
)

// A subscriber connects Eclipse Paho with its default settings, and subscribes with QoS 1.
type subscriber func(b *testing.B, address string, receive func(payload []byte))

func subscribe3(b *testing.B, address string, receive func([]byte)) {
	connect3(b, address, paho3.NewClientOptions(), func(m paho3.Message) { receive(m.Payload()) })
}

// subscribeAndFlush acknowledges once a second, as a collector does after it has written a batch.
func subscribeAndFlush(b *testing.B, address string, receive func([]byte)) {
	batch := make(chan paho3.Message, 1<<16)
	connect3(b, address, paho3.NewClientOptions().SetAutoAckDisabled(true), func(m paho3.Message) {
		batch <- m
		receive(m.Payload())
	})
	var flushing sync.WaitGroup
	b.Cleanup(flushing.Wait)
	flushing.Go(func() {
		for tick := time.Tick(time.Second); b.Context().Err() == nil; <-tick {
			for range len(batch) {
				(<-batch).Ack()
			}
		}
	})
}

func connect3(b *testing.B, address string, o *paho3.ClientOptions, receive func(paho3.Message)) {
	c := paho3.NewClient(o.AddBroker("tcp://" + address).SetClientID(rand.Text()))
	wait := func(t paho3.Token) {
		t.Wait()
		check(b, t.Error())
	}
	wait(c.Connect())
	b.Cleanup(func() { c.Disconnect(100) })
	wait(c.Subscribe(filter, 1, func(_ paho3.Client, m paho3.Message) { receive(m) }))
}

func subscribe5(b *testing.B, address string, receive func([]byte)) {
	conn, err := net.Dial("tcp", address)
	check(b, err)
	c := paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn)})
	c.AddOnPublishReceived(func(p paho.PublishReceived) (bool, error) {
		receive(p.Packet.Payload)
		return true, nil
	})
	_, err = c.Connect(context.Background(), &paho.Connect{ClientID: rand.Text(), CleanStart: true, KeepAlive: 60})
	check(b, err)
	b.Cleanup(func() { _ = c.Disconnect(&paho.Disconnect{}) })
	_, err = c.Subscribe(b.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
	check(b, err)
}

// source publishes 100 bytes with QoS 1 at one broker, as fast as the application receives them.
type source struct {
	conn     net.Conn
	ahead    chan struct{}
	heard    atomic.Bool
	received atomic.Int64
}

func (s *source) writeMessages(n int, payload []byte) {
	var wire []byte
	for id := range uint16(n) {
		wire = mqtt.AppendPublish(wire, mqtt.V311,
			mqtt.Publish{Topic: []byte("devices/d/up"), QoS: 1, ID: id + 1, Payload: payload})
	}
	_, _ = s.conn.Write(wire) // a failure shows as missing messages
}

// measureRate fails unless every message arrives. gateway is a process ID, or 0.
func measureRate(b *testing.B, brokers, addresses []string, subscribe subscriber, gateway int) {
	sources := make([]source, len(brokers))
	for i, broker := range brokers {
		conn, err := net.Dial("tcp", broker)
		check(b, err)
		defer conn.Close()
		_, err = conn.Write(mqtt.AppendConnect(nil, mqtt.Connect{Version: mqtt.V311, CleanStart: true, KeepAlive: 600}))
		check(b, err)
		go io.Copy(io.Discard, conn)
		sources[i].conn, sources[i].ahead = conn, make(chan struct{}, bursts)
	}
	for _, address := range addresses {
		subscribe(b, address, func(payload []byte) {
			if s := &sources[payload[0]]; len(payload) == 1 {
				s.heard.Store(true)
			} else if s.received.Add(1)%burst == 0 {
				<-s.ahead
			}
		})
	}
	for i := range sources {
		await.True(b, "first message", func() bool {
			sources[i].writeMessages(1, []byte{byte(i)})
			return sources[i].heard.Load()
		})
	}
	var sent atomic.Int64
	cpu := readCPUNanos(gateway)
	for b.Loop() {
		var publishers sync.WaitGroup
		ctx, cancel := context.WithTimeout(b.Context(), 2*time.Second)
		for i := range sources {
			publishers.Go(func() { sent.Add(sources[i].publishUntil(ctx, byte(i))) })
		}
		publishers.Wait()
		cancel()
		for i := range sources {
			await.True(b, "all messages", func() bool { return len(sources[i].ahead) == 0 })
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(sent.Load())/b.Elapsed().Seconds(), "msg/s")
	if gateway != 0 {
		b.ReportMetric((readCPUNanos(gateway)-cpu)/float64(sent.Load()), "gateway-ns/msg")
	}
}

func (s *source) publishUntil(ctx context.Context, number byte) (sent int64) {
	for payload := slices.Repeat([]byte{number}, 100); ; sent += burst {
		select {
		case s.ahead <- struct{}{}:
			s.writeMessages(burst, payload)
		case <-ctx.Done():
			return sent
		}
	}
}

// BenchmarkReceive compares four ways to hear three brokers. HAProxy only copies the bytes of three connections, so it
// shows what any program in between costs.
func BenchmarkReceive(b *testing.B) {
	brokers := startBrokers(b, 3, "")
	address, pid := startGateway(b, brokers)
	relays := startHAProxy(b, brokers)
	for i, subscribe := range []subscriber{subscribe3, subscribe5} {
		b.Run([]string{"mqtt311", "mqtt5"}[i], func(b *testing.B) {
			b.Run("direct", func(b *testing.B) { measureRate(b, brokers, brokers, subscribe, 0) })
			b.Run("turnout", func(b *testing.B) { measureRate(b, brokers, []string{address}, subscribe, pid) })
			b.Run("haproxy", func(b *testing.B) { measureRate(b, brokers, relays, subscribe, 0) })
			b.Run("bridges", func(b *testing.B) {
				measureRate(b, brokers, startBrokers(b, 1, "", brokers...), subscribe, 0)
			})
		})
	}
}

// BenchmarkFlush compares the rates of an application that acknowledges once a second. The smaller of two windows limits
// them: the broker's, and the leg's range of packet identifiers.
func BenchmarkFlush(b *testing.B) {
	for _, window := range []int{1000, 2000, 3000} {
		b.Run(fmt.Sprint("window", window), func(b *testing.B) {
			brokers := startBrokers(b, 3, fmt.Sprintln("max_inflight_messages", window))
			address, pid := startGateway(b, brokers)
			b.Run("direct", func(b *testing.B) { measureRate(b, brokers, brokers, subscribeAndFlush, 0) })
			b.Run("turnout", func(b *testing.B) { measureRate(b, brokers, []string{address}, subscribeAndFlush, pid) })
		})
	}
}

// BenchmarkBrokers measures what more brokers cost: the median time from dialing to the SUBACK and the gateway's
// memory, over 100 idle applications, and then the rate of a single one.
func BenchmarkBrokers(b *testing.B) {
	for _, n := range []int{5, 50} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			brokers := startBrokers(b, n, "")
			b.Run("connect", func(b *testing.B) {
				address, pid := startGateway(b, brokers)
				before, times := readResidentKiB(b, pid), make([]time.Duration, 100)
				for i := range times {
					began := time.Now()
					subscribe3(b, address, func([]byte) {})
					times[i] = time.Since(began)
				}
				slices.Sort(times)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(times[len(times)/2].Seconds()*1000, "ms/connect")
				b.ReportMetric((readResidentKiB(b, pid)-before)/float64(len(times)), "KiB/application")
			})
			b.Run("receive", func(b *testing.B) {
				address, pid := startGateway(b, brokers)
				measureRate(b, brokers, []string{address}, subscribe3, pid)
				b.ReportMetric(readResidentKiB(b, pid)/1024, "gateway-MiB")
			})
		})
	}
}
