//go:build integration && linux

package upgrading

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	paho "github.com/eclipse/paho.mqtt.golang"
)

type transport struct {
	name     string
	listener int
	version  uint16 // of TLS
}

var transports = []transport{
	{"plain", listenerPlain, 0}, {"ws", listenerWebSocket, 0},
	{"tls12", listenerTLS, tls.VersionTLS12}, {"tls13", listenerTLS, tls.VersionTLS13},
	{"wss", listenerSecureWebSocket, tls.VersionTLS13},
}

// The first bytes of MQTT packets.
const (
	connect, connack    = 0x10, 0x20
	publishQoS1, puback = 0x32, 0x40
	subscribe, suback   = 0x82, 0x90
	pingreq, pingresp   = 0xc0, 0xd0
)

// device publishes numbered QoS 1 messages to its own topic, so each one crosses the gateway in both directions. It
// uses no MQTT library, because a library that reconnects or resends would hide a fault.
type device struct {
	id         string
	transport  transport
	properties []byte // an empty list in MQTT 5, nothing in 3.1.1
	conn       net.Conn
	reader     *bufio.Reader
	writing    sync.Mutex
	pongs      chan struct{}

	sent, acked, echoed atomic.Int64

	ended chan struct{}
	err   error // why it ended
}

func (w *world) dial(g *gateway, t transport) (net.Conn, error) {
	address := loopback(g.ports[t.listener])
	config := &tls.Config{RootCAs: w.authority.Pool(), MinVersion: t.version, MaxVersion: t.version}
	if w.adjustTLS != nil {
		w.adjustTLS(config)
	}
	switch t.listener {
	case listenerPlain:
		return net.Dial("tcp", address)
	case listenerWebSocket:
		return paho.NewWebsocket("ws://"+address+"/mqtt", nil, time.Minute, nil, nil)
	case listenerSecureWebSocket:
		return paho.NewWebsocket("wss://"+address+"/mqtt", config, time.Minute, nil, nil)
	}
	return (&tls.Dialer{Config: config}).DialContext(w.ctx, "tcp", address)
}

// connectDevice connects with a will and subscribes. Devices with odd numbers speak MQTT 5.
func (w *world) connectDevice(g *gateway, t transport, number int) (*device, error) {
	d := &device{
		id: fmt.Sprintf("%s-%s-%d", g.name, t.name, number), transport: t,
		pongs: make(chan struct{}, 1), ended: make(chan struct{}),
	}
	var err error
	if d.conn, err = w.dial(g, t); err != nil {
		return nil, fmt.Errorf("%s: %w", d.id, err)
	}
	w.t.Cleanup(func() { d.conn.Close() })
	deadline, _ := w.ctx.Deadline()
	_ = d.conn.SetDeadline(deadline)
	d.reader, d.properties = bufio.NewReaderSize(d.conn, 256), make([]byte, number%2)
	const cleanWithWill = 0x06
	d.write(connect, encodeText("MQTT"), []byte{byte(4 + number%2), cleanWithWill}, encodeNumber(3600), d.properties,
		encodeText(d.id), d.properties, encodeText("wills/"+d.id), encodeText("gone"))
	if kind, body, err := d.read(); err != nil || kind != connack || body[1] != 0 {
		return nil, fmt.Errorf("%s: answer to CONNECT: %x %x, %v", d.id, kind, body, err)
	}
	d.write(subscribe, encodeNumber(1), d.properties, encodeText(d.id), []byte{1})
	if kind, body, err := d.read(); err != nil || kind != suback {
		return nil, fmt.Errorf("%s: answer to SUBSCRIBE: %x %x, %v", d.id, kind, body, err)
	}
	go func() {
		d.err = fmt.Errorf("%s: %w", d.id, d.receive())
		close(d.ended)
	}()
	return d, nil
}

// connectDevices spreads n devices evenly over the gateways and transports.
func (w *world) connectDevices(n int, gateways ...*gateway) []*device {
	devices := make([]*device, n)
	errs := make([]error, 16)
	var workers sync.WaitGroup
	for k := range errs {
		workers.Go(func() {
			for i := k; i < n && errs[k] == nil; i += len(errs) {
				devices[i], errs[k] = w.connectDevice(gateways[i%len(gateways)], transports[i%len(transports)], i)
			}
		})
	}
	workers.Wait()
	w.must(errors.Join(errs...))
	w.awaitEvents("device.online", devices)
	return devices
}

func encodeNumber(n int64) []byte   { return binary.BigEndian.AppendUint16(nil, uint16(n)) }
func encodeText(s string) []byte    { return append(encodeNumber(int64(len(s))), s...) }
func encodePacketID(n int64) []byte { return encodeNumber(n%65535 + 1) }

// write leaves it to the reader to report a broken connection.
func (d *device) write(kind byte, parts ...[]byte) {
	body := slices.Concat(parts...)
	d.writing.Lock()
	defer d.writing.Unlock()
	_, _ = d.conn.Write(append(binary.AppendUvarint([]byte{kind}, uint64(len(body))), body...))
}

func (d *device) read() (kind byte, body []byte, err error) {
	if kind, err = d.reader.ReadByte(); err != nil {
		return 0, nil, err
	}
	length, err := binary.ReadUvarint(d.reader)
	if err != nil || length > 1<<20 {
		return 0, nil, fmt.Errorf("length %d: %v", length, err)
	}
	body = make([]byte, length)
	_, err = io.ReadFull(d.reader, body)
	return kind, body, err
}

// makePayload returns message n. Every 50th spans several TLS records.
func (d *device) makePayload(n int64) []byte {
	payload := fmt.Appendf(nil, "%d of %s;", n, d.id)
	if n%50 == 0 {
		return bytes.Repeat(payload, 2000)
	}
	return payload
}

// publish sends the next message, unless ten are under way. Only one goroutine at a time may call it.
func (d *device) publish() {
	if d.sent.Load()-d.echoed.Load() < 10 {
		n := d.sent.Add(1)
		d.write(publishQoS1, encodeText(d.id), encodePacketID(n), d.properties, d.makePayload(n))
	}
}

// receive returns at the first packet that is not the next in order.
func (d *device) receive() error {
	idAt := 2 + len(d.id)
	payloadAt := idAt + 2 + len(d.properties)
	for {
		kind, body, err := d.read()
		switch {
		case err != nil:
			return err
		case kind == pingresp:
			d.pongs <- struct{}{}
		case kind == puback && bytes.HasPrefix(body, encodePacketID(d.acked.Load()+1)):
			d.acked.Add(1)
		case kind == publishQoS1 && len(body) > payloadAt && bytes.Equal(body[payloadAt:], d.makePayload(d.echoed.Load()+1)):
			d.write(puback, body[idAt:idAt+2])
			d.echoed.Add(1)
		default:
			return fmt.Errorf("packet %#x %.60q after %d PUBACKs and %d messages", kind, body, d.acked.Load(), d.echoed.Load())
		}
	}
}

func (d *device) hasEnded() bool {
	select {
	case <-d.ended:
		return true
	default:
		return false
	}
}

// repeat calls step every 10 ms until stop is called or the test ends.
func (w *world) repeat(step func()) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); !stopped.Load(); <-tick {
			step()
		}
	})
	stop = func() { stopped.Store(true); running.Wait() }
	w.t.Cleanup(stop)
	return stop
}

// startTraffic makes the devices publish in turn, at a rate for all of them together.
func (w *world) startTraffic(devices []*device, perSecond int) (stop func()) {
	next := 0
	return w.repeat(func() {
		for range perSecond / 100 {
			devices[next%len(devices)].publish()
			next++
		}
	})
}

func (w *world) expectConnected(devices []*device) {
	w.t.Helper()
	ended := slices.DeleteFunc(slices.Clone(devices), func(d *device) bool { return !d.hasEnded() })
	if len(ended) > 0 {
		w.t.Fatalf("%d of %d sessions broke, such as %v", len(ended), len(devices), ended[0].err)
	}
}

// finishTraffic sends a last message on each session, and waits until all messages are acknowledged and back.
func (w *world) finishTraffic(devices []*device) {
	w.t.Helper()
	for _, d := range devices {
		d.publish()
	}
	w.await("all messages", func() error {
		w.expectConnected(devices)
		for _, d := range devices {
			if sent, acked, echoed := d.sent.Load(), d.acked.Load(), d.echoed.Load(); acked != sent || echoed != sent {
				return fmt.Errorf("%s sent %d; %d are acknowledged and %d came back", d.id, sent, acked, echoed)
			}
		}
		return nil
	})
}
