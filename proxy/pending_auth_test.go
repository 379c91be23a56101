package proxy

import (
	"bytes"
	"io"
	"net"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// authConnect asks for enhanced authentication (5.0 §4.12).
func authConnect(id string) []byte {
	return connectPacket("MQTT", 5, 2, append([]byte{4, 0x15}, field("S")...), field(id))
}

// challenge is an AUTH "continue authentication" (5.0 §3.15).
func challenge() []byte { return []byte{0xF0, 6, 0x18, 4, 0x15, 0, 1, 'S'} }

func TestEnhancedAuthentication(t *testing.T) {
	w, b := oneCluster(t, testConfig())
	ch := challenge()
	reply := []byte{0xF0, 6, 0x18, 4, 0x15, 0, 1, 'T'}
	b.setScript(func(v *brokerConn) {
		for range 2 { // two rounds
			v.answer(ch[:3])
			v.answer(ch[3:])
			v.expect(reply)
		}
		v.answer(append(bytes.Clone(accept5), 0x30, 3, 0, 1, 'x'))
		v.drain()
	})
	c := w.dial()
	_, _ = c.Write(append(authConnect("a"), reply...)) // the first reply even comes before the challenge
	expect(t, c, ch)
	if _, ok := w.Device("a"); ok {
		t.Error("recorded before CONNACK")
	}
	expect(t, c, ch)
	_, _ = c.Write(reply)
	expect(t, c, append(bytes.Clone(accept5), 0x30, 3, 0, 1, 'x'))
	_, _ = c.Write([]byte{0xC0, 0})
	eventually(t, "the PINGREQ at the broker", func() bool { return bytes.Equal(b.seen()[0].got(), []byte{0xC0, 0}) })
	w.bound("a")
}

func TestAuthenticationEndsTheRetryWindow(t *testing.T) {
	w, brokers := threeNodes(t, testConfig())
	ch := challenge()
	first := brokers[w.ringOrder("west", "a")[0]]
	for _, answer := range [][]byte{{0x20, 3, 0, 0x87, 0}, {0x20, 3, 0, 0x88, 0}} {
		first.setScript(func(v *brokerConn) { v.answer(append(bytes.Clone(ch), answer...)) })
		expectEnd(t, w.connect(authConnect("a"), ch), answer)
	}
	first.setScript(func(v *brokerConn) { v.answer(ch) }) // and closes
	node := w.FindNode("west", fsm.NodeName(first.name)).ID
	eventually(t, "the end of the cool-down", func() bool { return !w.gw.health.Cooling(node) })
	expectEnd(t, w.connect(authConnect("a"), ch), []byte{0x20, 3, 0, 0x88, 0})
	if n := len(brokers["w1"].seen()) + len(brokers["w2"].seen()) + len(brokers["w3"].seen()); n != 3 || len(first.seen()) != 3 {
		t.Errorf("%d attempts, %d at the first node", n, len(first.seen()))
	}
	if w.Status().Devices != 0 {
		t.Error("recorded")
	}
}

func TestAuthIsNoAnswerTo3x(t *testing.T) {
	w, brokers := threeNodes(t, testConfig())
	order := w.ringOrder("west", "a")
	brokers[order[0]].setScript(func(v *brokerConn) { v.answer(challenge()); v.drain() })
	w.connect(packet3("a"), accept3)
	if len(brokers[order[1]].seen()) != 1 {
		t.Error("the next node was not asked")
	}
}

func TestDeviceHangsUpDuringAuthentication(t *testing.T) {
	w, b := oneCluster(t, testConfig())
	b.setScript(func(v *brokerConn) { v.answer(challenge()); v.drain() })
	c := w.connect(authConnect("a"), challenge())
	_ = c.(*net.TCPConn).SetLinger(0)
	_ = c.Close()
	eventually(t, "DISCONNECT at the broker", func() bool { return bytes.Equal(b.seen()[0].got(), mqtt.ClientDisconnect(mqtt.V5)) })
	eventually(t, "counted", func() bool { return w.results("hangup") == 1 })
}

// TestAuthenticationKeepsNobodyFromHome lets a device dawdle over its AUTH at a node that has just left its cool-down.
func TestAuthenticationKeepsNobodyFromHome(t *testing.T) {
	w, brokers := threeNodes(t, testConfig())
	home := w.ringOrder("west", "a")[0]
	first := brokers[home]
	first.setScript(func(v *brokerConn) { v.answer([]byte{0x20, 3, 0, 0x88, 0}) })
	for range health.MaxDoubts {
		w.connect(packet5("a"), accept5)
	}
	node := w.FindNode("west", fsm.NodeName(home)).ID
	eventually(t, "the end of the cool-down", func() bool { return !w.gw.health.Cooling(node) })
	first.setScript(func(v *brokerConn) {
		if v.c.HasAuthMethod {
			v.answer(challenge())
			v.drain()
			return
		}
		v.accept()
	})
	w.connect(authConnect(w.keyAt("west", home)), challenge())
	w.connect(packet5("a"), accept5)
	if ids := first.ids(); len(ids) != health.MaxDoubts+2 {
		t.Errorf("home saw %q, the device went elsewhere", ids)
	}
}

// TestRefusalDuringAuthenticationIsPassedOn has a node refuse and close while the device still sends.
func TestRefusalDuringAuthenticationIsPassedOn(t *testing.T) {
	w, b := oneCluster(t, testConfig())
	refusal := []byte{0x20, 3, 0, 0x87, 0}
	b.setScript(func(v *brokerConn) {
		v.answer(challenge())
		_ = v.conn.(*net.TCPConn).SetReadBuffer(4 << 10)
		v.expect(make([]byte, 1))
		v.answer(refusal)
	})
	for range 20 {
		c := w.connect(authConnect("a"), challenge())
		sent := make(chan struct{})
		go func() {
			defer close(sent)
			_, _ = c.Write(make([]byte, 4<<20))
		}()
		expect(t, c, refusal)
		_ = c.Close()
		<-sent
	}
}

// TestConnackRightBehindAuth has the CONNACK come with the AUTH, in bytes that are read after it: nothing but the bytes themselves tells of them.
func TestConnackRightBehindAuth(t *testing.T) {
	w, b := oneCluster(t, testConfig())
	ch := append([]byte{0xF0, 0xFD, 0x7F}, make([]byte, event.BufferBytes-3)...) // as much as is read at once
	b.setScript(func(v *brokerConn) {
		v.answer(append(bytes.Clone(ch), accept5...))
		v.drain()
	})
	c := w.connect(authConnect("a"), ch[:3])
	if _, err := io.CopyN(io.Discard, c, int64(len(ch)-3)); err != nil {
		t.Fatal(err)
	}
	expect(t, c, accept5)
}

// TestDisconnectBehindWhatIsHeld gives a node up that takes nothing more during authentication. It has the CONNECT, so it gets the DISCONNECT when
// it reads on.
func TestDisconnectBehindWhatIsHeld(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectTimeout = 3 * time.Second
	w, b := oneCluster(t, cfg)
	release := make(chan struct{})
	b.setScript(func(v *brokerConn) {
		v.answer(challenge())
		<-release
		v.drain()
	})
	c := w.connect(authConnect("a"), challenge())
	for flood := bytes.Repeat([]byte{0xC0, 0}, 64<<10); w.results("unavailable") == 0; {
		_ = c.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
		_, _ = c.Write(flood)
	}
	close(release)
	v := b.seen()[0]
	eventually(t, "the end at the broker", v.isClosed)
	if got := v.got(); !bytes.HasSuffix(got, mqtt.ClientDisconnect(mqtt.V5)) || v.reset {
		t.Errorf("the broker got %d bytes, at the end % x, reset %v", len(got), got[max(0, len(got)-4):], v.reset)
	}
}
