package proxy

import (
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// withPassword makes a CONNECT of 5.0 with a user name and a password.
func withPassword(id, user, password string) []byte {
	return connectPacket("MQTT", 5, 0xC2, []byte{0}, field(id), field(user), field(password))
}

// failingFleet is a gateway with clusters that fail in every way.
func failingFleet(t *testing.T, ca *authority, cfg Config) *testGateway {
	t.Helper()
	strict, closing, slow, stopped := newBroker(t, "n1"), newBroker(t, "n1"), newBroker(t, "n1"), newBroker(t, "n1")
	strict.setScript(func(v *brokerConn) {
		if string(v.c.Password) == "right" {
			v.accept()
			return
		}
		v.answer([]byte{0x20, 3, 0, 0x86, 0})
		v.drain()
	})
	closing.setScript(func(*brokerConn) {})
	slow.setScript((*brokerConn).drain)
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	for name, b := range map[fsm.ClusterName]*broker{"strict": strict, "closing": closing, "slow": slow, "stopped": stopped, "secure": strict, "unread": strict} {
		w.AddCluster(name, 1, b.change())
		w.Assign("in-"+fsm.DeviceKey(name), name)
	}
	stopped.stop()
	for name, trust := range map[fsm.ClusterName]*fsm.UpstreamTLS{"secure": {}, "unread": {CA: "file:" + filepath.Join(t.TempDir(), "missing.pem")}} {
		spec := w.Topology().Cluster(name).Spec
		spec.TLS = trust
		w.Write(&fsm.PutCluster{Name: name, Spec: spec})
	}
	w.Assign("blocked", "strict")
	w.ChangeDevice(fsm.DeviceChange{Key: "blocked", Blocked: ptr(true)})
	w.AddCluster("empty", 1)
	w.Assign("in-empty", "empty")
	return newTestGateway(t, w, cfg)
}

// TestWhyDevicesFail lets a device fail in every way that docs/reference/refusals.md lists, and reads the cause in the connection log.
func TestWhyDevicesFail(t *testing.T) {
	t.Parallel()
	ca, other := newAuthority(t, "devices"), newAuthority(t, "strangers")
	cert, key := ca.server(time.Time{})
	caFile := ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	cfg := testConfig()
	cfg.Listeners = append(cfg.Listeners,
		ListenerConfig{Name: "tls", Address: "127.0.0.1:0", TLS: &TLSConfig{CertFile: cert, KeyFile: key, MinVersion: "1.3"}},
		ListenerConfig{Name: "mtls", Address: "127.0.0.1:0", TLS: &TLSConfig{CertFile: cert, KeyFile: key, ClientCAFile: caFile}},
		ListenerConfig{Name: "ws", Address: "127.0.0.1:0", WebSocketPath: "/mqtt"},
		ListenerConfig{Name: "proxy", Address: "127.0.0.1:0", ProxyProtocol: ProxyRequire, Trusted: []string{"127.0.0.0/8"}})
	g := failingFleet(t, ca, cfg)
	hasty := cfg
	hasty.ConnectWait, hasty.ConnectTimeout, hasty.ConnackTimeout = 100*time.Millisecond, 100*time.Millisecond, 50*time.Millisecond
	impatient := failingFleet(t, ca, hasty)

	secure := func(c *tls.Config) func(net.Conn) {
		return func(raw net.Conn) {
			if c.RootCAs == nil {
				c.InsecureSkipVerify = true
			}
			c.ServerName = "mqtt.example.com"
			d := tls.Client(raw, c)
			_, _ = d.Write(packet5("a"))
			_, _ = d.Read(make([]byte, 1)) // TLS 1.3: the answer to the certificate comes with the first read
		}
	}
	showing := func(c tls.Certificate) *tls.Config {
		return &tls.Config{GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c, nil }}
	}
	send := func(b []byte) func(net.Conn) { return func(c net.Conn) { _, _ = c.Write(b) } }
	for _, w := range []struct {
		name     string
		gateway  *testGateway
		listener string
		device   func(net.Conn)
		client   string // its client identifier, if the gateway comes to know it
		reason   string
		says     string
	}{
		{"unknown", g, "mqtt", send(packet5("nobody")), "nobody", "unknown_device", "the policy refuses unknown devices"},
		{"blocked", g, "mqtt", send(packet5("blocked")), "blocked", "blocked", "an operator blocked the device"},
		{"wrong password", g, "mqtt", send(withPassword("in-strict", "bob", "hush-hush")), "in-strict", "broker_refused", "n1: bad user name or password (0x86)"},
		{"node down", g, "mqtt", send(packet5("in-stopped")), "in-stopped", "unavailable", "n1: "},
		{"broker closes", g, "mqtt", send(packet5("in-closing")), "in-closing", "broker_closed", "its log has the reason"},
		{"broker without TLS", g, "mqtt", send(packet5("in-secure")), "in-secure", "unavailable", "TLS"},
		{"authority file missing", g, "mqtt", send(packet5("in-unread")), "in-unread", "unavailable", "missing.pem"},
		{"cluster without nodes", g, "mqtt", send(packet5("in-empty")), "in-empty", "no_node", "no node with an address"},
		{"key too long", g, "mqtt", send(packet5(strings.Repeat("k", 300))), strings.Repeat("k", 256), "key_too_long", "longer than 256 bytes"},
		{"not MQTT", g, "mqtt", send([]byte("GET / HTTP/1.1\r\n\r\n")), "", "not_mqtt", "does not speak MQTT"},
		{"old version of MQTT", g, "mqtt", send(connectPacket("MQTT", 9, 2, nil, field("a"))), "", "bad_level", "unknown version of MQTT"},
		{"plain at a TLS port", g, "tls", send(packet5("a")), "", "tls_handshake", "does not speak TLS on a TLS port"},
		{"PROXY 1 at a TLS port", g, "tls", send([]byte("PROXY UNKNOWN\r\n")), "", "tls_handshake", "sent a PROXY header"},
		{"PROXY 2 at a TLS port", g, "mtls", send([]byte("\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00")), "", "tls_handshake", "sent a PROXY header"},
		{"old TLS", g, "tls", secure(&tls.Config{MaxVersion: tls.VersionTLS12}), "", "tls_handshake", "TLS versions"},
		{"distrusts the gateway", g, "tls", secure(&tls.Config{RootCAs: other.roots()}), "", "tls_handshake", "does not trust the certificate of this gateway"},
		{"no certificate", g, "mtls", secure(&tls.Config{}), "", "tls_handshake", "sent no certificate"},
		{"expired certificate", g, "mtls", secure(showing(ca.client("old", time.Now().Add(-time.Minute)))), "", "tls_handshake", "has expired"},
		{"certificate of others", g, "mtls", secure(showing(other.client("odd", time.Time{}))), "", "tls_handshake", "client_ca_file"},
		{"wrong path", g, "ws", send([]byte("GET /other HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n" +
			"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n")), "", "ws_path", "another path than websocket_path"},
		{"no PROXY header", g, "proxy", send(packet5("a")), "", "proxy_header", "proxy_protocol"},
		{"half a CONNECT", impatient, "mqtt", send(packet5("a")[:5]), "", "timeout", "connect_wait"},
		{"slow broker", impatient, "mqtt", send(packet5("in-slow")), "in-slow", "unavailable", "n1: "},
	} {
		t.Run(w.name, func(t *testing.T) {
			began := time.Now()
			c := w.gateway.dialTo(w.listener)
			w.device(c)
			_, _ = io.Copy(io.Discard, c) // until the gateway ends it
			_ = c.Close()
			var got []connlog.Entry
			eventually(t, "the entry", func() bool {
				got, _ = w.gateway.gw.Connections().List(connlog.Filter{Event: connlog.Refused, Reason: w.reason, ClientID: w.client, Since: began.Add(-time.Second)}, 1)
				return len(got) == 1 && strings.Contains(got[0].Text, w.says) && got[0].Listener == w.listener
			})
			if e := got[0]; e.ClientID != w.client || !e.Source.IsValid() || strings.Contains(e.Text, "hush") {
				t.Errorf("%+v", e)
			}
		})
	}
}

// TestSessionInConnectionLog: the log has the beginning and the end of a session.
func TestSessionInConnectionLog(t *testing.T) {
	t.Parallel()
	g := failingFleet(t, newAuthority(t, "a"), testConfig())
	c := g.connect(withPassword("in-strict", "bob", "right"), accept5)
	_, _ = c.Write([]byte{0xE0, 0})
	_ = c.Close()
	var got []connlog.Entry
	eventually(t, "both entries", func() bool {
		got, _ = g.gw.Connections().List(connlog.Filter{Device: "in-strict", Username: "bob"}, 10)
		return len(got) == 2
	})
	end, begin := got[0], got[1]
	if begin.Event != connlog.Connected || end.Event != connlog.Ended || end.Cluster != "strict" || end.Node != "n1" || begin.Node != "n1" || end.Protocol != "5.0" || end.Text == "" {
		t.Errorf("%+v\n%+v", begin, end)
	}
}

// TestWithoutConnectionLog: a gateway without the log serves and refuses devices all the same.
func TestWithoutConnectionLog(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectionLogBytes = 0
	g := failingFleet(t, newAuthority(t, "a"), cfg)
	_ = g.connect(withPassword("in-strict", "bob", "right"), accept5).Close()
	expectEnd(t, g.connect(packet5("nobody"), []byte{0x20, 3, 0, 0x87, 0}), nil)
	if g.gw.Connections() != nil {
		t.Error("there is a log")
	}
}

// TestEveryReasonHasAText: nobody has to guess what a reason means.
func TestEveryReasonHasAText(t *testing.T) {
	manual, err := os.ReadFile("../docs/reference/refusals.md")
	if err != nil {
		t.Fatal(err)
	}
	quiet := []result{resultAccepted, resultProbe, resultShuttingDown}
	for _, r := range results() {
		if refusalTexts[r] == "" && !slices.Contains(quiet, r) {
			t.Errorf("%s has no text", r)
		}
		if r != resultAccepted && !strings.Contains(string(manual), "`"+string(r)+"`") {
			t.Errorf("docs/reference/refusals.md does not explain %s", r)
		}
	}
	for _, c := range relay.Causes() {
		if endTexts[c] == "" {
			t.Errorf("%s has no text", c)
		}
	}
	if got := cause.Refusal(4, false, ""); got != "bad user name or password (4)" {
		t.Error(got)
	}
	if got := cause.Refusal(0xEE, true, "a\x1b[2Jb"); got != `unknown code (0xEE): "a\x1b[2Jb"` {
		t.Error(got)
	}
}
