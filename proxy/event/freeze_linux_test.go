package event

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

type echoOnce struct{}

func (echoOnce) Ready(c *Conn, _ Events) {
	if n, _ := c.Read(c.loop.Buffer()); n > 0 {
		_ = c.WriteLast(c.loop.Buffer()[:n])
	}
}

// TestFrozenSocketMoves freezes a connection that is not registered yet and still waits for its options.
func TestFrozenSocketMoves(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	g, err := New(Options{Loops: 1})
	check(err)
	defer g.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer ln.Close()
	peer, err := net.Dial("tcp", ln.Addr().String())
	check(err)
	defer peer.Close()
	accepted, err := ln.Accept()
	check(err)
	defer accepted.Close()
	raw, err := accepted.(*net.TCPConn).SyscallConn()
	check(err)
	var first, second int
	check(raw.Control(func(fd uintptr) { first, _ = unix.Dup(int(fd)); second, _ = unix.Dup(int(fd)) }))

	g.each(func(l *Loop) {
		countWatched := func() int {
			info, _ := os.ReadFile(fmt.Sprint("/proc/self/fdinfo/", l.poll.ep.fd))
			return strings.Count(string(info), "tfd:")
		}
		c := l.adopt(socket{fd: int32(first)}, 0)
		_ = c.Write([]byte("held, "))
		c.Unread([]byte("unread"))
		c.AllowSilence(time.Hour)
		st, _, _ := c.Freeze()
		watched := countWatched()
		if c.Release(); countWatched() != watched-1 || l.Load() != 0 {
			t.Error("the loop still watches a socket that it gave away")
		}
		if idle, _ := unix.GetsockoptInt(second, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE); idle != 3600 {
			t.Errorf("a sleeping peer is probed after %d s", idle)
		}
		if c, err = l.Restore(st, second, nil); err == nil {
			c.Thaw(echoOnce{})
		}
	})
	check(err)
	check(peer.SetDeadline(time.Now().Add(time.Minute)))
	if got, err := io.ReadAll(peer); string(got) != "held, unread" {
		t.Errorf("the peer got %q, %v", got, err)
	}
}
