package proxy

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// twoGateways share their tables, and have two clusters of one node each.
type twoGateways struct {
	*tables.Tables
	gws     [2]*testGateway
	brokers map[string]*broker
}

func newTwoGateways(t *testing.T, change func(*Config)) *twoGateways {
	x := &twoGateways{Tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse}), brokers: map[string]*broker{}}
	for _, name := range []fsm.ClusterName{"west", "east"} {
		b := newBroker(t, string(name)+"1")
		x.AddCluster(name, 1, b.change())
		x.brokers[string(name)] = b
	}
	x.AddGateway(1)
	x.AddGateway(2)
	x.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesSecond})
	cfg := testConfig()
	change(&cfg)
	for i := range x.gws {
		x.gws[i] = newTestGateway(t, x.Tables, cfg)
	}
	return x
}

// tell carries what one gateway has to say about new sessions to the other, and the answer back.
func (x *twoGateways) tell(from, to *testGateway) {
	begun := <-from.gw.Begun()
	newer := to.gw.TakeOver(from.gw.Now(), begun)
	from.gw.TakeOver(to.gw.Now(), newer)
}

// will5 is a CONNECT of 5.0 with a will that waits for so many seconds.
func will5(id string, clean bool, delay uint32) []byte {
	flags := byte(0x04)
	if clean {
		flags |= 2
	}
	return connectPacket("MQTT", 5, flags, []byte{0}, field(id), binary.BigEndian.AppendUint32([]byte{5, 0x18}, delay), field("lwt"), field("offline"))
}

// TestTakeover connects a device to one cluster and then to another one. The first session ends as one broker would end it, whichever gateway it is on.
func TestTakeover(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name         string
		first, then  []byte
		told, broker []byte // what the old connection gets at last, and what the old node does
	}{
		{"5.0", packet5("a"), packet5("a"), disconnect5(0x8E), nil},
		{"3.1.1", packet3("a"), packet3("a"), nil, nil},
		{"will without delay", will5("a", false, 0), will5("a", false, 0), disconnect5(0x8E), nil},
		{"will with delay, continued", will5("a", false, 9), will5("a", false, 9), disconnect5(0x8E), []byte{0xE0, 0}},
		{"will with delay, clean", will5("a", false, 9), will5("a", true, 9), disconnect5(0x8E), nil},
	} {
		for second := range 2 { // the gateway of the new session
			t.Run(fmt.Sprintf("%s, gateway %d", tc.name, second), func(t *testing.T) {
				t.Parallel()
				x := newTwoGateways(t, func(*Config) {})
				x.Assign("a", "west")
				accept := accept5
				if tc.told == nil {
					accept = accept3
				}
				old := x.gws[0].connect(tc.first, accept)
				x.tell(x.gws[0], x.gws[1])
				x.Assign("a", "east")
				_ = x.gws[second].connect(tc.then, accept)
				if second != 0 {
					x.tell(x.gws[second], x.gws[0])
				}
				if got, err := io.ReadAll(old); err != nil || !bytes.Equal(got, tc.told) {
					t.Errorf("the old connection got % x, %v", got, err)
				}
				v := x.brokers["west"].seen()[0]
				eventually(t, "the end at the old node", v.isClosed)
				if got := v.got(); !bytes.Equal(got, tc.broker) {
					t.Errorf("the old node got % x, want % x", got, tc.broker)
				}
				eventually(t, "one session", func() bool { return x.gws[0].gw.Sessions()+x.gws[1].gw.Sessions() == 1 })
				if n := x.gws[second].gw.Sessions(); n != 1 {
					t.Errorf("the wrong session ended")
				}
			})
		}
	}
}

// TestTakeoverOfTwins connects a device twice at the same time. Whatever the gateways hear first, one session stays.
func TestTakeoverOfTwins(t *testing.T) {
	t.Parallel()
	x := newTwoGateways(t, func(*Config) {})
	x.gws[0].gw.sessions.Clock.Observe(x.gws[0].gw.Now() + 1<<44) // more than an hour ahead
	x.gws[1].gw.sessions.Clock.Observe(x.gws[0].gw.Now())
	for i := range 20 {
		key := fmt.Sprint("twin-", i)
		x.Assign(fsm.DeviceKey(key), "west")
		conns := []net.Conn{x.gws[i%2].connect(packet5(key), accept5)}
		x.Assign(fsm.DeviceKey(key), "east")
		conns = append(conns, x.gws[1-i%2].connect(packet5(key), accept5))
		first, second := <-x.gws[0].gw.Begun(), <-x.gws[1].gw.Begun() // both were sent before either came
		newer := [2][]Begun{x.gws[0].gw.TakeOver(x.gws[1].gw.Now(), second), x.gws[1].gw.TakeOver(x.gws[0].gw.Now(), first)}
		x.gws[1].gw.TakeOver(x.gws[0].gw.Now(), newer[0])
		x.gws[0].gw.TakeOver(x.gws[1].gw.Now(), newer[1])
		expectEnd(t, conns[0], disconnect5(0x8E))
		eventually(t, "one session of each device", func() bool { return x.gws[0].gw.Sessions()+x.gws[1].gw.Sessions() == i+1 })
	}
}

// TestLateAnswerTakesNothingOver has a node answer a device that has given up and has a session elsewhere. The device ended its stream in order, so the
// gateway still waited for the answer.
func TestLateAnswerTakesNothingOver(t *testing.T) {
	t.Parallel()
	for second := range 2 { // the gateway of the session that has to stay
		t.Run(fmt.Sprint("gateway ", second), func(t *testing.T) {
			t.Parallel()
			x := newTwoGateways(t, func(*Config) {})
			x.Assign("a", "west")
			answer := make(chan struct{})
			x.brokers["west"].setScript(func(v *brokerConn) { <-answer; v.accept() })
			gone := x.gws[0].dial()
			if _, err := gone.Write(packet5("a")); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the CONNECT at the slow node", func() bool { return len(x.brokers["west"].seen()) == 1 })
			_ = gone.(*net.TCPConn).CloseWrite()
			x.Assign("a", "east")
			d := x.gws[second].connect(packet5("a"), accept5)
			if second != 0 {
				x.tell(x.gws[second], x.gws[0]) // which has no session yet
			}
			close(answer)
			if second != 0 {
				x.tell(x.gws[0], x.gws[second])
			}
			eventually(t, "the end at the slow node", x.brokers["west"].seen()[0].isClosed)
			eventually(t, "one session", func() bool { return x.gws[0].gw.Sessions()+x.gws[1].gw.Sessions() == 1 })
			if v := x.brokers["east"].seen()[0]; v.isClosed() {
				t.Error("the new session ended")
			}
			if _, err := d.Write([]byte{0xC0, 0}); err != nil {
				t.Errorf("the new session: %v", err)
			}
		})
	}
}

// TestNoTakeover connects devices that only look alike, or that are left to their broker.
func TestNoTakeover(t *testing.T) {
	t.Parallel()
	user := func(id string) []byte { return connectPacket("MQTT", 4, 0x82, nil, field(id), field("shared")) }
	for _, tc := range []struct {
		name        string
		identity    string
		first, then []byte
		key         fsm.DeviceKey
		told        bool // the other gateways learn of the new session
		stays, off  bool // in its cluster; takeover is off
	}{
		{"another client identifier", "{username}", user("a"), user("b"), "shared", true, false, false},
		{"no client identifier", "{username}", user(""), user(""), "shared", false, false, false},
		{"the same node", "{client_id}", packet3("a"), packet3("a"), "a", true, true, false},
		{"turned off", "{client_id}", packet3("a"), packet3("a"), "a", false, false, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			x := newTwoGateways(t, func(c *Config) { c.Takeover = !tc.off })
			x.Write(&fsm.PutSettings{Identity: &tc.identity})
			x.Assign(tc.key, "west")
			_ = x.gws[0].connect(tc.first, accept3)
			if !tc.stays {
				x.Assign(tc.key, "east")
			}
			_ = x.gws[0].connect(tc.then, accept3)
			_ = x.gws[1].connect(tc.then, accept3)
			if tc.told {
				x.tell(x.gws[1], x.gws[0])
			}
			if n := x.gws[0].gw.Sessions(); n != 2 || x.gws[0].metric("turnout_session_ends_total") != 0 {
				t.Errorf("%d sessions", n)
			}
		})
	}
}
