package event

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"testing"
	"time"
)

// outcome is what became of a handshake.
type outcome struct {
	version uint16
	err     error
	began   bool
}

// listenTLS echoes over TLS and tells what became of each handshake.
func listenTLS(t *testing.T, g *Group, patience time.Duration, outcomes chan outcome, unread bool) string {
	config := serverConfig(t)
	secure := func(c *Conn) {
		c.StartMovableTLS(config, true, usesMovableTLS(t), time.Now().Add(patience), func(s *tls.ConnectionState, err error) {
			o := outcome{err: err, began: c.HandshakeBegan()}
			if s != nil {
				o.version = s.Version
			}
			if outcomes <- o; err != nil {
				c.Close()
				return
			}
			c.SetHandler(handler(echo))
		})
	}
	_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
		if !unread {
			secure(c)
			return
		}
		c.SetHandler(handler(func(c *Conn, ev Events) { // something in front of TLS that reads too much
			n, err := c.Read(c.Loop().Buffer())
			if err == nil {
				c.Unread(c.Loop().Buffer()[:n])
				c.SetHandler(nil)
				secure(c)
			}
		}))
	})
	return addr
}

func TestTLS(t *testing.T) {
	for _, unread := range []bool{false, true} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			onEach(t, func(t *testing.T, g *Group) {
				outcomes := make(chan outcome, 1)
				c := tls.Client(dial(t, listenTLS(t, g, patience, outcomes, unread)), &tls.Config{InsecureSkipVerify: true, MaxVersion: version})
				sent := bytes.Repeat([]byte("0123456789"), 100_000)
				var wg sync.WaitGroup
				wg.Go(func() {
					_, _ = c.Write(sent)
					_ = c.CloseWrite()
				})
				if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
					t.Errorf("%d bytes, %v", len(got), err)
				}
				wg.Wait()
				if o := wait(t, outcomes, "the handshake"); o.err != nil || o.version != version || !o.began {
					t.Errorf("%+v", o)
				}
			})
		}
	}
}

// TestTLSByteByByte has records come in pieces: a read that is cut short is taken up again.
func TestTLSByteByByte(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		raw := dial(t, listenTLS(t, g, patience, make(chan outcome, 1), false))
		c := tls.Client(&slow{raw}, &tls.Config{InsecureSkipVerify: true})
		for i := range 20 {
			msg := bytes.Repeat([]byte{byte(i)}, 50)
			if _, err := c.Write(msg); err != nil {
				t.Fatal(err)
			}
			got := make([]byte, len(msg))
			if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, msg) {
				t.Fatalf("%d: % x, %v", i, got, err)
			}
		}
	})
}

// slow writes one byte at a time.
type slow struct{ *net.TCPConn }

func (s *slow) Write(p []byte) (int, error) {
	for i := range p {
		if _, err := s.TCPConn.Write(p[i : i+1]); err != nil {
			return i, err
		}
	}
	return len(p), nil
}

// TestTLSClient dials, with bytes in front of TLS (a PROXY header, say), and is the client.
func TestTLSClient(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		var wg sync.WaitGroup
		defer wg.Wait()
		config := serverConfig(t)
		wg.Go(func() {
			c, err := ln.Accept()
			if err != nil {
				t.Error(err)
				return
			}
			defer c.Close()
			head := make([]byte, 5)
			if _, err := io.ReadFull(c, head); err != nil || string(head) != "PROXY" {
				t.Errorf("%q, %v", head, err)
			}
			s := tls.Server(c, config)
			_, _ = io.Copy(s, s)
			_ = s.CloseWrite()
		})
		l, got := g.Loops()[0], make(chan string, 1)
		var answer []byte
		h := handler(func(c *Conn, ev Events) {
			if ev&Readable == 0 {
				return
			}
			for {
				n, err := c.Read(c.Loop().Buffer())
				if err == ErrAgain {
					return
				}
				if answer = append(answer, c.Loop().Buffer()[:n]...); err != nil {
					if err != io.EOF {
						t.Error(err)
					}
					c.Close()
					got <- string(answer)
					return
				}
			}
		})
		on(t, l, func() {
			c, err := l.Dial(ln.Addr().(*net.TCPAddr).AddrPort(), netip.AddrPort{}, h)
			if err != nil {
				t.Error(err)
				return
			}
			_ = c.Write([]byte("PROXY"))
			c.StartMovableTLS(&tls.Config{InsecureSkipVerify: true}, false, usesMovableTLS(t), time.Now().Add(patience), func(_ *tls.ConnectionState, err error) {
				if err != nil {
					t.Error(err)
					c.Close()
					return
				}
				_ = c.Write([]byte("question"))
				c.CloseWrite()
			})
		})
		if s := wait(t, got, "the answer"); s != "question" {
			t.Errorf("%q", s)
		}
	})
}

func TestTLSClientIsRefused(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		l, to, errs := g.Loops()[0], nobody, make(chan error, 1)
		on(t, l, func() {
			c, err := l.Dial(to, netip.AddrPort{}, nil)
			if err != nil {
				errs <- err
				return
			}
			c.StartMovableTLS(&tls.Config{InsecureSkipVerify: true}, false, usesMovableTLS(t), time.Now().Add(patience), func(_ *tls.ConnectionState, err error) {
				c.Close()
				errs <- err
			})
		})
		if err := wait(t, errs, "the failure"); err == nil {
			t.Error("no error")
		}
		if n := g.HandshakesInFlight(); n != 0 {
			t.Errorf("%d in flight", n)
		}
	})
}

// TestBadHandshakes tells apart who sends nothing, who leaves, and who sends anything else than TLS.
func TestBadHandshakes(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, g *Group) {
		outcomes := make(chan outcome, 1)
		addr := listenTLS(t, g, 1500*time.Millisecond, outcomes, false)
		for _, tc := range []struct {
			name  string
			do    func(*net.TCPConn)
			began bool
			err   error // nil: any
		}{
			{"garbage", func(c *net.TCPConn) { _, _ = c.Write([]byte("GET / HTTP/1.1\r\n\r\n")) }, true, nil},
			{"silence", func(*net.TCPConn) {}, false, ErrHandshakeTimeout},
			{"one byte", func(c *net.TCPConn) { _, _ = c.Write([]byte{22}) }, true, ErrHandshakeTimeout},
			{"probe", func(c *net.TCPConn) { _ = c.Close() }, false, io.EOF},
			{"half a record", func(c *net.TCPConn) { _, _ = c.Write([]byte{22, 3, 1, 1, 0, 1}); _ = c.CloseWrite() }, true, nil},
			{"reset", func(c *net.TCPConn) { _ = c.SetLinger(0); _ = c.Close() }, false, nil},
		} {
			c := dial(t, addr)
			tc.do(c)
			o := wait(t, outcomes, tc.name)
			if o.err == nil || tc.err != nil && !errors.Is(o.err, tc.err) || o.began != tc.began {
				t.Errorf("%s: %+v", tc.name, o)
			}
			_ = c.Close()
		}
		eventually(t, "no handshake in flight", func() bool { return g.HandshakesInFlight() == 0 })
	})
}

// begunHello is a whole record with the beginning of a ClientHello: for that much a slot is taken.
var begunHello = []byte{22, 3, 1, 0, 4, 1, 0, 16, 0}

// TestHandshakeSlots has more peers than slots. Silent ones take none; those that began take all, the others wait in order
// and without a goroutine until a slot is free or their deadline comes.
func TestHandshakeSlots(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		g.servers.oustAfter(0)
		outcomes := make(chan outcome, 64)
		addr := listenTLS(t, g, 30*patience, outcomes, false)
		hasty := listenTLS(t, g, 100*time.Millisecond, outcomes, false)
		for range 10 {
			dial(t, addr) // says nothing
		}
		var holders []*net.TCPConn
		for range 2 {
			c := dial(t, addr)
			_, _ = c.Write(begunHello) // and no more
			holders = append(holders, c)
		}
		eventually(t, "all slots taken", func() bool { return g.HandshakesInFlight() == 2 })
		portable := g.opts.Portable
		running := runtime.NumGoroutine()
		waiting := func() int {
			g.servers.mu.Lock()
			defer g.servers.mu.Unlock()
			return g.servers.wait.Len()
		}
		// One that gives up, one whose time runs out, one that gets a slot.
		leaves := dial(t, addr)
		_, _ = leaves.Write(begunHello)
		late := dial(t, hasty)
		_, _ = late.Write(begunHello)
		if o := wait(t, outcomes, "the deadline"); !errors.Is(o.err, ErrHandshakeTimeout) {
			t.Errorf("%+v", o)
		}
		eventually(t, "one waits", func() bool { return waiting() == 1 })
		eventually(t, "no goroutine more than before", func() bool { return portable || runtime.NumGoroutine() <= running })
		c := tls.Client(dial(t, addr), &tls.Config{InsecureSkipVerify: true})
		served := make(chan error, 1)
		go func() { served <- c.Handshake() }()
		eventually(t, "two wait", func() bool { return waiting() == 2 })
		_ = leaves.Close() // it is the first to get a slot, and gives it on
		_ = holders[0].Close()
		if o := wait(t, outcomes, "the holder's end"); o.err == nil {
			t.Errorf("%+v", o)
		}
		if err := wait(t, served, "a slot"); err != nil {
			t.Error(err)
		}
		_ = holders[1].Close()
		eventually(t, "no handshake in flight", func() bool { return g.HandshakesInFlight() == 0 })
	}, func(o *Options) { o.Handshakes = 2 })
}

// oustAfter sets how long silent peers keep their slots.
func (s *slots) oustAfter(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ousting = d
}

// TestSilentHandshakesGiveWay has silent peers in all slots, and more of them in front of one that goes on.
func TestSilentHandshakesGiveWay(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, g *Group) {
		g.servers.oustAfter(50 * time.Millisecond)
		outcomes := make(chan outcome, 64)
		addr := listenTLS(t, g, 30*patience, outcomes, false)
		begun := func() int {
			g.servers.mu.Lock()
			defer g.servers.mu.Unlock()
			return g.servers.size - g.servers.free + g.servers.wait.Len() + len(outcomes)
		}
		for i := range 6 {
			_, _ = dial(t, addr).Write(begunHello)
			eventually(t, "its turn or its place in the queue", func() bool { return begun() > i })
		}
		c := tls.Client(dial(t, addr), &tls.Config{InsecureSkipVerify: true})
		if err := c.Handshake(); err != nil {
			t.Fatal(err)
		}
		ousted := 0
		for range 6 { // all but the one in the other slot, for which nobody waits any more
			if o := wait(t, outcomes, "the others' end"); o.began && errors.Is(o.err, ErrHandshakeOusted) {
				ousted++
			} else if o.err != nil {
				t.Errorf("%+v", o)
			}
		}
		if ousted != 5 {
			t.Errorf("%d gave way", ousted)
		}
		if n := g.HandshakesInFlight(); n != 1 {
			t.Errorf("%d in flight", n)
		}
	}, func(o *Options) { o.Handshakes = 2 })
}

// TestSlotsOfTheRoles has a server that was dialled say nothing, and peers that have sent part of a ClientHello in one piece with what came
// before TLS: none of them keeps a device waiting.
func TestSlotsOfTheRoles(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		g.servers.oustAfter(0)
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		l := g.Loops()[0]
		on(t, l, func() {
			c, err := l.Dial(ln.Addr().(*net.TCPAddr).AddrPort(), netip.AddrPort{}, nil)
			if err != nil {
				t.Error(err)
				return
			}
			c.StartMovableTLS(&tls.Config{InsecureSkipVerify: true}, false, usesMovableTLS(t), time.Now().Add(30*patience), func(*tls.ConnectionState, error) {})
		})
		eventually(t, "the slot taken", func() bool { return g.HandshakesInFlight() == 1 })
		addr := listenTLS(t, g, 30*patience, make(chan outcome, 8), true)
		if !g.opts.Portable { // where what has come can't be looked at again
			for range 3 {
				_, _ = dial(t, addr).Write(begunHello[:6])
			}
			eventually(t, "all taken over", func() bool {
				waiting := 0
				for _, l := range g.Loops() {
					on(t, l, func() {
						l.conns.each(func(c *Conn) {
							if c.x != nil && c.x.handshake != nil && len(c.x.handshake.unread) > 0 {
								waiting++
							}
						})
					})
				}
				return waiting == 3
			})
		}
		if err := tls.Client(dial(t, addr), &tls.Config{InsecureSkipVerify: true}).Handshake(); err != nil {
			t.Error(err)
		}
	}, func(o *Options) { o.Handshakes = 1 })
}

// TestCloseDuringHandshake closes the connection in each phase. done is not called, and no slot is lost.
func TestCloseDuringHandshake(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		g.servers.oustAfter(0)
		config := serverConfig(t)
		conns := make(chan *Conn, 1)
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			c.StartMovableTLS(config, true, usesMovableTLS(t), time.Now().Add(patience), func(*tls.ConnectionState, error) { t.Error("done after Close") })
			conns <- c
		})
		closing := func(c *Conn) { on(t, c.Loop(), c.Close) }
		hello := func() (*net.TCPConn, *Conn) {
			far := dial(t, addr)
			if _, err := far.Write(begunHello); err != nil {
				t.Fatal(err)
			}
			return far, wait(t, conns, "accept")
		}
		gone := func(far *net.TCPConn) {
			t.Helper()
			if _, err := far.Read(make([]byte, 1)); err == nil || errors.Is(err, errTimeout(err)) {
				t.Errorf("still open: %v", err)
			}
		}
		silent := dial(t, addr)
		closing(wait(t, conns, "accept"))
		gone(silent)
		holder, held := hello()
		eventually(t, "the slot taken", func() bool { return g.HandshakesInFlight() == 1 })
		queued, waits := hello()
		eventually(t, "one waits", func() bool {
			g.servers.mu.Lock()
			defer g.servers.mu.Unlock()
			return g.servers.wait.Len() == 1
		})
		closing(waits)
		gone(queued)
		closing(held)
		gone(holder)
		eventually(t, "no handshake in flight", func() bool { return g.HandshakesInFlight() == 0 })
	}, func(o *Options) { o.Handshakes = 1 })
}

// errTimeout is err if it is a timeout.
func errTimeout(err error) error {
	if n, ok := errors.AsType[net.Error](err); ok && n.Timeout() {
		return err
	}
	return io.ErrNoProgress // any other
}
