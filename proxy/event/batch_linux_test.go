package event

import (
	"crypto/tls"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
)

// TestQueuedWriteComesFirst follows a small write with everything that must not overtake it.
func TestQueuedWriteComesFirst(t *testing.T) {
	long := strings.Repeat("x", 2*aheadBytes)
	g, err := New(Options{MinBatch: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	NeedRing(t, g)
	for name, tc := range map[string]struct {
		then func(*Conn)
		want string
	}{
		"Close":       {(*Conn).Close, "a"},
		"CloseWrite":  {(*Conn).CloseWrite, "a"},
		"WriteLast":   {func(c *Conn) { _ = c.WriteLast([]byte("b")) }, "ab"},
		"small write": {func(c *Conn) { _ = c.Write([]byte("b")); c.CloseWrite() }, "ab"},
		"long write":  {func(c *Conn) { _ = c.Write([]byte(long)); c.CloseWrite() }, "a" + long},
	} {
		waiting := make(chan struct{}, 8)
		_, address := listenLocal(t, g, ListenOptions{}, func(c *Conn) {
			c.SetHandler(handler(func(c *Conn, _ Events) {
				if n, _ := c.Read(c.Loop().Buffer()); n > 0 {
					_ = c.Write([]byte("a"))
					tc.then(c)
				}
				waiting <- struct{}{}
			}))
		})
		peer := dial(t, address)
		wait(t, waiting, "the first read")
		_, _ = peer.Write([]byte("?"))
		if got, err := io.ReadAll(peer); string(got) != tc.want || err != nil {
			t.Errorf("%s: got %.10q (%d bytes), %v", name, got, len(got), err)
		}
	}
}

func TestHelloThatWasReadAheadIsFreed(t *testing.T) {
	config := serverConfig(t)
	onEach(t, func(t *testing.T, g *Group) {
		freed := make(chan bool, 1)
		_, address := listenLocal(t, g, ListenOptions{DeferAccept: true}, func(c *Conn) {
			c.StartTLS(config, true, time.Now().Add(patience), func(_ *tls.ConnectionState, err error) {
				freed <- err == nil && c.x.unread == nil
			})
		})
		if err := tls.Client(dial(t, address), &tls.Config{InsecureSkipVerify: true}).Handshake(); err != nil {
			t.Fatal(err)
		}
		if !wait(t, freed, "the handshake") {
			t.Error("the connection keeps the buffer of its ClientHello")
		}
	})
}

func TestCallsOfCollidingSlots(t *testing.T) {
	var l callList
	a, b, c := &Conn{slot: 7}, &Conn{slot: 7 + uint32(len(l.bySlot))}, &Conn{slot: 8}
	if !l.add(a, uring.Call{FD: 1}) || l.add(b, uring.Call{FD: 2}) || !l.add(c, uring.Call{FD: 3}) {
		t.Fatal("only the second connection should be refused")
	}
	if l.find(a).FD != 1 || l.find(b) != nil || l.find(c).FD != 3 {
		t.Error("a connection finds the call of another")
	}
	if l.remove(a); !l.add(b, uring.Call{FD: 2}) || l.find(a) != nil || l.find(b).FD != 2 {
		t.Error("the entry is not free after remove")
	}
}

// TestSeccompRefusesRing runs itself in processes with the filters that container runtimes and systemd install.
func TestSeccompRefusesRing(t *testing.T) {
	const variable = "TEST_SECCOMP_FILTER"
	filters := map[string]struct {
		call, action uint32
		reason       string
	}{
		"forbidden":  {unix.SYS_IO_URING_SETUP, unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM), "forbids io_uring"},
		"hidden":     {unix.SYS_IO_URING_SETUP, unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS), "has no io_uring"},
		"no enter":   {unix.SYS_IO_URING_ENTER, unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM), "io_uring"},
		"deadly aio": {unix.SYS_IO_SETUP, unix.SECCOMP_RET_KILL_PROCESS, "turns io_uring off"},
		"container":  {unix.SYS_IO_URING_SETUP, unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM), "batches use Linux AIO"},
		"deadly":     {unix.SYS_IO_URING_SETUP, unix.SECCOMP_RET_KILL_PROCESS, "turns io_uring off"},
	}
	filter, isChild := filters[os.Getenv(variable)]
	if !isChild {
		for name := range filters {
			child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
			child.Env = append(os.Environ(), variable+"="+name)
			if out, err := child.CombinedOutput(); err != nil {
				t.Errorf("%s: %v\n%s", name, err, out)
			}
		}
		return
	}
	filterThisThread(t, filter.call, filter.action)
	g, err := New(Options{MinBatch: 1, AIO: true, NoRing: filter.action == unix.SECCOMP_RET_KILL_PROCESS})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	if e := g.Engine(); e.Name != EngineEpoll || !strings.Contains(e.Reason, filter.reason) {
		t.Errorf("engine %+v", e)
	}
	_, address := listenLocal(t, g, ListenOptions{}, func(c *Conn) { c.SetHandler(handler(echo)) })
	peer := dial(t, address)
	_, _ = peer.Write([]byte("ping"))
	_ = peer.CloseWrite()
	if got, err := io.ReadAll(peer); string(got) != "ping" {
		t.Errorf("echo %q, %v", got, err)
	}
}

func filterThisThread(t *testing.T, call, action uint32) {
	runtime.LockOSThread()
	code := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: action},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		t.Fatal(errors.Join(err, errno))
	}
}
