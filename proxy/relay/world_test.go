package relay

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const patience = 20 * time.Second

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// world is a gateway of nothing but relay: it accepts a device, dials the broker and relays.
type world struct {
	group  *event.Group
	addr   string // of devices
	broker *net.TCPListener
	tls    *tls.Config // of devices; nil: plain
	rules  *Rules
	tally  *Tally
	owed   [2][]byte // by direction
	wrap   func(*event.Conn)
	made   chan *member
	b      testing.TB
}

// member is a session and what became of it.
type member struct {
	Session
	w    *world
	pair Pair
	done chan Stats
	late atomic.Int32 // calls of NodeLate
}

func (m *member) SessionEnded(s *Session, st Stats) {
	if s != &m.Session {
		panic("another session ended")
	}
	m.done <- st
}

func (m *member) NodeLate(*Session) { m.late.Add(1) }

// Ready is of the time before the session starts.
func (m *member) Ready(c *event.Conn, _ event.Events) {
	if c.Err() != nil {
		m.pair.Device.Close()
		c.Close()
		m.done <- Stats{}
		return
	}
	if !c.Connected() || m.pair.Upstream == nil {
		return
	}
	m.Adopt(m.pair)
	m.Start(m.w.owed[FromDevice], m.w.owed[ToDevice])
	m.w.made <- m
}

func (m *member) stats(t testing.TB) Stats {
	t.Helper()
	select {
	case st := <-m.done:
		return st
	case <-time.After(patience):
		t.Fatal("session did not end")
		return Stats{}
	}
}

type option func(*world, *event.Options)

func newWorld(t testing.TB, portable, secure bool, opts ...option) *world {
	t.Helper()
	w := &world{made: make(chan *member, 20000), b: t}
	withRules(func(*Rules) {})(w, nil)
	if secure {
		w.tls = &tls.Config{Certificates: []tls.Certificate{certificate(t)}, MinVersion: tls.VersionTLS12}
	}
	o := event.Options{Portable: portable, Loops: 2}
	for _, f := range opts {
		f(w, &o)
	}
	var err error
	if w.group, err = event.New(o); err != nil {
		t.Fatal(err)
	}
	w.tally = NewTally(len(w.group.Loops()))
	t.Cleanup(w.group.Close)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	w.broker = ln.(*net.TCPListener)
	t.Cleanup(func() { _ = ln.Close() })
	l, err := w.group.Listen(context.Background(), "127.0.0.1:0", event.ListenOptions{}, w.accept, func(err error, _ time.Duration) { t.Error(err) })
	if err != nil {
		t.Fatal(err)
	}
	w.addr = l.Addr().String()
	return w
}

func (w *world) accept(c *event.Conn) {
	m := &member{w: w, done: make(chan Stats, 2)}
	m.pair = Pair{Device: c, Tally: w.tally, Rules: w.rules, Owner: m}
	dial := func() {
		if w.wrap != nil {
			w.wrap(c)
		}
		up, err := c.Loop().Dial(w.broker.Addr().(*net.TCPAddr).AddrPort(), netip.AddrPort{}, m)
		if err != nil {
			w.b.Error(err)
			c.Close()
			return
		}
		m.pair.Upstream = up
	}
	if w.tls == nil {
		dial()
		return
	}
	c.StartTLS(w.tls, true, time.Now().Add(patience), func(_ *tls.ConnectionState, err error) {
		if err != nil {
			c.Close()
			return
		}
		dial()
	})
}

// line is one session with somebody at either end.
type line struct {
	*member
	device, broker net.Conn
}

func (w *world) join(t testing.TB) *line {
	t.Helper()
	l := &line{}
	var err error
	if l.device, err = net.Dial("tcp", w.addr); err != nil {
		t.Fatal(err)
	}
	if w.tls != nil {
		c := tls.Client(l.device, &tls.Config{InsecureSkipVerify: true})
		if err := c.Handshake(); err != nil {
			t.Fatal(err)
		}
		l.device = c
	}
	if l.broker, err = w.broker.Accept(); err != nil {
		t.Fatal(err)
	}
	limit := time.Now().Add(patience)
	_ = l.device.SetDeadline(limit)
	_ = l.broker.SetDeadline(limit)
	select {
	case l.member = <-w.made:
	case <-time.After(patience):
		t.Fatal("no session")
	}
	t.Cleanup(func() {
		_ = l.device.Close()
		_ = l.broker.Close()
	})
	return l
}

// onEach runs a test with each engine, and with a device over TCP and over TLS.
func onEach(t *testing.T, f func(t *testing.T, w *world), opts ...option) {
	for _, poller := range []string{event.EngineRing, event.EngineEpoll, event.EnginePortable} {
		for _, kind := range []string{"tcp", "tls"} {
			t.Run(fmt.Sprintf("%s/%s", poller, kind), func(t *testing.T) {
				choose := func(_ *world, o *event.Options) { o.NoRing, o.MinBatch = poller != event.EngineRing, 1 }
				w := newWorld(t, poller == event.EnginePortable, kind == "tls", append([]option{choose}, opts...)...)
				if e := w.group.Engine(); e.Name != poller {
					t.Skipf("this host offers %+v", e) // in CI, the tests of package event fail then
				}
				f(t, w)
			})
		}
	}
}

// withRules changes the rules. Unless it says otherwise, an Ending begins at once, without a sign of life from the device.
func withRules(change func(*Rules)) option {
	return func(w *world, _ *event.Options) {
		r := DefaultRules()
		r.AnswerWait, r.NodeWait = 0, 20*time.Millisecond // brokers of tests wait for the end of the stream
		change(&r)
		w.rules = &r
	}
}

func certificate(t testing.TB) tls.Certificate {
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
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// tcp is the connection below TLS.
func tcp(c net.Conn) *net.TCPConn {
	if s, ok := c.(*tls.Conn); ok {
		c = s.NetConn()
	}
	return c.(*net.TCPConn)
}

func closeWrite(c net.Conn) {
	if s, ok := c.(*tls.Conn); ok {
		_ = s.CloseWrite()
	}
	_ = tcp(c).CloseWrite()
}

// reset closes c so that its peer sees a reset, below TLS.
func reset(c net.Conn) {
	_ = tcp(c).SetLinger(0)
	_ = tcp(c).Close()
}

var eventually = await.True // waits for a condition
