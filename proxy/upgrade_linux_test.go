package proxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/handover"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestHandOverReportsNothing(t *testing.T) {
	t.Parallel()
	const devices = 150
	var watched, noted, inherited, released atomic.Int32
	x := newLineage(t)
	x.change = func(g *Gateway) {
		g.sessions.Watch(func(*session.Session, string) { watched.Add(1) })
		g.sessions.NoteInherited = func(*session.Session) { inherited.Add(1) }
		g.sessions.NoteReleased = func(*session.Session) { released.Add(1) }
		g.notes.tell = func(batch []connlog.Entry, _ int) { noted.Add(int32(len(batch))) }
	}
	x.start()
	var conns []*device
	for i := range devices {
		id := fmt.Sprint([]string{"dev-", "not UTF-8 \xff"}[i%2], i)
		conns = append(conns, x.connect(connectPacket("MQTT", 4, 0x82, nil, field(id), field("acme")), accept3))
	}
	for s := range x.gw.sessions.Scan(0, false) {
		s.RestoreMessages(3, 5)
	}
	before, counts := x.listSessions(), x.gw.SessionCounts()
	lacksUser := func(s SessionInfo) bool {
		return x.gw.Connections().FindUsername(string(s.Key), s.ClientID, int64(s.Begun)) != "acme"
	}
	eventually(t, "user names", func() bool { return !slices.ContainsFunc(before, lacksUser) })
	x.start().finish()
	x.start().finish() // a gateway has told all its notes when it has closed
	got := [...]int32{watched.Load(), noted.Load(), inherited.Load(), released.Load()}
	if got != [...]int32{devices, devices, 2 * devices, 2 * devices} {
		t.Errorf("watched, noted, inherited, released: %v", got)
	}
	if !maps.Equal(x.gw.SessionCounts(), counts) || slices.ContainsFunc(before, lacksUser) {
		t.Errorf("counts %v or user names have changed", x.gw.SessionCounts())
	}
	for _, s := range x.listSessions() {
		if s.Username != "acme" || s.Messages != [2]uint64{3, 5} || !s.Detailed {
			t.Fatalf("details were lost: %+v", s)
		}
	}
	if old, now := x.old.gw.admission.Sessions(), x.gw.admission.Sessions(); old != 0 || now != devices {
		t.Errorf("%d places are taken in the old gateway and %d in the new one", old, now)
	}
	for _, d := range conns {
		_ = d.Close()
	}
	eventually(t, "each end", func() bool { return watched.Load() == 2*devices })
}

func TestSessionsThatStayAreDrained(t *testing.T) {
	t.Parallel()
	x := newLineage(t)
	x.cfg.Listeners[1].TLS.HandOver = false
	kept, atBroker := x.start().join(t, "tcp", entry{}, packet5("kept"), accept5)
	told := make(chan []byte, len(kinds))
	x.Assign("tcp", "east")
	for _, kind := range kinds {
		d := x.arrive(kind, entry{})
		_, _ = d.Write(packet5(kind))
		expect(t, d, accept5)
		go func() { got, _ := d.ended(); told <- got; _ = d.Close() }()
	}
	x.cfg.Listeners = slices.Clone(x.cfg.Listeners[:3])
	x.cfg.Listeners[2].WebSocketPath = ""
	spec := x.Topology().Cluster("east").Spec
	spec.TLS = &fsm.UpstreamTLS{Insecure: true}
	x.Write(&fsm.PutCluster{Name: "east", Spec: spec})
	want := handover.Survey{Movable: 1, Staying: map[handover.Reason]int{
		"tls_off": 1, handover.ListenerChanged: 2, handover.ClusterChanged: 1,
	}}
	forecast, err := x.gw.SurveySessions(HandOverTerms(x.cfg))
	x.check(err)
	if result := x.start().finish(); !reflect.DeepEqual(forecast, want) || !reflect.DeepEqual(result, want) {
		t.Errorf("forecast %v, result %v", forecast, result)
	}
	for range cap(told) {
		if got := <-told; !slices.Equal(got, disconnect5(mqtt.CodeUseAnotherServer)) {
			t.Errorf("a device that stayed got % x", got)
		}
	}
	x.expectAlive(kept, atBroker)
	_, err = x.gw.SendSessions(handover.EncodeTerms(describeListeners(x.cfg.Listeners), 1))
	if err == nil || !strings.Contains(err.Error(), "need 2 file descriptors") {
		t.Errorf("with too few descriptors: %v", err)
	}
}

// expectWaiting passes batches of records until Freeze waits.
func (x *lineage) expectWaiting() {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.t.Context(), 50*time.Millisecond)
	defer cancel()
	b, err := x.sender.Freeze(ctx)
	for ; err == nil; b, err = x.sender.Freeze(ctx) {
		x.pass(b)
	}
	if !errors.Is(err, context.DeadlineExceeded) || x.sender.Result().Movable > 0 {
		x.t.Fatalf("Freeze did not wait: %v, %v", err, x.sender.Result())
	}
}

func TestConnectsDuringAHandOver(t *testing.T) {
	t.Parallel()
	x := newLineage(t).start()
	x.start().abort()
	slow := x.arrive("ws", entry{})
	x.gw.PauseAccepting()
	queued := x.dialTo("tcp")
	_, _ = queued.Write(packet5("queued"))
	x.start()
	expect(t, queued, accept5)
	x.expectWaiting()
	_, _ = slow.Write(packet5("slow"))
	if result := x.finish(); result.Movable != 1 || len(result.Staying) > 0 {
		t.Errorf("result %v", result)
	}
	expect(t, slow, accept5)
	x.expectAlive(slow, x.west.seen()[1])

	silent := x.arrive("ws", entry{})
	defer silent.Close()
	x.start().sender.Patience = 0
	for b := x.freeze(); b != nil; b = x.freeze() {
		x.pass(b)
	}
	if result := x.sender.Result(); result.Movable != 2 || result.Staying[handover.Connecting] != 1 {
		t.Errorf("without patience: %v", result)
	}
}

// TestHandOverWaitsForAnEnding: a drain would cut off the answer that a device awaits behind its half-close.
func TestHandOverWaitsForAnEnding(t *testing.T) {
	t.Parallel()
	x, halfClosed := newLineage(t).start(), make(chan struct{})
	x.west.setScript(func(v *brokerConn) { v.accept(); close(halfClosed); <-t.Context().Done() })
	d, v := x.join(t, "tcp", entry{}, packet3("a"), accept3)
	x.check(d.finish())
	<-halfClosed
	x.start().expectWaiting()
	v.answer([]byte{0xD0, 0})
	x.check(v.conn.Close())
	if result := x.finish(); result.Movable > 0 || len(result.Staying) > 0 {
		t.Errorf("result %v", result)
	}
	expectEnd(t, d, []byte{0xD0, 0})
}

// TestChangesDuringAHandOver gives a frozen session each reason to end. The gateway that continues it must follow.
func TestChangesDuringAHandOver(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		change func(x *lineage, id uint64)
		told   []byte
	}{
		"move": {func(x *lineage, _ uint64) { x.move("east", politely, "a") }, disconnect5(mqtt.CodeUseAnotherServer)},
		"block": {func(x *lineage, _ uint64) {
			x.Write(&fsm.PutDevices{Close: politely, Changes: []fsm.DeviceChange{{Key: "a", Blocked: ptr(true)}}})
		}, disconnect5(mqtt.CodeAdministrativeAction)},
		"request": {func(x *lineage, id uint64) {
			x.gw.CloseSession(id, fsm.CloseDisconnect, CloseAsked)
		}, disconnect5(mqtt.CodeAdministrativeAction)},
		"takeover": {func(x *lineage, _ uint64) {
			d, _ := HashDevice("a", "a")
			x.gw.TakeOver(x.gw.Now(), []Begun{{Device: d, At: x.gw.Now()}})
		}, disconnect5(mqtt.CodeSessionTakenOver)},
		"end at the broker": {func(x *lineage, _ uint64) {
			x.west.seen()[0].answer([]byte{0xD0, 0})
			x.west.stop()
		}, []byte{0xD0, 0}},
	} {
		for _, resumed := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", resumed ", resumed), func(t *testing.T) {
				t.Parallel()
				x := newLineage(t).start()
				d := x.connect(packet5("a"), accept5)
				if !resumed { // as if its tables were stale: the old gateway evicts nobody
					x.gw.cancel()
				}
				sender, err := x.gw.SendSessions(nil)
				x.check(err)
				x.sender = sender
				b := x.freeze()
				if tc.change(x, x.listSessions()[0].ID); resumed {
					b.Resume()
				} else {
					x.start().sender = sender // the successor starts with tables that have the change
					x.pass(b)
					x.finish()
				}
				expectEnd(t, d, tc.told)
			})
		}
	}
}

func TestInheritedSessionYieldsToANewerOne(t *testing.T) {
	t.Parallel()
	x := newLineage(t).start()
	x.gw.sessions.Clock.Observe(x.gw.Now() + 1<<44) // another gateway is an hour ahead
	older := x.connect(packet5("a"), accept5)
	x.start().Assign("a", "east")
	newer := x.connect(packet5("a"), accept5)
	x.finish()
	expectEnd(t, older, disconnect5(mqtt.CodeSessionTakenOver))
	x.expectAlive(newer, x.east.seen()[0])
}

func TestInheritedSessionReturnsHome(t *testing.T) {
	t.Parallel()
	x, home := newLineage(t), newBrokerAt(t, "home", "127.0.0.28") // no other test takes its port there
	home.stop()
	x.AddCluster("north", 1, x.west.change(), home.change())
	x.Assign("a", "north")
	x.Bind("a", "north", "home")
	d := x.start().connect(packet5("a"), accept5)
	x.change = func(g *Gateway) {
		g.steady.Probe = func(context.Context, *fsm.Cluster, fsm.Node) bool { return true }
		g.steady.SteadyAfter = time.Millisecond
	}
	x.start().finish()
	expectEnd(t, d, nil)
}

func TestDeviceWithTooLongAKeyReturnsHome(t *testing.T) {
	t.Parallel()
	x, home := newLineage(t), newBrokerAt(t, "home", "127.0.0.128") // no other test takes its port there
	home.stop()
	x.AddCluster("north", 1, x.west.change(), home.change())
	x.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "north"}})
	owner, _ := route.Owners(x.Topology().Cluster("north"))
	id := strings.Repeat("a", fsm.MaxKeyBytes+1)
	for owner(fsm.DeviceKey(id)).Name != "home" {
		id += "a"
	}
	d := x.start().connect(packet5(id), accept5)
	x.change = func(g *Gateway) {
		g.steady.Probe = func(context.Context, *fsm.Cluster, fsm.Node) bool { return true }
		g.steady.SteadyAfter = time.Millisecond
	}
	x.start().finish() // the home must also survive an upgrade
	expectEnd(t, d, nil)
}

func TestPlacesAreKeptForInheritedSessions(t *testing.T) {
	t.Parallel()
	x := newLineage(t).start()
	a, b := x.connect(packet3("a"), accept3), x.connect(packet3("b"), accept3)
	leaving := x.connect(packet3("leaving"), accept3)
	x.cfg.MaxSessions = 1
	full := []byte{0x20, 2, 0, 3}
	x.start().connect(packet3("new"), full)
	_ = leaving.Close()
	eventually(t, "an end", func() bool { return x.old.gw.Sessions() == 2 })
	x.finish()
	for i, d := range []*device{a, b} {
		x.connect(packet3("new"), full)
		x.expectAlive(d, x.west.seen()[i])
		_ = d.Close()
	}
	eventually(t, "a free place", func() bool { return x.gw.admission.Sessions() == 0 })
	x.connect(packet3("new"), accept3)
}

func TestQueuedBindingsAreHandedOver(t *testing.T) {
	t.Parallel()
	x := newLineage(t)
	x.Refuse(fsm.ErrNoLeader)
	_ = x.start().connect(packet5("a"), accept5).Close()
	x.start().finish()
	x.Refuse(nil)
	eventually(t, "the binding", func() bool { d, _ := x.Device("a"); return d.Binding != 0 })
}

// TestSuccessorDiesAfterGo: the old gateway keeps no copy of a socket that would hide the end from its peers.
func TestSuccessorDiesAfterGo(t *testing.T) {
	t.Parallel()
	x := newLineage(t).start()
	d, v := x.join(t, "wss", entry{}, packet5("a"), accept5)
	b := x.start().freeze()
	x.prepare(b).Discard()
	b.Release()
	b.Resume() // too late
	if got, err := io.ReadAll(d.tcp); len(got) > 0 || err != nil {
		t.Errorf("the device got % x, %v", got, err)
	}
	if eventually(t, "the end at the broker", v.isClosed); len(v.got()) > 0 {
		t.Errorf("the broker got % x", v.got())
	}
}

// gatedLedger writes notes at once, and holds transfers until its gate closes.
type gatedLedger struct {
	*tables.Tables
	gate chan struct{}
}

func (l gatedLedger) Note(c fsm.SessionChange, _ func(error)) {
	l.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{c}})
}

func (l gatedLedger) Prepare(ctx context.Context, o fsm.SessionOwner, _ fsm.Place) ([]fsm.Subscription, bool) {
	select {
	case <-l.gate:
	case <-ctx.Done():
	}
	return l.Subscriptions(o)
}

func (gatedLedger) Switch(context.Context, fsm.SessionChange) error { return nil }

// TestCarriedSessionIsHandedOver waits for a transfer, and then upgrades after each byte of a SUBSCRIBE and its answer.
func TestCarriedSessionIsHandedOver(t *testing.T) {
	t.Parallel()
	x := newLineage(t)
	for _, c := range x.Topology().Clusters {
		spec := c.Spec
		spec.CarrySessions = true
		x.Write(&fsm.PutCluster{Name: c.Name, Spec: spec})
	}
	ledger, owner := gatedLedger{x.Tables, make(chan struct{})}, fsm.SessionOwner{Key: "a", ClientID: "a"}
	x.change = func(g *Gateway) { g.carrier = carry.New(g.tables, ledger, g.brokers, g.log) }
	x.Assign("a", "east")
	east := fsm.Place{Cluster: x.Topology().Cluster("east").ID, Node: x.FindNode("east", "e1").ID}
	ledger.Note(fsm.SessionChange{Owner: owner, At: east, Connect: true, Reset: true}, nil)
	x.east.setScript(func(v *brokerConn) {
		<-ledger.gate
		v.answer([]byte{0x20, 2, 0, 5}) // which ends the transfer
	})
	x.Assign("a", "west")
	d := x.start().dialTo("tcp")
	_, _ = d.Write(connectPacket("MQTT", 4, 0, nil, field("a")))
	x.sessions(1)
	forecast, err := x.gw.SurveySessions(HandOverTerms(x.cfg))
	if err != nil || forecast.Movable != 0 || forecast.Staying[handover.Carrying] != 1 {
		t.Errorf("the dry run promises a running carry: %v, %v", forecast, err)
	}
	x.start().expectWaiting()
	close(ledger.gate)
	x.finish()
	_, err = io.ReadFull(d, make([]byte, len(accept3)))
	x.check(err)
	v := x.west.seen()[0]
	for _, b := range []byte("\x82\x06\x00\x07\x00\x01t\x01") {
		n := len(v.got())
		_, _ = d.Write([]byte{b})
		eventually(t, "a byte", func() bool { return len(v.got()) > n })
		x.start().finish()
	}
	for _, b := range []byte("\x90\x03\x00\x07\x01") {
		v.answer([]byte{b})
		expect(t, d, []byte{b})
		x.start().finish()
	}
	if got, complete := x.Subscriptions(owner); !complete || !slices.Equal(got, []fsm.Subscription{{Filter: "t", Options: 1}}) {
		t.Errorf("noted %v, complete: %v", got, complete)
	}
}
