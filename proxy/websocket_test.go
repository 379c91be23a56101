package proxy

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"github.com/pires/go-proxyproto"

	"github.com/turnout-mqtt/turnout/fsm"
)

// versions are a CONNECT of each version with its answer.
var versions = []struct {
	name         string
	packet, want []byte
	offer        string
}{
	{"3.1", packet31("a"), accept3, "mqttv3.1"},
	{"3.1.1", packet3("a"), accept3, "mqtt"},
	{"5.0", packet5("a"), accept5, "mqtt"},
}

// TestEveryKindAndVersion connects clients of each version through each kind of listener, pings, and ends the stream in the kind's own way.
func TestEveryKindAndVersion(t *testing.T) {
	onEachKind(t, func(t *testing.T, kind string) {
		p := newTestListeners(t, nil)
		for i, v := range versions {
			d, at := p.join(t, kind, entry{offer: v.offer}, v.packet, v.want)
			if !bytes.Equal(at.packet, v.packet) {
				t.Errorf("%s: the broker read % x", v.name, at.packet)
			}
			_, _ = d.Write([]byte{0xC0, 0})
			eventually(t, "PINGREQ", func() bool { return bytes.Equal(at.got(), []byte{0xC0, 0}) })
			at.answer([]byte{0xD0, 0})
			expect(t, d, []byte{0xD0, 0})
			if err := d.finish(); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the end at the broker", at.isClosed)
			if at.reset {
				t.Errorf("%s: the end became a reset", v.name)
			}
			if got, inOrder := d.ended(); len(got) > 0 || !inOrder {
				t.Errorf("%s: got % x, in order: %v", v.name, got, inOrder)
			}
			eventually(t, "the session's end", func() bool { return int(p.metric("turnout_session_ends_total", "cause", "device_end")) == i+1 })
		}
		eventually(t, "no session", func() bool { return p.gw.sessions.Len() == 0 })
		if n := p.results("accepted"); n != len(versions) {
			t.Errorf("%d accepted", n)
		}
	})
}

// TestBrokerEndsTheStream is an end, and a reset, from the other side.
func TestBrokerEndsTheStream(t *testing.T) {
	onEachKind(t, func(t *testing.T, kind string) {
		p := newTestListeners(t, nil)
		last := []byte{0xE0, 2, 0x8B, 0}
		p.broker.setScript(func(v *brokerConn) { v.answer(accept5); v.answer(last) }) // and closes
		d := p.arrive(kind, entry{})
		_, _ = d.Write(packet5("a"))
		if got, inOrder := d.ended(); !bytes.Equal(got, append(bytes.Clone(accept5), last...)) || !inOrder {
			t.Errorf("got % x, in order: %v", got, inOrder)
		}
		_ = d.Close()
		eventually(t, "the end", func() bool { return p.metric("turnout_session_ends_total", "cause", "upstream_end") == 1 })
		p.broker.setScript(func(v *brokerConn) {
			v.answer(accept5)
			_, _ = v.conn.Read(make([]byte, 1)) // a byte of the device, so that the CONNACK is there before
			_ = v.conn.(*net.TCPConn).SetLinger(0)
		})
		d = p.arrive(kind, entry{})
		_, _ = d.Write(packet5("a"))
		expect(t, d, accept5)
		_, _ = d.Write([]byte{0xC0, 0})
		if got, inOrder := d.ended(); len(got) > 0 || inOrder {
			t.Errorf("a reset: got % x, in order: %v", got, inOrder)
		}
		eventually(t, "the reset", func() bool { return p.metric("turnout_session_ends_total", "cause", "upstream_reset") == 1 })
	})
}

// TestProxyHeaderInFrontOfEachKind has the load balancer's word for the device's address, in one piece and byte by byte.
func TestProxyHeaderInFrontOfEachKind(t *testing.T) {
	for _, mode := range []string{ProxyAccept, ProxyRequire} {
		t.Run(mode, func(t *testing.T) {
			p := newTestListeners(t, func(l *ListenerConfig) { l.ProxyProtocol, l.Trusted = mode, []string{"127.0.0.0/8"} })
			two, err := proxyproto.HeaderProxyFromAddrs(2, &net.TCPAddr{IP: net.ParseIP("2001:db8::9"), Port: 4711}, &net.TCPAddr{IP: net.ParseIP("2001:db8::1"), Port: 2}).Format()
			if err != nil {
				t.Fatal(err)
			}
			for _, kind := range kinds {
				for _, h := range []struct{ header, remote string }{
					{"PROXY TCP4 192.0.2.9 192.0.2.1 4711 1883\r\n", "192.0.2.9:4711"},
					{string(two), "[2001:db8::9]:4711"},
				} {
					for _, byByte := range []bool{false, true} {
						d, at := p.join(t, kind, entry{header: []byte(h.header), byByte: byByte}, packet5("a"), accept5)
						eventually(t, "the session", func() bool { return p.gw.Sessions() == 1 })
						page, _ := p.gw.ListSessions(SessionFilter{}, 0, 10)
						if len(page) != 1 || page[0].Remote.String() != h.remote || page[0].Listener != kind {
							t.Errorf("%s: %+v, want %s", kind, page, h.remote)
						}
						_ = d.finish()
						eventually(t, "the end", at.isClosed)
						_, _ = d.ended()
						_ = d.Close()
						eventually(t, "no session", func() bool { return p.gw.sessions.Len() == 0 })
					}
				}
			}
		})
	}
}

// TestWebSocketFraming sends a CONNECT and what follows in every way that frames may be cut.
func TestWebSocketFraming(t *testing.T) {
	p := newTestListeners(t, nil)
	stream := append(packet5("a"), bytes.Repeat([]byte{0xC0, 0}, 50)...)
	want := stream[len(packet5("a")):]
	bin := func(fin bool, b []byte) []byte { return clientFrame(ws.OpBinary, fin, b) }
	cont := func(fin bool, b []byte) []byte { return clientFrame(ws.OpContinuation, fin, b) }
	ping := clientFrame(ws.OpPing, true, []byte("p"))
	each := func(fin bool, first func(bool, []byte) []byte) (out []byte) { // a frame for each byte
		for i, b := range stream {
			if i == 0 || fin {
				out = append(out, first(fin, []byte{b})...)
			} else {
				out = append(out, cont(i == len(stream)-1, []byte{b})...)
			}
		}
		return out
	}
	for _, tc := range []struct {
		name   string
		frames []byte
		pongs  bool
	}{
		{"one frame", bin(true, stream), false},
		{"a frame for each byte", each(true, bin), false},
		{"a fragment for each byte", each(false, bin), false},
		{"CONNECT and the rest", append(bin(true, packet5("a")), bin(true, want)...), false},
		{"across the end of CONNECT", append(bin(true, stream[:len(packet5("a"))+1]), bin(true, want[1:])...), false},
		{"empty frames", append(append(bin(true, nil), bin(false, nil)...), append(cont(false, stream), cont(true, nil)...)...), false},
		{"pings within a message", append(append(bin(false, stream[:3]), ping...), append(cont(false, stream[3:9]), append(bytes.Clone(ping), cont(true, stream[9:])...)...)...), true},
		{"a pong that nobody asked for", append(clientFrame(ws.OpPong, true, nil), bin(true, stream)...), false},
	} {
		for _, kind := range []string{"ws", "wss"} {
			for _, pace := range []string{"at once", "behind the upgrade", "byte by byte"} {
				t.Run(tc.name+", "+kind+", "+pace, func(t *testing.T) {
					seen := len(p.broker.seen())
					var f *wsDevice
					switch pace {
					case "behind the upgrade": // request and frames in one segment
						raw := p.dialTo(kind)
						if kind == "wss" {
							raw = secureClient(p.ca, raw)
						}
						_, _ = raw.Write(append(upgradeRequest("/mqtt", "mqtt", ""), tc.frames...))
						var err error
						if f, err = upgrade(readOnly{raw}, entry{}); err != nil {
							t.Fatal(err)
						}
						f.Conn = raw
					default:
						f = p.arrive(kind, entry{byByte: pace == "byte by byte"}).frames()
						e := entry{byByte: pace == "byte by byte"}
						if err := e.send(f.Conn, tc.frames); err != nil {
							t.Fatal(err)
						}
					}
					expect(t, f, accept5)
					v := p.broker.seen()[seen]
					eventually(t, "all bytes", func() bool { return len(v.got()) >= len(want) })
					if !bytes.Equal(v.got(), want) {
						t.Errorf("the broker got % x", v.got())
					}
					v.answer([]byte{0xD0, 0}) // frames of the answer come behind the pongs
					expect(t, f, []byte{0xD0, 0})
					if (len(f.pongs) > 0) != tc.pongs || tc.pongs && string(f.pongs[0]) != "p" {
						t.Errorf("pongs %q", f.pongs)
					}
					_ = f.Close()
					eventually(t, "the end", v.isClosed)
				})
			}
		}
	}
}

// readOnly swallows what is written.
type readOnly struct{ net.Conn }

func (readOnly) Write(p []byte) (int, error) { return len(p), nil }

// TestPingDuringRelay pings while bytes go both ways, also with a peer that does not read for a while.
func TestPingDuringRelay(t *testing.T) {
	onEachKind(t, func(t *testing.T, kind string) {
		if !strings.HasPrefix(kind, "ws") {
			return
		}
		p := newTestListeners(t, nil)
		d, v := p.join(t, kind, entry{}, packet5("a"), accept5)
		f := d.frames()
		const n = 200
		for i := range n {
			_, _ = d.Write([]byte{0xC0, 0})
			_, _ = f.Conn.Write(clientFrame(ws.OpPing, true, []byte{byte(i)}))
			v.answer([]byte{0xD0, 0})
			expect(t, d, []byte{0xD0, 0})
		}
		eventually(t, "all PINGREQs", func() bool { return len(v.got()) == 2*n })
		v.answer([]byte{0xD0, 0})
		expect(t, d, []byte{0xD0, 0})
		eventually(t, "the last pong", func() bool {
			v.answer([]byte{0xD0, 0})
			expect(t, d, []byte{0xD0, 0})
			return len(f.pongs) > 0 && f.pongs[len(f.pongs)-1][0] == n-1
		})
	})
}

// TestViolationDuringTheSession breaks the rules of frames in the relay: the close frame says why, and the broker sees a connection that broke, not
// one that ended in order.
func TestViolationDuringTheSession(t *testing.T) {
	t.Parallel()
	p := newTestListeners(t, nil)
	for _, tc := range []struct {
		name  string
		frame []byte
		code  ws.StatusCode
		cause string
	}{
		{"text", clientFrame(ws.OpText, true, []byte("hello")), ws.StatusUnsupportedData, "ws_text"},
		{"unmasked", ws.MustCompileFrame(ws.NewBinaryFrame([]byte{0xC0, 0})), ws.StatusProtocolError, "ws_unmasked"},
		{"reserved bit", append([]byte{0xC2}, clientFrame(ws.OpBinary, true, []byte{0xC0, 0})[1:]...), ws.StatusProtocolError, "ws_reserved"},
		{"long ping", clientFrame(ws.OpPing, true, make([]byte, 126)), ws.StatusProtocolError, "ws_control"},
		{"too long", append([]byte{0x82, 0xFF, 0, 0, 0, 0, 0x10, 0, 0, 5}, 0, 0, 0, 0), ws.StatusMessageTooBig, "ws_oversized"},
		{"continuation of nothing", clientFrame(ws.OpContinuation, true, []byte{0xC0}), ws.StatusProtocolError, "ws_continuation"},
	} {
		for _, kind := range []string{"ws", "wss"} {
			t.Run(tc.name+", "+kind, func(t *testing.T) {
				d, v := p.join(t, kind, entry{}, packet5("a"), accept5)
				_, _ = d.Write([]byte{0xC0, 0})
				_, _ = d.frames().Conn.Write(tc.frame)
				got, _ := io.ReadAll(d)
				if len(got) > 0 || d.frames().closedWith() != tc.code {
					t.Errorf("got % x, closed with %d, want %d", got, d.frames().closedWith(), tc.code)
				}
				eventually(t, "the end at the broker", v.isClosed)
				if !bytes.Equal(v.got(), []byte{0xC0, 0}) {
					t.Errorf("the broker got % x", v.got())
				}
				eventually(t, "no session", func() bool { return p.gw.sessions.Len() == 0 })
			})
		}
		if n := p.metric("turnout_session_ends_total", "cause", tc.cause); n != 2 {
			t.Errorf("%v sessions ended by %s", n, tc.cause)
		}
	}
}

// TestViolationWhileANodeIsAsked breaks the rules of frames between CONNECT and CONNACK: its reason is counted as it is before the CONNECT.
func TestViolationWhileANodeIsAsked(t *testing.T) {
	p := newTestListeners(t, nil)
	p.broker.setScript((*brokerConn).drain) // never answers
	d := p.arrive("ws", entry{})
	_, _ = d.Write(packet5("a"))
	eventually(t, "CONNECT", func() bool { return len(p.broker.seen()) == 1 })
	_, _ = d.frames().Conn.Write(clientFrame(ws.OpText, true, []byte("hello")))
	got, _ := io.ReadAll(d)
	if len(got) > 0 || d.frames().closedWith() != ws.StatusUnsupportedData {
		t.Errorf("got % x, closed with %d", got, d.frames().closedWith())
	}
	eventually(t, "its result", func() bool { return p.results("ws_text")+p.results("hangup") == 1 })
	if p.results("ws_text") != 1 {
		t.Error("counted as hangup, want ws_text")
	}
	v := p.broker.seen()[0]
	eventually(t, "the end at the broker", v.isClosed)
	if !bytes.Equal(v.got(), []byte{0xE0, 0}) {
		t.Errorf("the broker got % x, want DISCONNECT", v.got())
	}
}

// TestRefusedOverEachKind gives the CONNACK of a refusal and then an end in order, also to a device that goes on sending.
func TestRefusedOverEachKind(t *testing.T) {
	p := newTestListeners(t, nil)
	p.ChangeDevice(fsm.DeviceChange{Key: "blocked", Blocked: ptr(true)})
	for _, kind := range kinds {
		for _, more := range []int{0, 20_000} {
			d := p.arrive(kind, entry{})
			_, _ = d.Write(append(packet5("blocked"), bytes.Repeat([]byte{0xC0, 0}, more)...))
			if got, inOrder := d.ended(); !bytes.Equal(got, []byte{0x20, 3, 0, 0x8A, 0}) || !inOrder {
				t.Errorf("%s: got % x, in order: %v", kind, got, inOrder)
			}
			_ = d.Close()
		}
	}
	eventually(t, "results", func() bool { return p.results("blocked") == 2*len(kinds) })
	if n := len(p.broker.seen()); n != 0 {
		t.Errorf("a broker heard of %d of them", n)
	}
}

// TestCloseFrameBeforeTheAnswer is a device that leaves in order before the node has answered: the node sees an end, and nothing is left.
func TestCloseFrameBeforeTheAnswer(t *testing.T) {
	p := newTestListeners(t, nil)
	answer := make(chan struct{})
	p.broker.setScript(func(v *brokerConn) { <-answer; v.accept() })
	for _, kind := range []string{"ws", "wss"} {
		d := p.arrive(kind, entry{frames: rand.New(rand.NewPCG(1, 2))})
		seen := len(p.broker.seen())
		_, _ = d.Write(packet5("a"))
		eventually(t, "CONNECT", func() bool { return len(p.broker.seen()) == seen+1 })
		_ = d.finish()
		if got, _ := d.ended(); len(got) > 0 || d.frames().closedWith() != ws.StatusNormalClosure {
			t.Errorf("got % x, closed with %d", got, d.frames().closedWith())
		}
		answer <- struct{}{}
		eventually(t, "the end at the broker", p.broker.seen()[seen].isClosed)
		_ = d.Close()
		eventually(t, "nothing left", func() bool { return p.gw.sessions.Len() == 0 && p.gw.pendingCount.Load() == 0 })
	}
}

// TestUpgradeThenSilence is closed at the deadline like everybody else.
func TestUpgradeThenSilence(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "devices")
	cfg := everyKind(ca, nil)
	cfg.ConnectTimeout = 3 * time.Second // for handshake and upgrade as well
	w, b := oneCluster(t, cfg)
	p := &testListeners{testGateway: w, broker: b, ca: ca}
	for i, kind := range []string{"ws", "wss"} {
		d := p.arrive(kind, entry{})
		_, _ = d.Write(packet5("a")[:5])
		if got, _ := d.ended(); len(got) > 0 {
			t.Errorf("%s: got % x", kind, got)
		}
		eventually(t, "timeout", func() bool { return p.results("timeout") == i+1 })
	}
}
