package upgrade

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func newChannels(t *testing.T) (a, b channel) {
	pair := must(newSocketPair())
	a, b = must(openChannel(pair[0])), must(openChannel(pair[1]))
	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

// These bytes are what a running gateway of version 1 sends. A later release must still understand them.
func TestHelloOfVersionOne(t *testing.T) {
	for frame, want := range map[string]string{
		"\x05\x00\x00\x00\x00\x26hello" + `{"oldest":1,"newest":1,"program":"/t"}`: `ok {"version":1,"release":"r","pid":`,
		"\x05\x00\x00\x00\x00\x26hello" + `{"oldest":1,"newest":9,"unknown":"/t"}`: `ok {"version":1,`,
		"\x05\x00\x00\x00\x00\x26hello" + `{"oldest":8,"newest":9,"program":"/t"}`: "error release r speaks versions 1 to 1",
		"\x06\x01\x00\x00\x00\x00socket":                                           "error too few file descriptors",
		"\x05\x00\xff\xff\xff\xff":                                                 "error malformed",
	} {
		old, next := newChannels(t)
		go new(Process).inheritFrom(next, "r")
		for i := range len(frame) {
			must(old.Write([]byte{frame[i]}))
		}
		if m := must(old.readMessage()); !strings.HasPrefix(m.name+" "+string(m.data), want) {
			t.Errorf("%q: %s %s, want %s", frame, m.name, m.data, want)
		}
	}
}

func TestDescriptorsStayWithTheirMessage(t *testing.T) {
	a, b := newChannels(t)
	sent := []message{{name: "none"}, {"large", bytes.Repeat([]byte("abc"), 1<<20), make([]int, maxFiles)}, {"one", nil, []int{2}}}
	go func() {
		for _, m := range sent {
			_ = a.writeMessage(m)
		}
		a.Close()
	}()
	for _, want := range sent {
		got := must(b.readMessage())
		if got.name != want.name || !bytes.Equal(got.data, want.data) || len(got.files) != len(want.files) {
			t.Errorf("%s: got %s with %d bytes and %d files", want.name, got.name, len(got.data), len(got.files))
		}
		for _, fd := range got.files {
			if must(unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0))&unix.FD_CLOEXEC == 0 {
				t.Fatal("the next successor would inherit this descriptor")
			}
		}
		closeDescriptors(got.files)
	}
}

func TestTimeoutCountsFromLastProgress(t *testing.T) {
	for name, working := range map[string]bool{"slow": true, "deadlocked": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const timeout = 3 * time.Second
			a, b := newChannels(t)
			var position uint64
			old := &Predecessor{channel: b, steps: Steps{
				Position: func() uint64 {
					if working {
						position++
					}
					return position
				},
				Load: func(_ []byte, parts net.Conn) error {
					if time.Sleep(timeout + progressInterval); !working {
						<-t.Context().Done()
					}
					return parts.Close()
				},
			}}
			go old.answerRequest(context.Background())
			next := &Successor{channel: a, timeout: timeout}
			err := next.Load(t.Context(), func(parts net.Conn) (any, error) { return nil, parts.Close() })
			if working != (err == nil) {
				t.Errorf("Load: %v", err)
			}
		})
	}
}

func TestFillingMemoryBelowAnEarlierPeakIsProgress(t *testing.T) {
	fill := func(size int) []byte {
		return must(unix.Mmap(-1, 0, size, unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_POPULATE))
	}
	check(unix.Munmap(fill(64 << 20)))
	var work workMeter
	work.measure()
	defer unix.Munmap(fill(32 << 20))
	if !work.measure() {
		t.Errorf("no progress: %+v", work)
	}
}

func TestFindProgram(t *testing.T) {
	dir, self := t.TempDir(), must(os.Executable())
	link := filepath.Join(dir, "gateway")
	check(os.Symlink(self, link))
	t.Chdir(dir)
	t.Setenv("PATH", dir)
	for name, want := range map[string]string{link: link, "./gateway": link, "gateway": link, "alias": self, "/bin/sh": self} {
		if got := findProgram(name); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

func TestPausedGateLeavesConnectionsToOthers(t *testing.T) {
	var sockets Sockets
	var gate Gate
	defer sockets.Close()
	gated := must(gate.Wrap(sockets.Listen)(t.Context(), "api", "127.0.0.1:0", &net.ListenConfig{}))
	other := must(sockets.Listen(t.Context(), "api", "127.0.0.1:0", &net.ListenConfig{}))
	defer other.Close()
	results := make(chan error, 1)
	accept := func(ln net.Listener) {
		conn, err := ln.Accept()
		if err == nil {
			conn.Close()
		}
		results <- err
	}
	dial := func() { must(net.Dial("tcp", gated.Addr().String())).Close() }

	gate.Pause()
	go accept(gated)
	for range 20 {
		dial()
		must(other.Accept()).Close()
	}
	dial()
	gate.Resume()
	check(<-results)

	gate.Pause()
	go accept(gated)
	gated.Close()
	if err := <-results; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept after Close: %v", err)
	}
}

func TestStatusIsOneAssignment(t *testing.T) {
	if got := formatStatus("bad key\nMAINPID=1\x00\xff"); got != "STATUS=bad key MAINPID=1 " {
		t.Errorf("%q", got)
	}
}
