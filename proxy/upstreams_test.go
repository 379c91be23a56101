package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// secureBroker is a broker behind TLS with a certificate of an authority.
func secureBroker(t testing.TB, name string, ca *authority, cert x509.Certificate) *broker {
	pair := ca.issue(&cert)
	return newBrokerBehind(t, name, func(ln net.Listener) net.Listener {
		return tls.NewListener(ln, &tls.Config{Certificates: []tls.Certificate{pair}})
	})
}

// upstreamWorld is a gateway with every kind of listener in front of these brokers, by the order of names.
func gatewayToBrokers(t testing.TB, edit func(*fsm.ClusterSpec), brokers ...*broker) *testListeners {
	t.Helper()
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	var nodes []fsm.NodeChange
	for _, b := range brokers {
		nodes = append(nodes, b.change())
	}
	tb.AddCluster("west", 1, nodes...)
	tb.EditSpec(edit)
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	ca := newAuthority(t, "devices")
	return &testListeners{testGateway: newTestGateway(t, tb, everyKind(ca, nil)), broker: brokers[0], ca: ca}
}

func loopback() x509.Certificate {
	return x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
}

// TestUpstreamTLS carries sessions of each kind to a broker behind TLS, with and without a PROXY header in front of it.
func TestUpstreamTLS(t *testing.T) {
	site := newAuthority(t, "site")
	caFile := "file:" + site.write("ca.pem", "CERTIFICATE", site.pair.Certificate[0])
	for _, header := range []string{fsm.ProxyNone, fsm.ProxyV2} {
		t.Run("header "+header, func(t *testing.T) {
			pair := site.issue(ptr(loopback()))
			b := newBrokerBehind(t, "w1", func(ln net.Listener) net.Listener {
				if header == fsm.ProxyV2 {
					ln = headers(ln)
				}
				return tls.NewListener(ln, &tls.Config{Certificates: []tls.Certificate{pair}})
			})
			p := gatewayToBrokers(t, func(s *fsm.ClusterSpec) {
				s.TLS, s.ProxyProtocol = &fsm.UpstreamTLS{CA: caFile, HandOver: usesMovableTLS(t)}, header
			}, b)
			for _, kind := range kinds {
				d, v := p.join(t, kind, entry{}, packet5("a"), accept5)
				if header == fsm.ProxyV2 {
					under := &brokerConn{conn: v.conn.(*tls.Conn).NetConn()}
					if h, _, _, _ := under.said(t); h.SourceAddr.String() != d.tcp.LocalAddr().String() {
						t.Errorf("%s: the broker heard of %s", kind, h.SourceAddr)
					}
				}
				big := append([]byte{0x30, 0xFF, 0xFF, 0x3F}, bytes.Repeat([]byte("x"), 1<<20-1)...)
				go func() { _, _ = d.Write(big) }()
				eventually(t, "a large PUBLISH", func() bool { v.mu.Lock(); defer v.mu.Unlock(); return len(v.after) == len(big) })
				go v.answer(big)
				expect(t, d, big)
				_ = d.finish()
				eventually(t, "the end at the broker", v.isClosed)
				if v.reset {
					t.Errorf("%s: the end became a break", kind)
				}
				_ = d.Close()
			}
			eventually(t, "no session", func() bool { return p.gw.sessions.Len() == 0 })
		})
	}
}

// TestUpstreamTLSFails lets the first node of a device fail in the handshake: it is counted as such and the next node serves.
func TestUpstreamTLSFails(t *testing.T) {
	site, other := newAuthority(t, "site"), newAuthority(t, "other")
	caFile := "file:" + site.write("ca.pem", "CERTIFICATE", site.pair.Certificate[0])
	for _, tc := range []struct {
		name string
		bad  func(t *testing.T) *broker
	}{
		{"wrong authority", func(t *testing.T) *broker { return secureBroker(t, "w1", other, loopback()) }},
		{"wrong name", func(t *testing.T) *broker {
			return secureBroker(t, "w1", site, x509.Certificate{DNSNames: []string{"mqtt.example.com"}})
		}},
		{"expired", func(t *testing.T) *broker {
			c := loopback()
			c.NotAfter = time.Now().Add(-time.Minute)
			return secureBroker(t, "w1", site, c)
		}},
		{"no TLS", func(t *testing.T) *broker {
			return newBrokerBehind(t, "w1", func(ln net.Listener) net.Listener { return greeter{ln} })
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bad, good := tc.bad(t), secureBroker(t, "w2", site, loopback())
			p := gatewayToBrokers(t, func(s *fsm.ClusterSpec) { s.TLS = &fsm.UpstreamTLS{CA: caFile} }, bad, good)
			key := p.keyAt("west", "w1")
			p.connect(packet5(key), accept5)
			if n := p.attempts(attemptTLS); n != 1 || p.attempts(attemptAccepted) != 1 {
				t.Errorf("%d attempts failed in TLS", n)
			}
			if len(bad.seen()) != 0 || !slices.Equal(good.ids(), []string{key}) {
				t.Errorf("CONNECTs at %v and %v", bad.ids(), good.ids())
			}
		})
	}
	t.Run("authorities that can't be read", func(t *testing.T) {
		b := secureBroker(t, "w1", site, loopback())
		p := gatewayToBrokers(t, func(s *fsm.ClusterSpec) { s.TLS = &fsm.UpstreamTLS{CA: "env:TURNOUT_NOT_SET"} }, b)
		p.connect(packet5("a"), []byte{0x20, 3, 0, 0x88, 0})
		if p.attempts(attemptTLS) != 1 || len(b.seen()) != 0 {
			t.Errorf("%d attempts failed in TLS", p.attempts(attemptTLS))
		}
	})
	t.Run("insecure", func(t *testing.T) {
		b := secureBroker(t, "w1", other, loopback())
		p := gatewayToBrokers(t, func(s *fsm.ClusterSpec) { s.TLS = &fsm.UpstreamTLS{Insecure: true} }, b)
		p.connect(packet5("a"), accept5)
	})
	t.Run("server name", func(t *testing.T) {
		b := secureBroker(t, "w1", site, x509.Certificate{DNSNames: []string{"mqtt.example.com"}})
		p := gatewayToBrokers(t, func(s *fsm.ClusterSpec) { s.TLS = &fsm.UpstreamTLS{CA: caFile, ServerName: "mqtt.example.com"} }, b)
		p.connect(packet5("a"), accept5)
	})
}

// greeter speaks first, and not TLS.
type greeter struct{ net.Listener }

// Accept implements net.Listener.
func (g greeter) Accept() (net.Conn, error) {
	c, err := g.Listener.Accept()
	if err == nil {
		_, _ = c.Write([]byte("220 smtp.example.com ready\r\n"))
	}
	return c, err
}

// TestSilentNodeBehindTLS takes the connection and never says hello: the attempt ends like any other without an answer.
func TestSilentNodeBehindTLS(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	site := newAuthority(t, "site")
	good := secureBroker(t, "w2", site, loopback())
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	tb.AddCluster("west", 1, tables.Up("w1", ln.Addr().String()), good.change())
	tb.EditSpec(func(s *fsm.ClusterSpec) { s.TLS = &fsm.UpstreamTLS{Insecure: true} })
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	cfg := testConfig()
	cfg.ConnackTimeout = 3 * time.Second // also of the node that answers
	w := newTestGateway(t, tb, cfg)
	w.connect(packet5(w.keyAt("west", "w1")), accept5)
	if w.attempts(attemptTLS)+w.attempts(attemptTimeout) != 1 || w.metric("turnout_nodes_cooling") != 1 {
		t.Errorf("%d in TLS, %d late, %v cooling", w.attempts(attemptTLS), w.attempts(attemptTimeout), w.metric("turnout_nodes_cooling"))
	}
	eventually(t, "no handshake left", func() bool { return w.metric("turnout_tls_handshakes") == 0 })
}

// TestNamesAreResolved has a node under a name, and one under a name that nobody knows.
func TestNamesAreResolved(t *testing.T) {
	b := newBroker(t, "w1")
	_, port, err := net.SplitHostPort(b.addr())
	if err != nil {
		t.Fatal(err)
	}
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	tb.AddCluster("west", 1, tables.Up("w1", net.JoinHostPort("localhost", port)), tables.Up("w2", "no-such-host.invalid:1883"))
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	w := newTestGateway(t, tb, testConfig())
	for range 3 {
		w.connect(packet5(w.keyAt("west", "w1")), accept5)
	}
	w.connect(packet5(w.keyAt("west", "w2")), accept5)
	if w.attempts(attemptAccepted) != 4 || w.attempts(attemptDial) != 1 {
		t.Errorf("%d accepted, %d dials failed", w.attempts(attemptAccepted), w.attempts(attemptDial))
	}
	// A device that is gone before the name is known leaves nothing behind.
	for range 20 {
		c := w.dial()
		_, _ = c.Write(packet5("a"))
		_ = c.(*net.TCPConn).SetLinger(0)
		_ = c.Close()
	}
	eventually(t, "nothing left", func() bool { return w.gw.pendingCount.Load() == 0 && w.gw.Sessions() <= 4 })
}

// TestCloseEndsLookups closes a gateway while it looks up a name: nothing of it runs on behind Close.
func TestCloseEndsLookups(t *testing.T) {
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	tb.AddCluster("west", 1, tables.Up("w1", "hangs.example.com:1883"))
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	w := newTestGateway(t, tb, testConfig())
	var begun, ended atomic.Bool
	w.gw.brokers.Names.Lookup = func(ctx context.Context, _ string) ([]netip.Addr, error) {
		begun.Store(true)
		defer ended.Store(true)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	w.onLanes(func(*loopState) {}) // which see it from here on
	c := w.dial()
	_, _ = c.Write(packet5("a"))
	eventually(t, "a lookup", begun.Load)
	if err := w.gw.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !ended.Load() {
		t.Error("a lookup goes on behind Close")
	}
}

// TestNotMQTTBehindConnect relays what is not MQTT any more, and no longer counts its packets.
func TestNotMQTTBehindConnect(t *testing.T) {
	onEachKind(t, func(t *testing.T, kind string) {
		p := newTestListeners(t, nil)
		d, v := p.join(t, kind, entry{}, packet5("a"), accept5)
		good := []byte{0xC0, 0, 0x30, 3, 0, 1, 't'}
		junk := append([]byte{0xC0, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF}, bytes.Repeat([]byte{0xC0, 0}, 5000)...)
		_, _ = d.Write(append(bytes.Clone(good), junk...))
		eventually(t, "all of it", func() bool { return len(v.got()) == len(good)+len(junk) })
		v.answer(append([]byte{0xD0, 0}, junk...))
		expect(t, d, append([]byte{0xD0, 0}, junk...))
		for _, want := range []struct {
			direction, typ string
			n              float64
		}{{"from_device", "pingreq", 1}, {"from_device", "publish", 1}, {"to_device", "pingresp", 1}, {"to_device", "connack", 1}, {"to_device", "pingreq", 0}} {
			if n := p.metric("turnout_relayed_packets_total", "cluster", "west", "direction", want.direction, "type", want.typ); n != want.n {
				t.Errorf("%v %s %s", n, want.direction, want.typ)
			}
		}
		if n := p.metric("turnout_relayed_bytes_total", "cluster", "west", "direction", "from_device"); n != float64(len(good)+len(junk)) {
			t.Errorf("%v bytes from the device", n)
		}
		for typ, want := range map[string]int{"publish": 5, "pingreq": 2 + 5, "other": len(junk) - 5} { // junk begins as a PINGREQ
			if n := p.metric("turnout_relayed_bytes_total", "direction", "from_device", "type", typ); n != float64(want) {
				t.Errorf("%v bytes of %s, want %d", n, typ, want)
			}
		}
		// It can only be closed without a word.
		page, _ := p.gw.ListSessions(SessionFilter{}, 0, 1)
		if !p.gw.CloseSession(page[0].ID, fsm.CloseDisconnect, CloseAsked) {
			t.Error("no such session")
		}
		if got, _ := d.ended(); len(got) > 0 {
			t.Errorf("the device got % x", got)
		}
		eventually(t, "the count", func() bool {
			return p.metric("turnout_sessions_closed_total", "reason", "closed", "boundary", "no") == 1
		})
		eventually(t, "the end at the broker", v.isClosed)
		if got := v.got(); !bytes.HasSuffix(got, []byte{0xC0, 0}) {
			t.Errorf("the broker got % x at last", got[len(got)-2:])
		}
	})
}

// TestTalliesByCluster counts what goes to two clusters and what of it is left when one is removed.
func TestTalliesByCluster(t *testing.T) {
	west, east := newBroker(t, "w1"), newBroker(t, "e1")
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	tb.AddCluster("west", 1, west.change())
	tb.AddCluster("east", 1, east.change())
	tb.Assign("a", "west")
	tb.Assign("b", "east")
	w := newTestGateway(t, tb, testConfig())
	count := func(cluster, direction, typ string) float64 {
		return w.metric("turnout_relayed_packets_total", "cluster", cluster, "direction", direction, "type", typ)
	}
	publish := mqtt.AppendPublish(nil, mqtt.V5, mqtt.Publish{Topic: []byte("t"), Payload: make([]byte, 300)})
	for _, id := range []string{"a", "b", "b"} {
		c := w.connect(packet5(id), accept5)
		_, _ = c.Write(publish)
		_, _ = c.Write([]byte{0xE0, 0})
		_ = c.(*net.TCPConn).CloseWrite()
		expectEnd(t, c, nil)
	}
	eventually(t, "the ends", func() bool { return w.gw.sessions.Len() == 0 })
	for cluster, n := range map[string]float64{"west": 1, "east": 2} {
		for _, of := range [][2]string{{"from_device", "publish"}, {"from_device", "disconnect"}, {"to_device", "connack"}} {
			if got := count(cluster, of[0], of[1]); got != n {
				t.Errorf("%s: %v of %v", cluster, got, of)
			}
		}
		if got := w.metric("turnout_relayed_bytes_total", "cluster", cluster, "direction", "from_device"); got != n*float64(len(publish)+2) {
			t.Errorf("%s: %v bytes", cluster, got)
		}
	}
	tb.Write(&fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "b", Cluster: ptr(fsm.ClusterName("west"))}}})
	tb.Write(&fsm.RemoveCluster{Name: "east"})
	if got := count("removed", "from_device", "publish"); got != 2 || count("east", "from_device", "publish") != 0 {
		t.Errorf("%v of a cluster that is gone", got)
	}
}
