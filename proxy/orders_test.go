package proxy

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// testClusters is a gateway with every kind of listener between two clusters of one broker each; west has two nodes more than it needs.
type testClusters struct {
	*testListeners
	west, east *broker
}

func newTestClusters(t testing.TB) *testClusters { return newTestClustersWith(t, func(*Gateway) {}) }

// newTownWith is newTown with a gateway that is changed before it is opened.
func newTestClustersWith(t testing.TB, change func(*Gateway)) *testClusters {
	w, e := newBroker(t, "w1"), newBroker(t, "e1")
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	tb.AddCluster("west", 1, w.change())
	tb.AddCluster("east", 1, e.change())
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	ca := newAuthority(t, "devices")
	return &testClusters{&testListeners{testGateway: newTestGatewayWith(t, tb, everyKind(ca, nil), change), broker: w, ca: ca}, w, e}
}

// move assigns devices to a cluster, in one change with this order.
func (x *testClusters) move(to fsm.ClusterName, order *fsm.CloseOrder, keys ...fsm.DeviceKey) {
	x.t.Helper()
	cmd := &fsm.PutDevices{Close: order}
	for _, key := range keys {
		cmd.Changes = append(cmd.Changes, fsm.DeviceChange{Key: key, Cluster: &to})
	}
	x.Write(cmd)
}

// closed counts sessions that the gateway closed.
func (x *testClusters) closed(reason, boundary string) int {
	return int(x.metric("turnout_sessions_closed_total", "reason", reason, "boundary", boundary))
}

func (x *testClusters) sessions(n int) {
	x.t.Helper()
	eventually(x.t, fmt.Sprint(n, " sessions"), func() bool { return x.gw.Sessions() == n })
}

var (
	plainly  = &fsm.CloseOrder{Mode: fsm.ClosePlain}
	politely = &fsm.CloseOrder{Mode: fsm.CloseDisconnect}
)

// disconnect5 is a DISCONNECT of 5.0 to a device, as the gateway writes it.
func disconnect5(code byte) []byte {
	return mqtt.AppendDisconnect(nil, mqtt.V5, code, "", "", 0)
}

// TestOrderedCloses moves connected devices in each mode, over each kind of listener.
func TestOrderedCloses(t *testing.T) {
	x := newTestClusters(t)
	type row struct {
		name, kind string
		order      *fsm.CloseOrder
		packet     []byte
		accept     []byte
		told       []byte // to the device
		upstream   []byte // to the broker, behind the PINGREQ
		d          *device
		v          *brokerConn
	}
	var rows []*row
	for _, kind := range kinds {
		key := func(i int) string { return fmt.Sprint(kind, i) }
		rows = append(rows,
			&row{"close, 3.1.1", kind, plainly, packet3(key(0)), accept3, nil, nil, nil, nil},
			&row{"close, 5.0", kind, plainly, packet5(key(1)), accept5, nil, nil, nil, nil},
			&row{"disconnect, 3.1.1", kind, politely, packet3(key(2)), accept3, nil, []byte{0xE0, 0}, nil, nil},
			&row{"disconnect, 5.0", kind, politely, packet5(key(3)), accept5, disconnect5(0x9C), []byte{0xE0, 0}, nil, nil},
		)
	}
	for i, r := range rows {
		x.move("west", nil, fsm.DeviceKey(fmt.Sprint(r.kind, i%4)))
		r.d, r.v = x.join(t, r.kind, entry{}, r.packet, r.accept)
		_, _ = r.d.Write([]byte{0xC0, 0})
		eventually(t, "PINGREQ", func() bool { return len(r.v.got()) == 2 })
	}
	for i, r := range rows {
		x.move("east", r.order, fsm.DeviceKey(fmt.Sprint(r.kind, i%4)))
	}
	for _, r := range rows {
		got, inOrder := r.d.ended()
		if !bytes.Equal(got, r.told) || r.told != nil && !inOrder {
			t.Errorf("%s, %s: the device got % x, in order: %v", r.kind, r.name, got, inOrder)
		}
		_ = r.d.Close()
		eventually(t, "the end at the broker", r.v.isClosed)
		if got := r.v.got(); !bytes.Equal(got, append([]byte{0xC0, 0}, r.upstream...)) {
			t.Errorf("%s, %s: the broker got % x", r.kind, r.name, got)
		}
		// It comes again and is where it belongs.
		d := x.arrive(r.kind, entry{})
		_, _ = d.Write(r.packet)
		expect(t, d, r.accept)
		_ = d.Close()
	}
	eventually(t, "all sockets closed", func() bool { return x.gw.sessions.Len() == 0 })
	if n := len(x.east.seen()); n != len(rows) {
		t.Errorf("%d visits in east", n)
	}
	if n := x.metric("turnout_session_ends_total", "cause", "moved"); int(n) != len(rows) {
		t.Errorf("%v sessions moved", n)
	}
	if x.closed("moved", "yes") != 8 || x.closed("moved", "none") != 8 || x.closed("moved", "no") != 0 {
		t.Errorf("closed: %d on boundaries, %d plainly, %d without a boundary", x.closed("moved", "yes"), x.closed("moved", "none"), x.closed("moved", "no"))
	}
}

// A reset would make the node drop the DISCONNECT that it has not read, and publish the will.
func TestSlowNodeCanWriteBeforeItReadsTheDisconnect(t *testing.T) {
	x := newTestClustersWith(t, func(g *Gateway) {
		rules := relay.DefaultRules()
		rules.ClosingWait = 20 * time.Millisecond
		g.rules, g.cfg.ConnackTimeout = &rules, patience
	})
	x.west.mu.Lock()
	x.west.script = func(v *brokerConn) {
		v.answer(accept3)
		<-t.Context().Done()
	}
	x.west.mu.Unlock()
	x.move("west", nil, "a")
	d, v := x.join(t, kinds[0], entry{}, packet3("a"), accept3)
	x.move("east", politely, "a")
	d.ended()
	eventually(t, "the end of the session", func() bool { return x.gw.sessions.Len() == 0 })
	for range 1000 {
		if _, err := v.conn.Write([]byte{0xD0, 0}); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := io.ReadAll(v.conn); err != nil || !bytes.Equal(got, []byte{0xE0, 0}) {
		t.Errorf("the node read % x, %v", got, err)
	}
}

// TestOrderWithinALargePacket closes while a PUBLISH is half sent, each way. One that is finished in time is whole where it arrives, and
// the DISCONNECT stands behind it; one that is not ends the connection in the middle, without a DISCONNECT that would be part of it.
func TestOrderWithinALargePacket(t *testing.T) {
	publish := append([]byte{0x30, 0x80, 0x80, 0x40}, bytes.Repeat([]byte("p"), 1<<20)...)
	half := len(publish) / 2
	for _, finished := range []bool{true, false} {
		for _, kind := range kinds {
			t.Run(fmt.Sprintf("%s, finished %v", kind, finished), func(t *testing.T) {
				t.Parallel() // it takes a second to find no boundary
				x := newTestClustersWith(t, func(g *Gateway) {
					if rules := relay.DefaultRules(); finished {
						rules.Boundary = patience    // for the rest to come
						rules.ClosingWait = patience // and to be taken
						rules.AnswerWait = 0
						g.rules = &rules
					}
				})
				x.move("west", nil, "a")
				d, v := x.join(t, kind, entry{}, packet5("a"), accept5)
				_, _ = d.Write(publish[:half])
				go v.answer(publish[:half])
				expect(t, d, publish[:half])
				eventually(t, "the first half", func() bool { return len(v.got()) == half })
				x.move("east", politely, "a")
				// The order is being followed once the session is told; the packets wait from then on.
				eventually(t, "the order", func() bool {
					page, _ := x.gw.sessions.List(SessionFilter{}, 0, 1)
					return len(page) == 0 || page[0].Closing()
				})
				if finished {
					_, _ = d.Write(append(bytes.Clone(publish[half:]), 0xC0, 0))
					go v.answer(append(bytes.Clone(publish[half:]), 0xD0, 0))
				}
				got, _ := d.ended()
				_ = d.Close()
				eventually(t, "the end at the broker", v.isClosed)
				up := v.got()
				if finished {
					// What follows the packet may be carried when it came before the order, and not behind the DISCONNECT.
					if !bytes.Equal(got, append(bytes.Clone(publish[half:]), disconnect5(0x9C)...)) {
						t.Errorf("the device got %d bytes, at last % x", len(got), tail(got))
					}
					// The node is told last, behind what came while the device's packet was still being carried.
					if whole := append(bytes.Clone(publish), 0xE0, 0); !bytes.Equal(up, whole) && !bytes.Equal(up, append(bytes.Clone(publish), 0xC0, 0, 0xE0, 0)) {
						t.Errorf("the broker got %d bytes, at last % x", len(up), tail(up))
					}
				} else if len(got) > 0 || !bytes.Equal(up, publish[:half]) {
					t.Errorf("the device got %d bytes more, the broker %d of %d", len(got), len(up), half)
				}
				boundary := map[bool]string{true: "yes", false: "no"}[finished]
				eventually(t, "its count", func() bool { return x.closed("moved", boundary) == 1 })
			})
		}
	}
}

func tail(b []byte) []byte { return b[max(0, len(b)-8):] }

// TestOrdersThatCloseNothing changes tables in every way that asks for no close.
func TestOrdersThatCloseNothing(t *testing.T) {
	x := newTestClusters(t)
	keys := []fsm.DeviceKey{"next", "stays", "back", "elsewhere", "plain change"}
	for _, key := range keys {
		x.move("west", nil, key)
	}
	var all []*device
	var visits []*brokerConn
	for _, key := range keys {
		d, v := x.join(t, "tcp", entry{}, packet5(string(key)), accept5)
		all, visits = append(all, d), append(visits, v)
	}
	marker, at := x.join(t, "tcp", entry{}, packet5("marker"), accept5)
	x.sessions(len(all) + 1)
	x.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{Stopped: ptr(true)}})
	x.move("east", plainly, "back")
	x.move("west", nil, "back")      // before anything was closed
	x.move("west", plainly, "stays") // is where it belongs
	x.move("east", &fsm.CloseOrder{Mode: fsm.CloseNextConnect}, "next")
	x.move("east", nil, "plain change")
	x.move("east", plainly, "nobody with this key is connected")
	x.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyRefuse}})
	x.move("east", plainly, "marker")
	page, _ := x.gw.ListSessions(SessionFilter{Key: "marker"}, 0, 10)
	if len(page) != 1 {
		t.Fatal("the stop switch does not hold")
	}
	x.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{Stopped: ptr(false)}})
	if got, _ := marker.ended(); len(got) > 0 {
		t.Errorf("got % x", got)
	}
	eventually(t, "the end of the one that was moved", at.isClosed)
	for i, d := range all {
		_, _ = d.Write([]byte{0xC0, 0})
		eventually(t, "PINGREQ of "+string(keys[i]), func() bool { return bytes.Equal(visits[i].got(), []byte{0xC0, 0}) })
	}
	x.sessions(len(keys))
	if n := x.metric("turnout_sessions_closed_total"); n != 1 {
		t.Errorf("%v closed", n)
	}
}

// TestBlockedDeviceIsClosed tells a 5.0 device that it is not to look for another server.
func TestBlockedDeviceIsClosed(t *testing.T) {
	x := newTestClusters(t)
	x.move("west", nil, "a", "b")
	a, at := x.join(t, "wss", entry{}, packet5("a"), accept5)
	b, bt := x.join(t, "tcp", entry{}, packet3("b"), accept3)
	x.Write(&fsm.PutDevices{Close: politely, Changes: []fsm.DeviceChange{{Key: "a", Blocked: ptr(true)}, {Key: "b", Blocked: ptr(true)}}})
	if got, inOrder := a.ended(); !bytes.Equal(got, disconnect5(0x98)) || !inOrder {
		t.Errorf("got % x, in order: %v", got, inOrder)
	}
	if got, _ := b.ended(); len(got) > 0 {
		t.Errorf("3.1.1 got % x", got)
	}
	for _, v := range []*brokerConn{at, bt} {
		eventually(t, "the end", v.isClosed)
		if !bytes.Equal(v.got(), []byte{0xE0, 0}) {
			t.Errorf("the broker got % x", v.got())
		}
	}
	x.connect(packet5("a"), []byte{0x20, 3, 0, 0x8A, 0})
}

// TestOneKeyManyConnections has several devices with one user name as their key: all of them are moved, one that came later is not.
func TestOneKeyManyConnections(t *testing.T) {
	x := newTestClusters(t)
	x.Write(&fsm.PutSettings{Identity: ptr("{username}"), Force: true})
	x.move("west", nil, "tenant", "other")
	user := func(id, name string) []byte {
		return connectPacket("MQTT", 5, 0x82, []byte{0}, field(id), field(name))
	}
	var all []*device
	for i := range 12 {
		d, _ := x.join(t, kinds[i%4], entry{}, user(fmt.Sprint("c-", i), "tenant"), accept5)
		all = append(all, d)
	}
	other, at := x.join(t, "tcp", entry{}, user("c-0", "other"), accept5)
	x.sessions(13)
	seen := map[string]bool{}
	for after := uint64(0); ; {
		page, next := x.gw.ListSessions(SessionFilter{Key: "tenant"}, after, 5)
		for _, s := range page {
			seen[s.ClientID] = true
			if s.Key != "tenant" || s.Version != 5 || s.Cluster != x.Topology().Cluster("west").ID {
				t.Errorf("%+v", s)
			}
		}
		if after = next; next == 0 {
			break
		}
	}
	if len(seen) != 12 {
		t.Errorf("listed %d clients", len(seen))
	}
	x.move("east", politely, "tenant")
	for i, d := range all {
		if got, inOrder := d.ended(); !bytes.Equal(got, disconnect5(0x9C)) || !inOrder {
			t.Errorf("%d got % x, in order: %v", i, got, inOrder)
		}
		_ = d.Close()
	}
	x.sessions(1)
	_, _ = other.Write([]byte{0xC0, 0})
	eventually(t, "PINGREQ", func() bool { return len(at.got()) == 2 })
}
