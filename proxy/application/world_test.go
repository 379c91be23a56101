package application

import (
	"bufio"
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// world is two gateways and scripted brokers, joined by pipes, on a simulated clock with the real timers. A topic
// "devices/KEY/..." goes to the cluster of KEY's record, and "all" to every broker.
type world struct {
	*tables.Tables
	t          *testing.T
	gateways   [2]*Server
	listener   Listener
	east, west *broker
	brokers    sync.Map // by address
	openRoutes atomic.Int64
	cut        atomic.Bool // gateways cannot ask each other
	peers      []*peer

	connections    sync.Map     // latest by key, for devices that are not absent from their home
	questions      atomic.Int64 // for the latest place of a device, to other gateways
	devicesStay    atomic.Bool  // at brokers that have left the tables
	retainedRoutes atomic.Int64 // routes that were asked for a retained message

	eastCounts atomic.Pointer[[2]uint64] // dropped and sent messages in the management API of east; nil if it has none
}

func runWorld(t *testing.T, test func(*testing.T, *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, Tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})}
		w.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
		w.listener = Listener{Name: "apps", Clusters: []fsm.ClusterName{"*"}, Users: []string{"*"}}
		w.listener.MaxPacketBytes = 1 << 20
		for i := range w.gateways {
			var err error
			w.gateways[i], err = New(Options{
				Tables: w.Tables.Tables, Log: w, Router: w, Dial: w.dialBroker, AskGateways: w.askGateways,
				IsDeserted:  func(context.Context, fsm.Leg) bool { return !w.devicesStay.Load() },
				ConnectWait: 30 * time.Second, ConnectTimeout: 10 * time.Second, MaxConnectBytes: 64 << 10,
				Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
			})
			wantEqual(t, "error", err, nil)
		}
		w.east, w.west = w.addBroker("east", behaviour{}), w.addBroker("west", behaviour{})
		w.Assign("e", "east")
		w.Assign("w", "west")
		defer func() {
			for _, p := range w.peers {
				p.Close()
			}
			for _, g := range w.gateways {
				g.Close(context.Background())
			}
			wantEqual(t, "routes that were never finished", w.openRoutes.Load(), 0)
		}()
		test(t, w)
	})
}

func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %#v, want %#v", what, got, want)
	}
}

func wantText(t *testing.T, got, part string) {
	t.Helper()
	if !strings.Contains(got, part) {
		t.Fatalf("%q lacks %q", got, part)
	}
}

// pass advances the simulated clock, and lets everything come to rest.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) ID() fsm.GatewayID { return "gateway" }

func (w *world) Barrier(context.Context) (uint64, error) { return w.Index(), nil }

func (w *world) DeviceKey(topic string) fsm.DeviceKey {
	for key := range fsm.DefaultDeviceTopic.Keys(topic) {
		return key
	}
	return ""
}

func (w *world) Route(
	ctx context.Context, topic string, retain bool, among []fsm.ClusterName,
) ([]fsm.Leg, func(), error) {
	if retain {
		w.retainedRoutes.Add(1)
	}
	key, legs := w.DeviceKey(topic), w.Topology().LegsOf(among)
	switch device, found := w.Device(key); {
	case topic == "all":
	case key == "":
		return nil, nil, fsm.ErrOtherTopic
	case key == "uncertain":
		<-ctx.Done()
		return nil, nil, fsm.ErrPlaceUncertain
	case !found:
		return nil, nil, fsm.ErrUnknownDevice
	default:
		c := w.Topology().ClusterByID(device.Cluster)
		if legs = c.Legs(); !c.Name.In(among) {
			return nil, nil, fsm.ErrUnlistedCluster
		}
	}
	w.openRoutes.Add(1)
	return legs, func() { w.openRoutes.Add(-1) }, nil
}

func (w *world) FindLatest(ctx context.Context, key fsm.DeviceKey, ask bool) ([]fsm.Leg, fsm.WillDigest, bool) {
	at, connected := w.connections.Load(key)
	device, recorded := w.Device(key)
	if ask {
		w.questions.Add(1)
		time.Sleep(time.Millisecond)
	}
	switch {
	case ask && w.cut.Load():
		<-ctx.Done()
		return nil, 0, false
	case connected && ask:
		return at.(latest).legs, at.(latest).will, true
	case recorded:
		home := w.Topology().ClusterByID(device.Cluster).Legs()
		return home, 0, !connected || slices.Equal(home, at.(latest).legs)
	}
	return nil, 0, !connected
}

func (w *world) askGateways(_ context.Context, c Claim) []Claim {
	if w.cut.Load() {
		return nil
	}
	return slices.Concat(w.gateways[0].AnswerClaim(c), w.gateways[1].AnswerClaim(c))
}

func (w *world) readRecord() *fsm.Application {
	synctest.Wait()
	return w.Topology().Application(fsm.ApplicationID{Listener: "apps", User: "backend", ClientID: "app"})
}

func (w *world) findLeg(cluster fsm.ClusterName) LegStatus {
	synctest.Wait()
	legs := w.gateways[0].Statuses()[0].Legs
	return legs[slices.IndexFunc(legs, func(l LegStatus) bool { return l.Cluster == cluster })]
}

// peer is the far end of a connection: an application or a broker.
type peer struct {
	net.Conn
	t       *testing.T
	version mqtt.Version
	got     chan received // closed with the connection
	connect mqtt.Connect
	connack mqtt.Connack
	node    fsm.NodeName  // that the gateway has dialed
	writing chan struct{} // waiting for the pipe's own mutex would stop the simulated clock
	written chan struct{} // closed when the last packet of a scripted broker is out; the broker's lock guards it
}

func newPeer(t *testing.T, conn net.Conn, v mqtt.Version) *peer {
	return &peer{Conn: conn, t: t, version: v, got: make(chan received, 4096), writing: make(chan struct{}, 1)}
}

func (p *peer) Write(b []byte) (int, error) {
	p.writing <- struct{}{}
	defer func() { <-p.writing }()
	return p.Conn.Write(b)
}

type received struct {
	packet.Header
	body []byte
}

// readPackets queues what handle does not take.
func (p *peer) readPackets(in *bufio.Reader, handle func(received) bool) {
	defer close(p.got)
	defer p.Close()
	for {
		h, err := packet.ReadHeader(in)
		if err != nil {
			return
		}
		body, err := packet.ReadBody(in, h)
		if err != nil {
			return
		}
		if r := (received{h, body}); handle == nil || !handle(r) {
			p.got <- r
		}
	}
}

// expect returns the next packet, which must have that type; type 0 is the end of the connection.
func (p *peer) expect(want mqtt.PacketType) (r received) {
	p.t.Helper()
	select {
	case r = <-p.got:
		wantEqual(p.t, "next packet "+string(r.body), r.Type().String(), want.String())
	case <-time.After(2 * time.Minute):
		p.t.Fatalf("no %s came", want)
	}
	return r
}

func (p *peer) expectSilence() {
	p.t.Helper()
	pass(time.Second)
	select {
	case r := <-p.got:
		p.t.Fatalf("unexpected %s %q", r.Type(), r.body)
	default:
	}
}

func (p *peer) expectMessage(payload string) packet.Publish {
	p.t.Helper()
	r := p.expect(mqtt.PUBLISH)
	m, err := packet.ParsePublish(r.Header, r.body, p.version)
	wantEqual(p.t, "error", err, nil)
	wantEqual(p.t, "payload", string(m.Payload), payload)
	return m
}

func (p *peer) expectAck(t mqtt.PacketType, id uint16, code byte) packet.Ack {
	p.t.Helper()
	r := p.expect(t)
	ack, err := packet.ParseAck(r.Header, r.body, p.version)
	wantEqual(p.t, "error", err, nil)
	wantEqual(p.t, "packet identifier", ack.ID, id)
	wantEqual(p.t, "reason code "+ack.Reason, ack.Code(), code)
	return ack
}

func (p *peer) expectDisconnect(code byte) {
	p.t.Helper()
	d, _ := packet.ParseDisconnect(p.expect(mqtt.DISCONNECT).body, p.version)
	wantEqual(p.t, "reason code", d.Code, code)
	p.expect(0)
}

type encoder interface {
	Append([]byte, mqtt.Version) []byte
}

func (p *peer) send(e encoder) { _, _ = p.Write(e.Append(nil, p.version)) }

func (p *peer) publish(id uint16, topic, payload string) {
	p.send(&packet.Publish{ID: id, QoS: byte(min(id, 1)), Topic: []byte(topic), Payload: []byte(payload)})
}

func (p *peer) acknowledge(id uint16, code ...byte) {
	p.send(packet.Ack{Type: mqtt.PUBACK, ID: id, Codes: code})
}

func (p *peer) subscribe(filter string, code byte) packet.Ack {
	p.t.Helper()
	p.send(packet.Request{Type: mqtt.SUBSCRIBE, ID: 1, Filters: []packet.Filter{{Text: filter, QoS: 2}}})
	return p.expectAck(mqtt.SUBACK, 1, code)
}

func persistent(c *mqtt.Connect) { c.CleanStart, c.Properties = false, []byte{0x11, 0, 0, 1, 0} }

func version311(c *mqtt.Connect) { c.Version = mqtt.V311 }

func withWill(c *mqtt.Connect) {
	c.HasWill, c.Will = true, mqtt.Will{Topic: []byte("devices/w/will"), Payload: []byte("gone")}
}

// sendConnect returns an application that reads nothing.
func (w *world) sendConnect(gateway int, edits ...func(*mqtt.Connect)) *peer {
	c := mqtt.Connect{
		Version: mqtt.V5, CleanStart: true, ClientID: []byte("app"),
		HasUsername: true, Username: []byte("backend"), HasPassword: true, Password: []byte("secret"),
	}
	for _, edit := range edits {
		edit(&c)
	}
	near, far := net.Pipe()
	g, l := w.gateways[gateway], w.listener
	g.running.Go(func() { g.serveConnection(&l, far) })
	p := newPeer(w.t, near, c.Version)
	w.peers = append(w.peers, p)
	_, _ = p.Write(mqtt.AppendConnect(nil, c))
	return p
}

// connect connects an application, whose CONNACK must have that code.
func (w *world) connect(gateway int, code byte, edits ...func(*mqtt.Connect)) *peer {
	w.t.Helper()
	p := w.sendConnect(gateway, edits...)
	go p.readPackets(bufio.NewReader(p), nil)
	r := p.expect(mqtt.CONNACK)
	p.connack, _ = mqtt.ParseConnack(append(r.Append(nil), r.body...), p.version)
	wantEqual(w.t, "CONNACK "+string(p.connack.ReasonString), p.connack.Code, code)
	synctest.Wait()
	return p
}
