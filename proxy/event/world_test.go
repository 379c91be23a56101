package event

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/big"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const patience = 20 * time.Second

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// onEach runs a test with each engine.
func onEach(t *testing.T, f func(t *testing.T, g *Group), opts ...func(*Options)) {
	for name, o := range map[string]Options{EngineRing: {MinBatch: 1}, EngineEpoll: {NoRing: true}, EnginePortable: {Portable: true}} {
		t.Run(name, func(t *testing.T) {
			o.Loops = 2
			for _, opt := range opts {
				opt(&o)
			}
			g, err := New(o)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(g.Close)
			if name == EngineRing {
				NeedRing(t, g)
			}
			f(t, g)
		})
	}
}

// NeedRing skips a test on a host that refuses batches, except in CI.
func NeedRing(t *testing.T, g *Group) {
	t.Helper()
	if e := g.Engine(); g.loops[0].batch.ring == nil {
		if os.Getenv("CI") != "" {
			t.Fatalf("no io_uring: %+v", e)
		}
		t.Skipf("no io_uring: %+v", e)
	}
}

// handler makes a Handler of a function.
type handler func(c *Conn, ev Events)

func (h handler) Ready(c *Conn, ev Events) { h(c, ev) }

// on runs f on the loop and waits for it.
func on(t testing.TB, l *Loop, f func()) {
	t.Helper()
	done := make(chan struct{})
	if !l.Post(func() { defer close(done); f() }) {
		t.Fatal("loop is closed")
	}
	wait(t, done, "the loop")
}

// wait receives one value.
func wait[T any](t testing.TB, c <-chan T, what string) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(patience):
		t.Fatalf("not seen in %s: %s", patience, what)
	}
	return v
}

var eventually = await.True // waits for a condition

func listenLocal(t testing.TB, g *Group, o ListenOptions, accept func(*Conn)) (*Listener, string) {
	t.Helper()
	ln, err := g.Listen(context.Background(), "127.0.0.1:0", o, accept, func(err error, _ time.Duration) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	return ln, ln.Addr().String()
}

func dial(t testing.TB, addr string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = c.SetDeadline(time.Now().Add(patience))
	t.Cleanup(func() { _ = c.Close() })
	return c.(*net.TCPConn)
}

// echo sends back what comes, and the end.
func echo(c *Conn, ev Events) {
	for ev&Readable != 0 || c.Held() == 0 {
		n, err := c.Read(c.Loop().Buffer())
		switch {
		case err == ErrAgain:
			return
		case err == io.EOF:
			if c.CloseWrite(); c.Held() == 0 {
				c.Close()
			}
			return
		case err != nil:
			c.Close()
			return
		}
		if c.Write(c.Loop().Buffer()[:n]) != nil || c.Held() > 0 {
			return
		}
	}
}

// nobody is an address at which no one listens, and which the kernel gives to no connection.
var nobody = netip.MustParseAddrPort("127.0.0.1:1")

func serverConfig(t testing.TB) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), crand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(crand.Reader, tmpl, tmpl, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, MinVersion: tls.VersionTLS12}
}
