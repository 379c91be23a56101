package event

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestAcceptPausesWithoutDescriptors leaves the process without descriptors: the errors are told with growing pauses, and
// accepting goes on when there are some again.
func TestAcceptPausesWithoutDescriptors(t *testing.T) {
	for _, portable := range []bool{false, true} {
		g, err := New(Options{Loops: 1, Portable: portable})
		if err != nil {
			t.Fatal(err)
		}
		defer g.Close()
		pauses := make(chan time.Duration, 1024)
		ln, err := g.Listen(context.Background(), "127.0.0.1:0", ListenOptions{}, func(c *Conn) { c.SetHandler(handler(echo)) }, func(err error, pause time.Duration) {
			select {
			case pauses <- pause:
			default:
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		far := dial(t, ln.Addr().String()) // also opens what Go opens lazily
		_ = far.Close()
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		var old unix.Rlimit
		if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
			t.Fatal(err)
		}
		if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 0, Max: old.Max}); err != nil {
			t.Fatal(err)
		}
		a := ln.Addr().(*net.TCPAddr)
		err = unix.Connect(fd, &unix.SockaddrInet4{Port: a.Port, Addr: [4]byte(a.IP.To4())})
		first, second := wait(t, pauses, "an error of accept"), wait(t, pauses, "another one")
		if e := unix.Setrlimit(unix.RLIMIT_NOFILE, &old); e != nil || err != nil {
			t.Fatal(e, err)
		}
		if first != firstPause || second != 2*firstPause {
			t.Errorf("paused for %v, then %v", first, second)
		}
		f := os.NewFile(uintptr(fd), "far end")
		if _, err := f.Write([]byte("x")); err != nil {
			t.Error(err)
		}
		if _, err := io.ReadFull(f, make([]byte, 1)); err != nil {
			t.Error(err)
		}
		_ = f.Close()
	}
}

// TestLoopsShareConnections accepts many and looks how they are spread.
func TestLoopsShareConnections(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		var accepted atomic.Int64
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			accepted.Add(1)
			c.SetHandler(handler(echo))
		})
		const n = 300
		for range n {
			dial(t, addr)
		}
		eventually(t, "all accepted", func() bool { return accepted.Load() == n })
		a, b := g.Loops()[0].load.Load(), g.Loops()[1].load.Load()
		if a+b != n || max(a, b)-min(a, b) > 16+n/8 {
			t.Errorf("%d and %d", a, b)
		}
	})
}

// TestLoopThatStandsStill accepts many while one of the loops does nothing: what it was given already counts, so it is not given everything.
func TestLoopThatStandsStill(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) { c.SetHandler(handler(echo)) })
		stands, goOn := make(chan struct{}), make(chan struct{})
		t.Cleanup(sync.OnceFunc(func() { close(goOn) }))
		g.Loops()[0].Post(func() { close(stands); <-goOn })
		wait(t, stands, "the loop to stand")
		const n = 100
		for range n {
			dial(t, addr)
		}
		a, b := &g.Loops()[0].load, &g.Loops()[1].load
		eventually(t, "all given to a loop", func() bool { return a.Load()+b.Load() == n })
		if a, b := a.Load(), b.Load(); max(a, b)-min(a, b) > 16+n/8 {
			t.Errorf("%d and %d", a, b)
		}
	})
}

// TestOptionsAreSet looks at an accepted connection and at a dialled one.
func TestOptionsAreSet(t *testing.T) {
	for timeout, want := range map[time.Duration]keepAlive{
		0:                {idle: 60, interval: 15, timeout: 120_000},
		8 * time.Second:  {idle: 4, interval: 1, timeout: 8_000},
		15 * time.Second: {idle: 8, interval: 1, timeout: 15_000},
		25 * time.Second: {idle: 13, interval: 3, timeout: 25_000},
	} {
		t.Run(timeout.String(), func(t *testing.T) { testOptions(t, timeout, want) })
	}
}

// keepAlive is what the kernel has of a socket: seconds, and the user timeout in milliseconds.
type keepAlive struct{ idle, interval, timeout int }

func testOptions(t *testing.T, timeout time.Duration, k keepAlive) {
	// With a user timeout Linux does not count probes: the time between the first and the timeout has to have room for them.
	if room := (k.timeout/1000 - k.idle + k.interval - 1) / k.interval; room < 4 {
		t.Errorf("%d probes before the end", room)
	}
	g, err := New(Options{Loops: 1, UserTimeout: timeout})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	conns := make(chan *Conn, 2)
	_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) { conns <- c })
	to := dial(t, addr).RemoteAddr().(*net.TCPAddr).AddrPort()
	l := g.Loops()[0]
	on(t, l, func() {
		if c, err := l.Dial(to, to, nil); err == nil {
			t.Error("an address in use was bound")
			c.Close()
		}
		c, err := l.Dial(to, netip.AddrPortFrom(to.Addr(), 0), nil)
		if err != nil {
			t.Error(err)
			return
		}
		conns <- c
	})
	want := map[[2]int]int{
		{unix.IPPROTO_TCP, unix.TCP_NODELAY}: 1, {unix.SOL_SOCKET, unix.SO_KEEPALIVE}: 1, {unix.IPPROTO_TCP, unix.TCP_KEEPIDLE}: k.idle,
		{unix.IPPROTO_TCP, unix.TCP_KEEPINTVL}: k.interval, {unix.IPPROTO_TCP, unix.TCP_KEEPCNT}: 4, {unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT}: k.timeout,
	}
	for range 2 {
		c := wait(t, conns, "a connection")
		eventually(t, "all options", func() bool {
			for option, value := range want {
				if got, err := unix.GetsockoptInt(int(c.fd), option[0], option[1]); err != nil || got != value {
					return false
				}
			}
			return true
		})
	}
}

// TestSilenceIsAllowed reads the options of an accepted connection whose peer sleeps.
func TestSilenceIsAllowed(t *testing.T) {
	for silence, want := range map[time.Duration]keepAlive{
		0:                   {idle: 60, interval: 15, timeout: 120_000},
		time.Minute:         {idle: 60, interval: 15, timeout: 120_000},
		70 * time.Second:    {idle: 70, interval: 12, timeout: 120_000},
		30 * time.Minute:    {idle: 1800, interval: 225, timeout: 2_700_000},
		65535 * time.Second: {idle: 32767, interval: 16383, timeout: 98_302_500},
	} {
		t.Run(silence.String(), func(t *testing.T) {
			g, err := New(Options{Loops: 1})
			if err != nil {
				t.Fatal(err)
			}
			defer g.Close()
			conns := make(chan *Conn, 1)
			_, addr := listenLocal(t, g, ListenOptions{}, func(c *Conn) { conns <- c })
			dial(t, addr)
			c := wait(t, conns, "a connection")
			on(t, g.Loops()[0], func() { c.AllowSilence(silence) })
			eventually(t, "all options", func() bool {
				for option, value := range map[int]int{unix.TCP_KEEPIDLE: want.idle, unix.TCP_KEEPINTVL: want.interval, unix.TCP_USER_TIMEOUT: want.timeout} {
					if got, err := unix.GetsockoptInt(int(c.fd), unix.IPPROTO_TCP, option); err != nil || got != value {
						return false
					}
				}
				return true
			})
		})
	}
}
