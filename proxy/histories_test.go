package proxy

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// randomPackets are n packets with random types and lengths, which is all that a stream in the relay must be.
func randomPackets(r *rand.Rand, n int) []byte {
	var b []byte
	for range n {
		length := r.IntN(1 << r.IntN(17))
		b = append(b, byte(1+r.IntN(15))<<4|byte(r.IntN(16)))
		for rest := length; ; {
			digit := byte(rest & 0x7F)
			if rest >>= 7; rest > 0 {
				digit |= 0x80
			}
			if b = append(b, digit); rest == 0 {
				break
			}
		}
		start := len(b)
		b = append(b, make([]byte, length)...)
		for i := start; i < len(b); i++ {
			b[i] = byte(r.Uint32())
		}
	}
	return b
}

// speak writes in random chunks, with stalls; written, if there is one, counts what was taken.
func speak(c io.Writer, r *rand.Rand, b []byte, written *atomic.Int64) error {
	for len(b) > 0 {
		n := min(len(b), 1+r.IntN(1<<r.IntN(17)))
		if _, err := c.Write(b[:n]); err != nil {
			return err
		}
		if b = b[n:]; written != nil {
			written.Add(int64(n))
		}
		stall(r)
	}
	return nil
}

// readInPieces reads in random chunks, with stalls, up to the end or until it has n bytes.
func readInPieces(c io.Reader, r *rand.Rand, n int) (got []byte, err error) {
	buf := make([]byte, 64<<10)
	for err == nil && len(got) < n {
		k := 0
		k, err = c.Read(buf[:min(n-len(got), 1+r.IntN(len(buf)))])
		got = append(got, buf[:k]...)
		stall(r)
	}
	return got, err
}

// stall is a pause now and then, part of the input.
func stall(r *rand.Rand) {
	if r.IntN(50) == 0 {
		time.Sleep(time.Duration(r.IntN(3)) * time.Millisecond)
	}
}

// narrow makes the buffers of a connection small, so that the gateway has to hold bytes back.
func narrow(c *net.TCPConn) {
	_ = c.SetReadBuffer(128 << 10)
	_ = c.SetWriteBuffer(128 << 10)
}

// unacknowledged is how many bytes the gateway's kernel has not acknowledged.
func unacknowledged(t *testing.T, c *net.TCPConn) int {
	raw, err := c.SyscallConn()
	if err != nil {
		t.Error(err)
		return 0
	}
	var n int32
	_ = raw.Control(func(fd uintptr) {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&n))); errno != 0 {
			t.Error(errno)
		}
	})
	return int(n)
}

// TestRandomHistories has devices of each kind and their broker exchange random packets in random chunks, frames and stalls. Whatever ends
// the session, what arrives is what was sent: all of it when both sides have heard all, and otherwise a beginning of it that holds
// everything that was acknowledged.
func TestRandomHistories(t *testing.T) {
	onEachKind(t, func(t *testing.T, kind string) {
		t.Parallel() // stalls
		p := newTestListeners(t, nil)
		visits := make(chan *brokerConn)
		p.broker.setScript(func(v *brokerConn) { visits <- v; <-visits })
		want := map[string]float64{"device_reset": 16, "upstream_reset": 16, "device_end": 8, "upstream_end": 8}
		for _, how := range []string{"device ends", "broker ends", "device breaks", "broker breaks", "device breaks early", "broker breaks early"} {
			for range 8 {
				seed := rand.Uint64()
				t.Logf("%s, seed %d", how, seed)
				h := newHistory(t, p, kind, seed, visits)
				if how == "broker ends" && disconnects(h.all[0]) { // so the device has left
					want["device_end"]++
					want["upstream_end"]--
				}
				switch how {
				case "device ends", "broker ends":
					h.whole(how == "device ends")
				default:
					h.breaks(strings.HasPrefix(how, "device"), strings.HasSuffix(how, "early"))
				}
				_ = h.d.Close()
				_ = h.b.Close()
				visits <- nil
				eventually(t, "nothing left", func() bool { return p.gw.sessions.Len() == 0 && p.gw.pendingCount.Load() == 0 })
			}
		}
		for cause, n := range want {
			if got := p.metric("turnout_session_ends_total", "cause", cause); got != n {
				t.Errorf("%v sessions ended with %s, want %v", got, cause, n)
			}
		}
	})
}

// disconnects tells whether the last packet is a complete DISCONNECT.
func disconnects(stream []byte) bool {
	var f mqtt.Framer
	f.Feed(stream, &mqtt.Counts{})
	return f.Last() == mqtt.DISCONNECT
}

// history is one session with what its sides have to say.
type history struct {
	t        *testing.T
	seed     uint64
	d        *device
	b        *net.TCPConn
	up, down []byte    // what is left to say
	heard    []byte    // by the broker, with the CONNECT
	all      [2][]byte // from the device, from the broker
}

func (h *history) source(n uint64) *rand.Rand { return rand.New(rand.NewPCG(h.seed, n)) }

func newHistory(t *testing.T, p *testListeners, kind string, seed uint64, visits chan *brokerConn) *history {
	h := &history{t: t, seed: seed}
	r := h.source(0)
	up, down := randomPackets(r, 40), append(bytes.Clone(accept5), randomPackets(r, 40)...)
	h.d = p.arrive(kind, entry{frames: h.source(1), byByte: r.IntN(2) == 0})
	if r.IntN(3) == 0 {
		narrow(h.d.tcp)
	}
	early := min(r.IntN(3)*r.IntN(len(up)/2), maxEarlyBytes) // goes with the CONNECT, before the answer
	if _, err := h.d.Write(append(packet5("a"), up[:early]...)); err != nil {
		t.Fatal(err)
	}
	v := <-visits
	h.b, h.heard = v.conn.(*net.TCPConn), v.after
	_ = h.b.SetDeadline(time.Now().Add(patience))
	if r.IntN(3) == 0 {
		narrow(h.b)
	}
	h.up, h.down, h.all = up[early:], down, [2][]byte{up, down}
	return h
}

// whole has both sides say and hear everything, and then one of them end the stream.
func (h *history) whole(byDevice bool) {
	h.t.Helper()
	var wg sync.WaitGroup
	var errs [4]error
	var atBroker, atDevice []byte
	wg.Go(func() { errs[0] = speak(h.d, h.source(2), h.up, nil) })
	wg.Go(func() { errs[1] = speak(h.b, h.source(3), h.down, nil) })
	wg.Go(func() {
		atBroker, errs[2] = readInPieces(h.b, h.source(4), len(h.all[0])-len(h.heard))
		atBroker = append(h.heard, atBroker...)
	})
	wg.Go(func() { atDevice, errs[3] = readInPieces(h.d, h.source(5), len(h.down)) })
	wg.Wait()
	if err := errors.Join(errs[:]...); err != nil || !bytes.Equal(atBroker, h.all[0]) || !bytes.Equal(atDevice, h.all[1]) {
		h.t.Errorf("%d of %d bytes at the broker, equal so far: %v; %d of %d bytes at the device, equal so far: %v; %v", len(atBroker), len(h.all[0]),
			bytes.HasPrefix(h.all[0], atBroker), len(atDevice), len(h.all[1]), bytes.HasPrefix(h.all[1], atDevice), err)
		return
	}
	if byDevice {
		_ = h.d.finish()
		if got, err := io.ReadAll(h.b); err != nil || len(got) > 0 {
			h.t.Errorf("the broker got % x, %v", got, err)
		}
		return
	}
	_ = h.b.CloseWrite()
	if got, inOrder := h.d.ended(); len(got) > 0 || !inOrder {
		h.t.Errorf("the device got % x, in order: %v", got, inOrder)
	}
}

// breaks resets one side when it has said everything and all of it is acknowledged, or anywhere. The other must have heard it, and then a break; a broker
// that has heard a DISCONNECT last must only get the end.
func (h *history) breaks(byDevice, early bool) {
	h.t.Helper()
	said, from, fromTCP, to := h.down, net.Conn(h.b), h.b, net.Conn(h.d)
	direction := 1
	if byDevice {
		said, from, fromTCP, to, direction = h.up, h.d, h.d.tcp, h.b, 0
		if _, err := h.b.Write(accept5); err != nil {
			h.t.Fatal(err)
		}
		if _, err := io.ReadFull(h.d, make([]byte, len(accept5))); err != nil {
			h.t.Fatal(err)
		}
	}
	var wg sync.WaitGroup
	var written atomic.Int64
	var got []byte
	var gotErr error
	wg.Go(func() { got, gotErr = readInPieces(to, h.source(4), 1<<40) })
	moment := h.source(6).IntN(len(said))
	var speaking sync.WaitGroup
	speaking.Go(func() {
		if err := speak(from, h.source(2), said, &written); err != nil && !early {
			h.t.Errorf("behind %d of %d bytes: %v", written.Load(), len(said), err)
		}
	})
	sure := len(said)
	if early {
		eventually(h.t, "the moment", func() bool {
			sure = int(written.Load()) - unacknowledged(h.t, fromTCP)
			return written.Load() >= int64(moment) && (byDevice || sure >= len(accept5)) // without a CONNACK there is no session to break
		})
		if from != net.Conn(fromTCP) {
			sure = 0 // what is acknowledged is frames or records
		}
	} else {
		speaking.Wait()
		eventually(h.t, "all of it acknowledged", func() bool { return unacknowledged(h.t, fromTCP) == 0 })
	}
	_ = fromTCP.SetLinger(0)
	_ = fromTCP.Close()
	speaking.Wait()
	wg.Wait()
	if direction == 0 {
		got = append(h.heard, got...)
	}
	all := h.all[direction]
	sure += len(all) - len(said)
	if len(got) < sure || !bytes.HasPrefix(all, got) {
		h.t.Errorf("%d bytes of %d arrived, %d were acknowledged; equal so far: %v; %v", len(got), len(all), sure, bytes.HasPrefix(all, got), gotErr)
	}
	inOrder := errors.Is(gotErr, io.EOF)
	if f := h.d.frames(); f != nil && !byDevice {
		inOrder = f.closedWith() != 0
	}
	if inOrder != (byDevice && disconnects(got)) || errors.Is(gotErr, os.ErrDeadlineExceeded) {
		h.t.Errorf("a break became %v", gotErr)
	}
}
