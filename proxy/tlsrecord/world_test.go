package tlsrecord

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

// errAgain is temporary, so crypto/tls survives it too.
var errAgain = os.ErrDeadlineExceeded

// end is one end of a connection in memory. Each Write arrives in one piece.
type end struct {
	net.Conn
	in, out  chan []byte
	rest     []byte
	blocking bool
	maxRead  int                 // 0: no limit
	rewrite  func([]byte) []byte // changes what is written
}

func newPipe() (a, b *end) {
	ab, ba := make(chan []byte, 1024), make(chan []byte, 1024)
	return &end{in: ba, out: ab, blocking: true}, &end{in: ab, out: ba, blocking: true}
}

func (e *end) Read(p []byte) (int, error) {
	for open := true; len(e.rest) == 0; {
		if !e.blocking && len(e.in) == 0 {
			return 0, errAgain
		}
		if e.rest, open = <-e.in; !open {
			return 0, io.EOF
		}
	}
	if e.maxRead > 0 {
		p = p[:min(len(p), e.maxRead)]
	}
	n := copy(p, e.rest)
	e.rest = e.rest[n:]
	return n, nil
}

func (e *end) Write(p []byte) (int, error) {
	sent := bytes.Clone(p)
	if e.rewrite != nil {
		sent = e.rewrite(sent)
	}
	e.out <- sent
	return len(p), nil
}

func (*end) SetWriteDeadline(time.Time) error { return nil }

// takeSent removes what this end has written and the other has not read.
func (e *end) takeSent() (sent []byte) {
	for len(e.out) > 0 {
		sent = append(sent, <-e.out...)
	}
	return sent
}

func selfSign(key crypto.Signer) tls.Certificate {
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{"peer"}, NotAfter: time.Now().Add(24 * time.Hour)}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

var certificates = sync.OnceValue(func() []tls.Certificate {
	return []tls.Certificate{
		selfSign(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))), selfSign(must(rsa.GenerateKey(rand.Reader, 2048))),
	}
})

// variant is our role and a cipher suite of TLS 1.2, or 0 for TLS 1.3. crypto/tls offers no choice of suites there;
// the tests with OpenSSL and GnuTLS cover all three.
type variant struct {
	server bool
	suite  uint16
}

const aes128TLS12 = tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256

var variants = []variant{
	{true, 0}, {false, 0}, {true, aes128TLS12}, {false, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384},
	{true, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256},
}

func (v variant) String() string { return fmt.Sprintf("server=%v,suite=%x", v.server, v.suite) }

func forEachVariant(t *testing.T, test func(*testing.T, variant)) {
	for _, v := range variants {
		t.Run(v.String(), func(t *testing.T) { test(t, v) })
	}
}

// newConfig serves both roles.
func (v variant) newConfig() *tls.Config {
	c := &tls.Config{
		Certificates: certificates(), InsecureSkipVerify: true, ServerName: "peer",
		CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256},
	}
	c.SetSessionTicketKeys([][32]byte{{1}})
	if v.suite != 0 {
		c.MaxVersion, c.CipherSuites = tls.VersionTLS12, []uint16{v.suite}
	}
	return c
}

// link connects our side with a peer of crypto/tls.
type link struct {
	variant
	ourEnd, peerEnd       *end
	ourConfig, peerConfig *tls.Config
	peer                  *tls.Conn
}

func (v variant) newLink() *link {
	l := &link{variant: v, ourConfig: v.newConfig(), peerConfig: v.newConfig()}
	l.ourEnd, l.peerEnd = newPipe()
	return l
}

// runHandshakes runs ours beside the peer's, which then sends early. Afterwards the ends do not block.
func (l *link) runHandshakes(t testing.TB, early string, ours func() error) {
	t.Helper()
	if l.peer = tls.Server(l.peerEnd, l.peerConfig); l.server {
		l.peer = tls.Client(l.peerEnd, l.peerConfig)
	}
	done := make(chan error, 1)
	go func() {
		_, err := io.WriteString(l.peer, early)
		done <- err
	}()
	if err := errors.Join(ours(), <-done); err != nil {
		t.Fatal(err)
	}
	l.ourEnd.blocking, l.peerEnd.blocking = false, false
}

func (l *link) connect(t testing.TB, early string) (r Result) {
	t.Helper()
	l.runHandshakes(t, early, func() (err error) {
		r, err = Handshake(l.ourEnd, l.ourConfig, l.server, &Cache{})
		return err
	})
	return r
}

// move hands a connection over.
func move(t testing.TB, c *Conn) *Conn {
	t.Helper()
	state, err := c.Freeze(nil)
	if err != nil {
		t.Fatal(err)
	}
	next, err := Import(state, c.transport, c.cache)
	if err != nil {
		t.Fatal(err)
	}
	clear(state)
	c.Discard()
	next.Thaw()
	return next
}

func expectData(t testing.TB, r io.Reader, want string) {
	t.Helper()
	if got, err := io.ReadAll(r); string(got) != want || err != errAgain {
		t.Fatalf("read %d bytes %.20q, %v; want %d bytes %.20q", len(got), got, err, len(want), want)
	}
}

func exchange(t testing.TB, ours, peer io.ReadWriter) {
	t.Helper()
	text := strings.Repeat("0123456789", 2000)
	must(io.WriteString(peer, text))
	expectData(t, ours, text)
	must(io.WriteString(ours, text))
	expectData(t, peer, text)
}

// scriptedPeer seals records for a connection, also those that crypto/tls never sends.
type scriptedPeer struct {
	direction
	suite suite
}

func newScriptedPeer(c *Conn) *scriptedPeer { return &scriptedPeer{c.in, c.suite} }

func (p *scriptedPeer) makeRecord(contentType byte, data ...byte) []byte {
	return must(p.seal(p.suite, make([]byte, len(data)+64), contentType, data))
}

func (p *scriptedPeer) requestKeyUpdate() []byte {
	defer p.updateKey(p.suite)
	return p.makeRecord(typeHandshake, messageKeyUpdate, 0, 0, 1, 1)
}
