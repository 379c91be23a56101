package listenertls

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/tls"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
)

// clearKeys check the binding and encrypt nothing.
type clearKeys struct{}

func (clearKeys) Seal(binding, state []byte) ([]byte, error) {
	return append(bytes.Clone(binding), state...), nil
}

func (clearKeys) Open(binding, ticket []byte) ([]byte, bool) {
	if state, ok := bytes.CutPrefix(ticket, binding); ok {
		return bytes.Clone(state), true
	}
	return nil, true
}

// ticketStory has a device with a certificate from an intermediate CA, and loads a new listener for each connect.
type ticketStory struct {
	t            *testing.T
	root, middle *authority
	name         string
	cfg          Config
	client       *tls.Config
}

func newTicketStory(t *testing.T, version uint16) *ticketStory {
	s := &ticketStory{t: t, root: signingLists(t, "root"), name: "mqtts"}
	s.middle = s.root.issueAuthority("middle")
	s.cfg = Config{ClientCAFile: writeTemp(t, bundleOf(s.root, s.middle)), ResumeFor: 10 * time.Minute}
	s.cfg.ClientCRLFiles = []string{writeTemp(t, s.root.revoke())}
	s.cfg.CertFile, s.cfg.KeyFile = s.root.server(time.Time{})
	s.client = &tls.Config{
		RootCAs: s.root.roots(), ServerName: "mqtt.example.com", MaxVersion: version, ClientSessionCache: tls.NewLRUClientSessionCache(1),
		Certificates: []tls.Certificate{s.middle.client("pump", time.Now().Add(20*time.Minute))},
	}
	return s
}

// bufferedConn reads a whole flight at once. Otherwise both sides of a pipe would wait in a write.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

// expect connects. It wants "refused", or the counted result and the device's name.
func (s *ticketStory) expect(want string) {
	s.t.Helper()
	var result TicketResult
	server, err := LoadResuming(s.cfg, Resumption{s.name, clearKeys{}, func(r TicketResult) { result += r }})
	if err != nil {
		s.t.Fatal(err)
	}
	a, b := net.Pipe()
	_ = a.SetDeadline(time.Now().Add(time.Second)) // of the fake clock: an alert may wait for a client that writes
	go func() { _, _ = tls.Client(bufferedConn{b, bufio.NewReader(b)}, s.client).Read(make([]byte, 1)) }()
	conn, got := tls.Server(a, server.TLSConfig()), "refused"
	if conn.Handshake() == nil {
		state := conn.ConnectionState()
		got = string(cmp.Or(result, "off")) + " " + proxyheader.TLSInfoOf(&state).CommonName
		if state.DidResume != (result == ticketResumed) {
			s.t.Errorf("resumed: %t, but counted %q", state.DidResume, result)
		}
	}
	_ = a.Close()
	synctest.Wait()
	if got != want {
		s.t.Errorf("got %q, want %q", got, want)
	}
}

func (s *ticketStory) revoke(ca *authority, cert tls.Certificate) {
	if err := os.WriteFile(s.cfg.ClientCRLFiles[0], []byte(ca.revoke(cert)), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

// anyName offers a ticket to every server.
type anyName struct{ tls.ClientSessionCache }

func (c anyName) Get(string) (*tls.ClientSessionState, bool) {
	return c.ClientSessionCache.Get("mqtt.example.com")
}

func TestTicketsObeyCurrentRules(t *testing.T) {
	for _, c := range []struct {
		name, want string
		change     func(*ticketStory)
	}{
		{"no certificate at hand", "resumed pump", func(s *ticketStory) { s.client.Certificates = nil }},
		{"another device revoked", "resumed pump", func(s *ticketStory) { s.revoke(s.middle, s.middle.client("x", time.Time{})) }},
		{"CAs reordered", "resumed pump", func(s *ticketStory) { s.cfg.ClientCAFile = writeTemp(s.t, bundleOf(s.middle, s.root)) }},
		{"revoked", "refused", func(s *ticketStory) { s.revoke(s.middle, s.client.Certificates[0]) }},
		{"CA revoked", "refused", func(s *ticketStory) { s.revoke(s.root, s.middle.pair) }},
		{"revoked and renewed", "declined new", func(s *ticketStory) {
			s.revoke(s.middle, s.client.Certificates[0])
			s.client.Certificates[0] = s.middle.client("new", time.Time{})
		}},
		{"certificate expired", "refused", func(s *ticketStory) { s.cfg.ResumeFor = time.Hour; time.Sleep(21 * time.Minute) }},
		{"resuming does not prolong", "expired pump", func(s *ticketStory) {
			time.Sleep(6 * time.Minute)
			s.expect("resumed pump")
			time.Sleep(6 * time.Minute)
		}},
		{"CA removed", "refused", func(s *ticketStory) { s.cfg.ClientCAFile = writeTemp(s.t, bundleOf(s.root)) }},
		{"other listener", "other_settings pump", func(s *ticketStory) { s.name = "apps" }},
		{"other client_auth", "other_settings pump", func(s *ticketStory) { s.cfg.ClientAuth = clientAuthOptional }},
		{"new private key", "other_settings pump", func(s *ticketStory) { s.root.server(time.Time{}) }},
		{"other server name", "declined pump", func(s *ticketStory) {
			s.client.ServerName, s.client.ClientSessionCache = "127.0.0.1", anyName{s.client.ClientSessionCache}
		}},
		{"ticket too large", "no_ticket pump", func(s *ticketStory) { s.cfg.MaxRecordSize = 512; s.expect("resumed pump") }},
		{"turned off", "off pump", func(s *ticketStory) { s.cfg.ResumeFor = 0 }},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			t.Run(c.name+" in "+tls.VersionName(version), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newTicketStory(t, version)
					s.expect("no_ticket pump")
					s.expect("resumed pump")
					c.change(s)
					s.expect(c.want)
				})
			})
		}
	}
}

func TestResumeForHasBounds(t *testing.T) {
	for _, d := range []time.Duration{-time.Hour, time.Second, 169 * time.Hour} {
		if err := (Config{CertFile: "c", KeyFile: "k", ResumeFor: d}).Validate(); err == nil || !strings.Contains(err.Error(), "resume_for") {
			t.Errorf("%s: %v", d, err)
		}
	}
}
