package proxy

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func secureClient(ca *authority, raw net.Conn) *tls.Conn {
	return tls.Client(raw, &tls.Config{RootCAs: ca.roots(), ServerName: "mqtt.example.com"})
}

// headers wraps a broker's listener so that each connection must begin with a PROXY header.
func headers(ln net.Listener) net.Listener {
	return &proxyproto.Listener{Listener: ln, ReadHeaderTimeout: patience, ConnPolicy: func(proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) { return proxyproto.REQUIRE, nil }}
}

// said is the header that a visit began with, and what is in its TLVs.
func (v *brokerConn) said(t *testing.T) (h *proxyproto.Header, sni, cn, version string) {
	t.Helper()
	c, ok := v.conn.(*proxyproto.Conn)
	if !ok || c.ProxyHeader() == nil {
		t.Fatal("the broker got no PROXY header")
	}
	h = c.ProxyHeader()
	list, err := h.TLVs()
	if err != nil {
		t.Fatal(err)
	}
	for _, tlv := range list {
		switch tlv.Type {
		case proxyproto.PP2_TYPE_AUTHORITY:
			sni = string(tlv.Value)
		case proxyproto.PP2_TYPE_SSL:
			ssl, err := tlvparse.SSL(tlv)
			cn, _ = ssl.ClientCN()
			if named := cn != ""; err != nil || !ssl.ClientSSL() || ssl.Verified() != named || ssl.ClientCertSess() != named {
				t.Fatalf("SSL TLV: %v, verified %v, common name %q", err, ssl.Verified(), cn)
			}
			version, _ = ssl.SSLVersion()
		}
	}
	return h, sni, cn, version
}

// TestClientAuth goes through what devices may show, and what the broker hears of it.
func TestClientAuth(t *testing.T) {
	ca, other := newAuthority(t, "devices"), newAuthority(t, "strangers")
	caFile := ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	for _, auth := range []string{"off", "optional", "require"} {
		cfg := everyKind(ca, func(l *ListenerConfig) {
			if l.TLS != nil {
				l.TLS.ClientAuth = auth
				if auth != "off" {
					l.TLS.ClientCAFile = caFile
				}
			}
		})
		b := newBrokerBehind(t, "w1", headers)
		tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
		tb.AddCluster("west", 1, b.change())
		spec := tb.Topology().Cluster("west").Spec
		spec.ProxyProtocol = fsm.ProxyV2
		tb.Write(&fsm.PutCluster{Name: "west", Spec: spec})
		tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
		p := &testListeners{testGateway: newTestGateway(t, tb, cfg), broker: b, ca: ca}
		failures := 0
		for _, tc := range []struct {
			name string
			show []tls.Certificate
			sni  string
			from string // client_auth from which on the device is turned away; "" never
			cn   string
		}{
			{"none", nil, "mqtt.example.com", "require", ""},
			{"none, no SNI", nil, "", "require", ""},
			{"good", []tls.Certificate{ca.client("meter-7", time.Time{})}, "mqtt.example.com", "", "meter-7"},
			{"expired", []tls.Certificate{ca.client("meter-7", time.Now().Add(-time.Minute))}, "mqtt.example.com", "optional", ""},
			{"of another authority", []tls.Certificate{other.client("meter-7", time.Time{})}, "mqtt.example.com", "optional", ""},
		} {
			for _, kind := range []string{"tls", "wss"} {
				for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
					t.Run(auth+", "+tc.name+", "+kind+", "+tls.VersionName(version), func(t *testing.T) {
						c := &tls.Config{RootCAs: ca.roots(), ServerName: tc.sni, MaxVersion: version}
						if tc.sni == "" {
							c = &tls.Config{InsecureSkipVerify: true, MaxVersion: version}
						}
						c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
							if len(tc.show) == 0 {
								return &tls.Certificate{}, nil
							}
							return &tc.show[0], nil // whatever the gateway would like
						}
						seen := len(b.seen())
						d, err := p.come(kind, entry{tls: c})
						if tc.from == auth || tc.from == "optional" && auth == "require" {
							if err == nil { // TLS 1.3: the answer to the certificate comes with the first read
								_, _ = d.Write(packet5("a"))
								_, err = d.Read(make([]byte, 1))
							}
							if err == nil || errors.Is(err, os.ErrDeadlineExceeded) || len(b.seen()) != seen {
								t.Errorf("was let in: %v", err)
							}
							failures++
							eventually(t, "its result", func() bool { return p.results("tls_handshake") == failures })
							return
						}
						if err != nil {
							t.Fatal(err)
						}
						_, _ = d.Write(packet5("a"))
						expect(t, d, accept5)
						h, sni, cn, name := b.seen()[seen].said(t)
						want := tc.cn
						if auth == "off" {
							want = ""
						}
						if cn != want || sni != tc.sni || h.SourceAddr.String() != d.tcp.LocalAddr().String() || h.DestinationAddr.String() != d.tcp.RemoteAddr().String() {
							t.Errorf("the broker heard of %q at %s for %q through %s", cn, h.SourceAddr, sni, h.DestinationAddr)
						}
						if wantName := map[uint16]string{tls.VersionTLS12: "TLSv1.2", tls.VersionTLS13: "TLSv1.3"}[version]; name != wantName {
							t.Errorf("TLS version %q", name)
						}
					})
				}
			}
		}
	}
}

// TestReloadKeepsSessions changes the certificate under live sessions: they stay, new ones see the new one, and what can't be read changes nothing.
func TestReloadKeepsSessions(t *testing.T) {
	p := newTestListeners(t, nil)
	first := p.arrive("tls", entry{}).Conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
	type joined struct {
		d *device
		v *brokerConn
	}
	var old []joined
	for _, kind := range []string{"tls", "wss"} {
		d, v := p.join(t, kind, entry{}, packet5("a"), accept5)
		old = append(old, joined{d, v})
	}
	p.ca.server(time.Time{}) // writes the same files
	served := func() bool {
		c := p.arrive("tls", entry{}).Conn.(*tls.Conn)
		return c.ConnectionState().PeerCertificates[0].Equal(first)
	}
	if !served() {
		t.Error("files are read without a reload")
	}
	if err := p.gw.Reload(); err != nil {
		t.Fatal(err)
	}
	if served() {
		t.Error("the old certificate is served after a reload")
	}
	for _, kind := range []string{"tls", "wss"} {
		d, v := p.join(t, kind, entry{}, packet5("a"), accept5)
		old = append(old, joined{d, v})
	}
	if err := os.WriteFile(p.gw.cfg.Listeners[1].TLS.CertFile, []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := p.gw.Reload(); err == nil {
		t.Error("a file that can't be read is no error")
	}
	if served() {
		t.Error("a reload that failed brought the first certificate back")
	}
	for _, o := range old {
		_, _ = o.d.Write([]byte{0xC0, 0})
		eventually(t, "PINGREQ of a session from before", func() bool { return bytes.Equal(o.v.got(), []byte{0xC0, 0}) })
		o.v.answer([]byte{0xD0, 0})
		expect(t, o.d, []byte{0xD0, 0})
	}
}

// clientHello is the first flight of a TLS client.
func clientHello(t *testing.T) []byte {
	t.Helper()
	near, far := net.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = tls.Client(near, &tls.Config{InsecureSkipVerify: true}).Handshake() // nobody answers
	}()
	b := make([]byte, 16<<10)
	n, err := far.Read(b)
	_ = far.Close()
	if <-ended; err != nil {
		t.Fatal(err)
	}
	return b[:n]
}

// TestHandshakesBeyondTheirNumber lets many devices through one handshake at a time, while others hold theirs.
func TestHandshakesBeyondTheirNumber(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "devices")
	cfg := everyKind(ca, nil)
	cfg.TLSHandshakes, cfg.ConnectTimeout = 2, 5*time.Second
	w, b := oneCluster(t, cfg)
	p := &testListeners{testGateway: w, broker: b, ca: ca}
	for range 10 {
		_, _ = p.dialTo("tls").Write(clientHello(t)[:8]) // the beginning alone takes none
	}
	for range 2 {
		_, _ = p.dialTo("tls").Write(clientHello(t)) // and no more
	}
	eventually(t, "both to be held", func() bool { return p.metric("turnout_tls_handshakes") == 2 })
	for range 50 {
		p.dialTo("tls") // a silent one takes none
	}
	// A plain device does not wait; one with TLS gets its turn when the others are over, at their deadline, which is before its own.
	plain := p.arrive("tcp", entry{})
	_, _ = plain.Write(packet5("plain"))
	expect(t, plain, accept5)
	eventually(t, "the deadline of those that hold", func() bool { return p.results("timeout") >= 2 })
	for range 10 {
		p.join(t, "wss", entry{}, packet5("a"), accept5)
	}
	eventually(t, "no handshake under way", func() bool { return p.metric("turnout_tls_handshakes") == 0 })
}

// TestSilentHandshakeGivesWay has the only handshake held by a peer that sends its ClientHello and no more.
func TestSilentHandshakeGivesWay(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "devices")
	cfg := everyKind(ca, nil)
	cfg.TLSHandshakes, cfg.ConnectTimeout = 1, 5*time.Minute
	w, b := oneCluster(t, cfg)
	p := &testListeners{testGateway: w, broker: b, ca: ca}
	_, _ = p.dialTo("tls").Write(clientHello(t))
	eventually(t, "it to be held", func() bool { return p.metric("turnout_tls_handshakes") == 1 })
	p.join(t, "tls", entry{}, packet5("a"), accept5)
	if n := p.results("tls_ousted"); n != 1 {
		t.Errorf("%v gave way", n)
	}
}
