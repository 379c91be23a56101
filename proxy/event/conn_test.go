package event

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"
)

func TestEcho(t *testing.T) {
	for _, deferred := range []bool{false, true} {
		onEach(t, func(t *testing.T, g *Group) {
			remote := make(chan netip.AddrPort, 1)
			_, addr := listenLocal(t, g, ListenOptions{DeferAccept: deferred}, func(c *Conn) {
				if a := c.RemoteAddr(); a.IsValid() {
					remote <- a
				}
				c.SetHandler(handler(echo))
			})
			c := dial(t, addr)
			sent := bytes.Repeat([]byte("0123456789"), 300_000)
			go func() {
				_, _ = c.Write(sent)
				_ = c.CloseWrite()
			}()
			if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, sent) {
				t.Errorf("%d bytes, %v", len(got), err)
			}
			if a := wait(t, remote, "the address"); a.String() != c.LocalAddr().String() {
				t.Errorf("remote %v, want %v", a, c.LocalAddr())
			}
		})
	}
}

// TestDial sends before it is connected, and learns of it once.
func TestDial(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		to := ln.Addr().(*net.TCPAddr).AddrPort()
		locals := []netip.AddrPort{{}, netip.MustParseAddrPort("127.0.0.1:0")}
		if runtime.GOOS == "linux" { // where every address of 127.0.0.0/8 is this machine's
			locals = append(locals, netip.MustParseAddrPort("127.0.0.9:0"))
		}
		for _, local := range locals {
			l := g.Loops()[0]
			events := make(chan Events, 8)
			var c *Conn
			on(t, l, func() {
				if c, err = l.Dial(to, local, handler(func(c *Conn, ev Events) {
					if !c.Connected() || c.Err() != nil {
						t.Errorf("not connected: %v", c.Err())
					}
					events <- ev
				})); err != nil {
					return
				}
				err = errors.Join(c.Write([]byte("one ")), c.Write([]byte("two")))
				c.CloseWrite()
			})
			if err != nil {
				t.Fatal(err)
			}
			if ev := wait(t, events, "Writable"); ev != Writable {
				t.Errorf("events %b", ev)
			}
			far, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(far); err != nil || string(got) != "one two" {
				t.Errorf("%q, %v", got, err)
			}
			if local.IsValid() && far.RemoteAddr().(*net.TCPAddr).AddrPort().Addr() != local.Addr() {
				t.Errorf("dialled from %v", far.RemoteAddr())
			}
			on(t, l, func() {
				if a := c.RemoteAddr(); a != to {
					t.Errorf("remote %v, want %v", a, to)
				}
				c.Close()
				c.Close()
			})
			_ = far.Close()
		}
	})
}

func TestDialFails(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		l, to := g.Loops()[1], nobody
		for _, early := range []string{"", "sent before"} {
			failed := make(chan error, 2)
			var err error
			on(t, l, func() {
				var c *Conn
				if c, err = l.Dial(to, netip.AddrPort{}, handler(func(c *Conn, ev Events) {
					if ev != Readable || c.Connected() {
						t.Errorf("events %b, connected %v", ev, c.Connected())
					}
					if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNREFUSED) {
						t.Errorf("read: %v", err)
					}
					failed <- c.Err()
					c.Close()
				})); err == nil && early != "" {
					err = c.Write([]byte(early))
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			if err := wait(t, failed, "the failure"); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Error(err)
			}
		}
		on(t, l, func() {
			if c, err := l.Dial(netip.AddrPort{}, netip.AddrPort{}, handler(func(c *Conn, _ Events) { c.Close() })); err == nil && g.loops[0].poll.ep != nil {
				t.Error("dialled nowhere")
				c.Close()
			}
		})
	})
}

// TestNobodyReads holds the rest of a large write, tells of it when it has gone out, and ends the stream behind it.
func TestNobodyReads(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, g *Group) {
		const size = 16 << 20
		held, events := make(chan int, 1), make(chan Events, 64)
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			if err := c.Write(make([]byte, size)); err != nil {
				t.Error(err)
			}
			c.CloseWrite()
			if c.Unsent() < c.Held() || c.Write([]byte("behind the end")) == nil {
				t.Error("written behind the end")
			}
			held <- c.Held()
			c.SetHandler(handler(func(c *Conn, ev Events) {
				if ev&Writable != 0 && c.Held() > 0 {
					t.Error("Writable with bytes held")
				}
				events <- ev
			}))
		})
		c := dial(t, addr)
		if n := wait(t, held, "the write"); n == 0 {
			t.Error("nothing held")
		}
		if len(events) > 0 {
			t.Error("told before anything was read")
		}
		if n, err := io.Copy(io.Discard, c); n != size || err != nil {
			t.Errorf("%d bytes, %v", n, err)
		}
		if ev := wait(t, events, "Writable"); ev&Writable == 0 {
			t.Errorf("events %b", ev)
		}
	})
}

// TestResumeTakesTurns reads one byte at a time.
func TestResumeTakesTurns(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		got, calls := make(chan string, 1), 0
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			var b []byte
			c.Unread([]byte("read"))
			c.Unread([]byte("un"))
			c.SetHandler(handler(func(c *Conn, ev Events) {
				if ev&Readable == 0 {
					return
				}
				n, err := c.Read(c.Loop().Buffer()[:1])
				if calls++; err == io.EOF {
					got <- string(b)
					c.Close()
					return
				}
				b = append(b, c.Loop().Buffer()[:n]...)
				c.Resume()
			}))
		})
		c := dial(t, addr)
		if _, err := c.Write([]byte(" twelve bytes")); err != nil {
			t.Fatal(err)
		}
		_ = c.CloseWrite()
		if s := wait(t, got, "the end"); s != "unread twelve bytes" || calls < len(s) {
			t.Errorf("%q in %d calls", s, calls)
		}
	})
}

// TestSetHandlerLooksAgain gives a connection to a handler that was not there when the bytes came.
func TestSetHandlerLooksAgain(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		var first *Conn
		came, got := make(chan *Conn, 1), make(chan Events, 4)
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			first = c
			c.SetHandler(handler(func(c *Conn, ev Events) {
				if ev&Readable != 0 {
					came <- c
				}
			}))
		})
		c := dial(t, addr)
		if _, err := c.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		wait(t, came, "the bytes")
		on(t, first.Loop(), func() {
			first.SetHandler(handler(func(c *Conn, ev Events) { got <- ev }))
		})
		if ev := wait(t, got, "both events"); ev != Readable|Writable {
			t.Errorf("events %b", ev)
		}
	})
}

// TestResets tells a reset from an end in both roles.
func TestResets(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		errs := make(chan error, 2)
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			c.SetHandler(handler(func(c *Conn, ev Events) {
				n, err := c.Read(c.Loop().Buffer())
				switch {
				case err == ErrAgain:
				case err != nil:
					if _, broken := c.Gone(); !broken {
						t.Error("not known to be broken")
					}
					errs <- err
					c.Close()
				case c.Loop().Buffer()[:n][0] == 'a':
					c.Abort()
					c.Abort()
				default:
					c.Resume()
				}
			}))
		})
		c := dial(t, addr)
		if _, err := c.Write([]byte("a")); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("abort was read as %v", err)
		}
		c = dial(t, addr)
		if _, err := c.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		_ = c.SetLinger(0)
		_ = c.Close()
		if err := wait(t, errs, "the reset"); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("reset was read as %v", err)
		}
	})
}

// TestCloseSendsWhatWasWritten closes right behind a write: the peer gets the bytes, then the end.
func TestCloseSendsWhatWasWritten(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			if err := c.Write([]byte("goodbye")); err != nil {
				t.Error(err)
			}
			c.Close()
		})
		for range 50 {
			if got, err := io.ReadAll(dial(t, addr)); err != nil || string(got) != "goodbye" {
				t.Fatalf("%q, %v", got, err)
			}
		}
	})
}

// TestClosedConnection does nothing and says so.
func TestClosedConnection(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		done := make(chan struct{})
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			defer close(done)
			c.SetHandler(handler(func(*Conn, Events) { t.Error("called after Close") }))
			c.Close()
			c.CloseWrite()
			c.Resume()
			c.Unread([]byte("x"))
			_, err := c.Read(make([]byte, 1))
			if !errors.Is(err, net.ErrClosed) || !errors.Is(c.Write([]byte("x")), net.ErrClosed) || c.RemoteAddr().IsValid() || c.Unsent() != 0 {
				t.Errorf("still something of it: %v", err)
			}
		})
		c := dial(t, addr)
		wait(t, done, "accept")
		if _, err := io.ReadAll(c); err != nil {
			t.Error(err)
		}
	})
}

// TestStaleEvents closes connections and makes others in their place, so that descriptors and slots are used again while
// events of the old ones are on their way. Whoever gets one that is not his would see bytes that are not his.
func TestStaleEvents(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, g *Group) {
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			c.SetHandler(handler(func(c *Conn, ev Events) {
				echo(c, ev)
			}))
		})
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() {
				for k := range 100 {
					c, err := net.Dial("tcp", addr)
					if err != nil {
						t.Error(err)
						return
					}
					_ = c.SetDeadline(time.Now().Add(patience))
					b := []byte{byte(i), byte(k)}
					_, _ = c.Write(b)
					got := make([]byte, 2)
					if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, b) {
						t.Errorf("%v for %v, %v", got, b, err)
					}
					if k%2 == 0 {
						_ = c.(*net.TCPConn).SetLinger(0)
					}
					_ = c.Close()
				}
			})
		}
		wg.Wait()
		eventually(t, "all connections gone", func() bool {
			left := int64(0)
			for _, l := range g.Loops() {
				left += l.load.Load()
			}
			return left == 0
		})
	})
}

// TestTableForgets finds a connection by slot and generation, and never another one that has its slot now.
func TestTableForgets(t *testing.T) {
	var table table
	old, next := &Conn{}, &Conn{}
	table.add(old)
	if table.find(old.slot, old.gen) != old || table.find(old.slot+1, old.gen) != nil {
		t.Error("not found, or found elsewhere")
	}
	table.remove(old)
	table.add(next)
	if next.slot != old.slot || table.find(old.slot, old.gen) != nil || table.find(next.slot, next.gen) != next {
		t.Errorf("slot %d, generations %d and %d", next.slot, old.gen, next.gen)
	}
}

// TestCloseDuringEverything closes the group under accepts, handshakes, dials and transfers.
func TestCloseDuringEverything(t *testing.T) {
	for round := range 6 {
		onEach(t, func(t *testing.T, g *Group) {
			config := serverConfig(t)
			_, plain := listenLocal(t, g, ListenOptions{}, func(c *Conn) { c.SetHandler(handler(echo)) })
			_, secure := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
				c.StartTLS(config, true, time.Now().Add(patience), func(_ *tls.ConnectionState, err error) {
					if c.SetHandler(handler(echo)); err != nil {
						c.Close()
					}
				})
			})
			to := netip.MustParseAddrPort(plain)
			for _, l := range g.Loops() {
				var again func()
				again = func() { // always one
					c, err := l.Dial(to, netip.AddrPort{}, handler(func(c *Conn, _ Events) {
						c.Close()
						l.Post(again)
					}))
					if err != nil {
						t.Error(err)
						return
					}
					_ = c.Write([]byte("x"))
				}
				l.Post(again)
			}
			var wg sync.WaitGroup
			defer wg.Wait()
			begun := make(chan struct{}, 64)
			for i, addr := range []string{plain, secure, plain, secure} {
				wg.Go(func() {
					for {
						c, err := net.DialTimeout("tcp", addr, patience)
						begun <- struct{}{}
						if err != nil {
							return
						}
						if i%2 == 1 {
							s := tls.Client(c, &tls.Config{InsecureSkipVerify: true})
							_ = s.Handshake()
						}
						_, _ = c.Write(make([]byte, 100_000))
						_ = c.Close()
					}
				})
			}
			go func() {
				for range begun {
				}
			}()
			for range 3 * round {
				<-begun
			}
			g.Close()
			wg.Wait()
			close(begun)
		})
	}
}

func TestListenAndCloseRace(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 20 {
					ln, err := g.Listen(context.Background(), "127.0.0.1:0", ListenOptions{}, func(c *Conn) { c.Close() }, nil)
					if err != nil {
						return // the group was closed
					}
					go func() {
						if c, err := net.Dial("tcp", ln.Addr().String()); err == nil {
							_ = c.Close()
						}
					}()
					if err := errors.Join(ln.Close(), ln.Close()); err != nil {
						t.Error(err)
					}
				}
			})
		}
		wg.Go(g.Close)
		wg.Wait()
		if _, err := g.Listen(context.Background(), "127.0.0.1:0", ListenOptions{}, func(*Conn) {}, nil); err == nil {
			t.Error("listened on a closed group")
		}
		if g.Loops()[0].Post(func() {}) {
			t.Error("posted to a closed loop")
		}
	})
}
