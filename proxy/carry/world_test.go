package carry

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

const (
	patience = time.Minute
	never    = time.Hour
	soon     = 20 * time.Millisecond
	commands = "devices/pump/cmd"
)

var pump = fsm.SessionOwner{Key: "pump", ClientID: "pump"}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is a relay with a carrier and real tables. The test plays the device and the brokers west, east and north,
// packet by packet. No wait runs out unless the test shortens it.
type world struct {
	testing.TB
	tables      *tables.Tables
	carrier     *Carrier
	loop        *event.Loop
	ports       map[fsm.ClusterName]*net.TCPListener
	connect     mqtt.Connect
	unconfirmed atomic.Bool // Switch fails
	kept        atomic.Bool // it does because a gateway keeps a message
	undecided   atomic.Bool // Switch does not return
	slowSwitch  sync.Mutex  // Switch waits while the test holds it
	slowPrepare sync.Mutex  // so does Prepare
	leaderless  atomic.Bool // notes are lost
	prepared    atomic.Bool // Prepare, which copies retained messages, was called
	upstream    *event.Conn // of the last session

	confirmations atomic.Int32
}

// newWorld begins with a session at west that subscribes to commands with a QoS.
func newWorld(t testing.TB, v mqtt.Version, qos byte) *world {
	w := &world{TB: t, tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})}
	w.ports = map[fsm.ClusterName]*net.TCPListener{}
	for _, name := range []fsm.ClusterName{"device", "west", "east", "north"} {
		port, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		w.check(err)
		t.Cleanup(func() { _ = port.Close() })
		w.ports[name] = port
		w.tables.AddCluster(name, 1, tables.Up("n", port.Addr().String()))
		spec := w.tables.Topology().Cluster(name).Spec
		spec.CarrySessions = true
		w.tables.Write(&fsm.PutCluster{Name: name, Spec: spec})
	}
	w.tables.Assign(pump.Key, "west")
	subs := []fsm.Subscription{{Filter: commands, Options: qos}}
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Connect: true, Reset: true, Subscribe: subs}, nil)
	w.connect = mqtt.Connect{
		Version: v, ClientID: []byte("pump"), HasUsername: true, Username: []byte("u"), HasPassword: true,
		Password: []byte("secret"), HasWill: true, Will: mqtt.Will{Topic: []byte("gone")},
		Properties: []byte{0x11, 0, 0, 0, 60, 0x22, 0, 9}, // Session Expiry, Topic Alias Maximum
	}
	brokers := dial.NewBrokers(nil, time.Now)
	w.carrier = New(w.tables.Tables, w, brokers, slog.New(slog.DiscardHandler))
	w.carrier.timing = timing{
		tick: soon / 2, settle: soon, login: never, greeting: never, slow: never, outage: never, retry: never,
		giveUp: never, ack: never, hold: never, linger: never, lifetime: never, blind: never,
	}
	group, err := event.New(event.Options{Loops: 1})
	w.check(err)
	w.loop = group.Loops()[0]
	t.Cleanup(func() { group.Close(); w.carrier.Close(); brokers.Names.Close() })
	return w
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) place(name fsm.ClusterName) fsm.Place {
	return fsm.Place{Cluster: w.tables.Topology().Cluster(name).ID, Node: w.tables.FindNode(name, "n").ID}
}

func (w *world) Note(c fsm.SessionChange, _ func(error)) {
	if !w.leaderless.Load() {
		w.tables.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{c}})
	}
}

func (w *world) Prepare(_ context.Context, o fsm.SessionOwner, _ fsm.Place) ([]fsm.Subscription, bool) {
	w.prepared.Store(true)
	w.slowPrepare.Lock()
	defer w.slowPrepare.Unlock()
	return w.tables.Subscriptions(o)
}

func (w *world) Switch(ctx context.Context, _ fsm.SessionChange) error {
	if w.undecided.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	w.slowSwitch.Lock()
	defer w.slowSwitch.Unlock()
	if w.kept.Load() {
		return fsm.ErrMessagesKept
	}
	if w.unconfirmed.Load() {
		return errors.New("a gateway is silent")
	}
	return nil
}

func (w *world) ConfirmSwitch(ctx context.Context, c fsm.SessionChange) error {
	w.confirmations.Add(1)
	return w.Switch(ctx, c)
}

func (*world) SessionEnded(*relay.Session, relay.Stats) {}
func (*world) NodeLate(*relay.Session)                  {}

func (w *world) onLoop(f func()) {
	done := make(chan struct{})
	w.loop.Post(func() { f(); close(done) })
	<-done
}

// shorten makes one of the carrier's waits run out.
func (w *world) shorten(wait *time.Duration) { w.onLoop(func() { *wait = soon }) }

// arrive starts a session of the device that a broker has accepted.
func (w *world) arrive(at fsm.ClusterName, present bool) (device, target *peer) {
	w.tables.Assign(pump.Key, at)
	a := Arrival{Owner: pump, At: w.place(at), Connect: mqtt.AppendConnect(nil, w.connect), ProxyHeader: proxyHeader}
	a.Dial = func(to netip.AddrPort, h event.Handler) (*event.Conn, error) {
		return w.loop.Dial(to, netip.AddrPort{}, h)
	}
	w.onLoop(func() {
		pair := relay.Pair{Owner: w, Tally: relay.NewTally(1)}
		pair.Device, _ = a.Dial(w.ports["device"].Addr().(*net.TCPAddr).AddrPort(), nil)
		pair.Upstream, _ = a.Dial(w.ports[at].Addr().(*net.TCPAddr).AddrPort(), nil)
		w.upstream = pair.Upstream
		answer, s := w.carrier.Attach(a, &pair, w.connack(present, 0)), &relay.Session{}
		s.Adopt(pair)
		s.Start(nil, answer)
	})
	return w.accept("device"), w.accept(at)
}

// resume accepts the carrier at an old broker, and checks its CONNECT.
func (w *world) resume(at fsm.ClusterName) *peer {
	w.Helper()
	p := w.accept(at)
	c, err := mqtt.ParseConnect(p.next(), true)
	w.check(err)
	if c.CleanStart || c.HasWill || string(c.Password) != "secret" || string(c.ClientID) != "pump" ||
		c.TopicAliasMaximum != 0 ||
		c.Version == mqtt.V5 && (c.SessionExpiry == 0 || !bytes.Contains(c.Properties, largestWindow)) {
		w.Fatalf("the session is resumed with %x", mqtt.AppendConnect(nil, c))
	}
	return p
}

// beginMove plays a move from west to east up to the device's CONNACK.
func (w *world) beginMove() (device, east, west *peer) {
	w.Helper()
	device, east = w.arrive("east", false)
	west = w.resume("west")
	west.send(w.connack(true, 0))
	east.grant(1)
	device.expect(w.connack(w.connect.Version != mqtt.V31, 0))
	return device, east, west
}

// finishDrain plays an old broker whose queue is empty, up to the deletion of the session.
func (w *world) finishDrain(old *peer) {
	w.Helper()
	old.returnMarker(old.takeMarker())
	w.expectDeletion(old)
}

// answerDialect plays a broker that is asked whether it speaks MQTT 5.
func (w *world) answerDialect(at fsm.ClusterName, speaksV5 bool) {
	w.Helper()
	p := w.accept(at)
	if c, err := mqtt.ParseConnect(p.next(), true); err != nil || c.Version != mqtt.V5 || c.HasUsername || string(c.ClientID) == "pump" {
		w.Fatalf("the question is %v, %v", c, err)
	}
	p.send(map[bool][]byte{true: {0x20, 3, 0, 0x87, 0}, false: {0x20, 2, 0, 1}}[speaksV5])
}

func (w *world) expectDeletion(old *peer) {
	w.Helper()
	if w.connect.Version == mqtt.V5 {
		old.expect(sessionEnd)
	} else {
		w.expectCleanStart(old.name)
	}
	old.close()
}

func (w *world) expectCleanStart(at fsm.ClusterName) {
	w.Helper()
	p := w.accept(at)
	if c, err := mqtt.ParseConnect(p.next(), true); err != nil || !c.CleanStart || c.HasWill || c.SessionExpiry != 0 {
		w.Fatalf("the session is deleted with %v, %v", c, err)
	}
	p.send(w.connack(false, 0))
	p.expect(disconnect)
	p.close()
}

// expectOutcome waits for the end of all transfers, and checks that no further connection went to the old broker.
func (w *world) expectOutcome(at fsm.ClusterName, want fsm.CarryOutcome) {
	w.Helper()
	await.True(w, "the end of the transfer", func() bool { return w.carrier.Running() == 0 })
	left := w.tables.StoredSession(pump.Key, pump.Tenant).Left
	if !slices.Contains(left, fsm.LeftPlace{Place: w.place(at), Outcome: want}) {
		w.Fatalf("former places: %v, want %s at %s", left, want, at)
	}
	_ = w.ports[at].SetDeadline(time.Now().Add(soon))
	if _, err := w.ports[at].Accept(); err == nil {
		w.Fatalf("one more connection to %s", at)
	}
}

func (w *world) awaitPlainRelay() {
	w.Helper()
	await.True(w, "a plain relay", func() (plain bool) {
		w.onLoop(func() { _, layered := w.upstream.Lower().(*layer); plain = !layered })
		return plain
	})
}

var (
	disconnect    = []byte{0xE0, 0}
	proxyHeader   = []byte("\x0d\x05PROXY") // shaped like a packet, so that a peer can read it
	largestWindow = []byte{0x21, 0xFF, 0xFF}
	sessionEnd    = []byte{0xE0, 7, 0, 5, 0x11, 0, 0, 0, 0}
	pingresp      = []byte{0xD0, 0}
)

// packet makes a short packet with empty properties between head and tail.
func (w *world) packet(first byte, head []byte, tail ...byte) []byte {
	if w.connect.Version == mqtt.V5 {
		head = append(head, 0)
	}
	return slices.Concat([]byte{first, byte(len(head) + len(tail))}, head, tail)
}

func (w *world) connack(present bool, code byte) []byte {
	if present {
		return w.packet(0x20, []byte{1, code})
	}
	return w.packet(0x20, []byte{0, code})
}

func (w *world) message(qos byte, id uint16, text string) []byte {
	m := mqtt.Publish{Topic: []byte(commands), Payload: []byte(text), QoS: qos, ID: id}
	return mqtt.AppendPublish(nil, w.connect.Version, m)
}

func acked(kind mqtt.PacketType, id uint16) []byte { return mqtt.AppendAck(nil, kind, id) }

// peer is the far end of a connection. It answers PINGREQs by itself.
type peer struct {
	w       *world
	name    fsm.ClusterName
	conn    net.Conn
	packets chan []byte
	frozen  atomic.Bool // it does not
}

func (w *world) accept(name fsm.ClusterName) *peer {
	w.Helper()
	_ = w.ports[name].SetDeadline(time.Now().Add(patience))
	conn, err := w.ports[name].Accept()
	w.check(err)
	p := &peer{w: w, name: name, conn: conn, packets: make(chan []byte, 4096)}
	w.Cleanup(p.close)
	go p.readPackets()
	return p
}

func (p *peer) readPackets() {
	defer close(p.packets)
	for r := bufio.NewReader(p.conn); ; {
		first, _ := r.ReadByte()
		length, err := binary.ReadUvarint(r)
		body := make([]byte, length)
		if _, cut := io.ReadFull(r, body); err != nil || cut != nil {
			return
		}
		if mqtt.TypeOf(first) != mqtt.PINGREQ {
			p.packets <- append(binary.AppendUvarint([]byte{first}, length), body...)
		} else if !p.frozen.Load() {
			p.send(pingresp)
		}
	}
}

func (p *peer) send(packets ...[]byte) { _, _ = p.conn.Write(slices.Concat(packets...)) }
func (p *peer) close()                 { _ = p.conn.Close() }

// next returns the next packet, nil at the end of the stream.
func (p *peer) next() []byte {
	p.w.Helper()
	select {
	case packet := <-p.packets:
		return packet
	case <-time.After(patience):
		p.w.Fatalf("%s gets nothing", p.name)
		return nil
	}
}

func (p *peer) expect(packets ...[]byte) {
	p.w.Helper()
	for _, want := range packets {
		if got := p.next(); !bytes.Equal(got, want) {
			p.w.Fatalf("%s gets %.60q, want %.60q", p.name, got, want)
		}
	}
}

// expectNothing checks that the next packet for a device is the target's answer to a PINGREQ. The gateway has then read
// all that the target sent before.
func (p *peer) expectNothing() {
	p.w.Helper()
	p.send(mqtt.AppendPing(nil))
	p.expect(pingresp)
}

// grant answers a SUBSCRIBE and returns its filter.
func (p *peer) grant(code byte) mqtt.Filter {
	p.w.Helper()
	packet := p.next()
	id, filters, ok := mqtt.ParseFilters(packet, p.w.connect.Version)
	if !ok || packet[0] != 0x82 {
		p.w.Fatalf("%s gets %q, want a SUBSCRIBE", p.name, packet)
	}
	p.send(p.w.packet(0x90, binary.BigEndian.AppendUint16(nil, id), code))
	return filters[0]
}

// takeMarker behaves like RabbitMQ, whose PINGRESP proves nothing.
func (p *peer) takeMarker() []byte {
	p.w.Helper()
	if p.w.connect.Version == mqtt.V311 {
		p.grant(1)
	}
	p.grant(1)
	return p.next()
}

func (p *peer) returnMarker(marker []byte) {
	p.w.Helper()
	p.send(marker)
	p.expect(acked(mqtt.PUBACK, idMarker))
}
