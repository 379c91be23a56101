package relay

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/event"
)

// send writes n random bytes in random chunks, ends the stream and returns their sum.
func send(t *testing.T, c net.Conn, seed uint64, n int) [sha256.Size]byte {
	r := rand.New(rand.NewPCG(seed, 1))
	src := rand.NewChaCha8([32]byte{byte(seed)})
	sum := sha256.New()
	for n > 0 {
		chunk := make([]byte, min(n, 1+r.IntN(1<<r.IntN(17))))
		_, _ = src.Read(chunk)
		sum.Write(chunk)
		if _, err := c.Write(chunk); err != nil {
			t.Errorf("write: %v", err)
			break
		}
		n -= len(chunk)
	}
	closeWrite(c)
	return [sha256.Size]byte(sum.Sum(nil))
}

// receive reads to the end in random chunks and returns sum and length.
func receive(t *testing.T, c net.Conn, seed uint64) ([sha256.Size]byte, int) {
	r := rand.New(rand.NewPCG(seed, 2))
	sum, total := sha256.New(), 0
	buf := make([]byte, 64<<10)
	for {
		n, err := c.Read(buf[:1+r.IntN(len(buf))])
		sum.Write(buf[:n])
		total += n
		if err == io.EOF {
			return [sha256.Size]byte(sum.Sum(nil)), total
		}
		if err != nil {
			t.Errorf("read: %v", err)
			return [sha256.Size]byte{}, total
		}
		if r.IntN(50) == 0 {
			runtime.Gosched()
		}
	}
}

func withOwed(w *world, _ *event.Options) {
	w.owed = [2][]byte{FromDevice: []byte("pipelined"), ToDevice: []byte("connack")}
}

func TestStreamsArriveAsSent(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, w *world) {
		l := w.join(t)
		seed := rand.Uint64()
		t.Logf("seed %d", seed)
		const up, down = 3<<20 + 17, 2<<20 + 5
		var sums [4][sha256.Size]byte
		var got [2]int
		var wg sync.WaitGroup
		wg.Go(func() { sums[0] = send(t, l.device, seed, up) })
		wg.Go(func() { sums[1] = send(t, l.broker, seed+1, down) })
		wg.Go(func() {
			head := make([]byte, len("pipelined"))
			if _, err := io.ReadFull(l.broker, head); err != nil || string(head) != "pipelined" {
				t.Errorf("broker's first bytes %q, %v", head, err)
			}
			sums[2], got[0] = receive(t, l.broker, seed)
		})
		wg.Go(func() {
			head := make([]byte, len("connack"))
			if _, err := io.ReadFull(l.device, head); err != nil || string(head) != "connack" {
				t.Errorf("device's first bytes %q, %v", head, err)
			}
			sums[3], got[1] = receive(t, l.device, seed)
		})
		wg.Wait()
		if sums[0] != sums[2] || sums[1] != sums[3] {
			t.Errorf("streams differ: %d of %d up, %d of %d down", got[0], up, got[1], down)
		}
		s := l.stats(t)
		if s.FromDevice != up+uint64(len("pipelined")) || s.ToDevice != down+uint64(len("connack")) {
			t.Errorf("stats %+v", s)
		}
		var counted [2]uint64
		for direction, n := range w.tally.Counts() {
			for _, bytes := range n.Bytes {
				counted[direction] += bytes
			}
		}
		if counted != [2]uint64{s.FromDevice, s.ToDevice} {
			t.Errorf("tally %d, stats %+v", counted, s)
		}
	}, withOwed)
}

func TestHalfCloseIsPassedOn(t *testing.T) {
	for _, side := range []Cause{CauseDeviceEnd, CauseUpstreamEnd} {
		onEach(t, func(t *testing.T, w *world) {
			l := w.join(t)
			first, second := l.device, l.broker
			if side == CauseUpstreamEnd {
				first, second = second, first
			}
			if _, err := first.Write([]byte("last words")); err != nil {
				t.Fatal(err)
			}
			closeWrite(first)
			if b, err := io.ReadAll(second); err != nil || string(b) != "last words" {
				t.Fatalf("got %q, %v", b, err)
			}
			if _, err := second.Write([]byte("an answer")); err != nil {
				t.Fatal(err)
			}
			closeWrite(second)
			if b, err := io.ReadAll(first); err != nil || string(b) != "an answer" {
				t.Fatalf("got %q, %v", b, err)
			}
			if s := l.stats(t); s.Cause != side {
				t.Errorf("cause %v, want %v", s.Cause, side)
			}
		})
	}
}

func TestLingerIsBounded(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, w *world) {
		l := w.join(t)
		closeWrite(l.device)
		if s := l.stats(t); s.Cause != CauseDeviceEnd { // the broker never ends its side
			t.Errorf("cause %v", s.Cause)
		}
		if _, err := io.Copy(io.Discard, l.broker); err != nil {
			t.Errorf("broker's side: %v", err)
		}
	}, withRules(func(r *Rules) { r.Linger = 50 * time.Millisecond }))
}

// TestResetStaysAReset breaks one side while the other is slow to take what came before: every byte arrives there, then a
// reset.
func TestResetStaysAReset(t *testing.T) {
	for _, side := range []Cause{CauseDeviceReset, CauseUpstreamReset} {
		onEach(t, func(t *testing.T, w *world) {
			l := w.join(t)
			first, second := l.device, l.broker
			if side == CauseUpstreamReset {
				first, second = second, first
			}
			if _, err := second.Write([]byte("nobody reads this")); err != nil {
				t.Fatal(err)
			}
			sent := bytes.Repeat([]byte("0123456789abcdef"), 8<<10)
			if _, err := first.Write(sent); err != nil {
				t.Fatal(err)
			}
			eventually(t, "everything with the relay", func() bool {
				from, to := l.Bytes()
				return from+to == uint64(len(sent)+len("nobody reads this"))
			})
			reset(first)
			got, err := io.ReadAll(second)
			if !errors.Is(err, syscall.ECONNRESET) || !bytes.Equal(got, sent) {
				t.Errorf("%d bytes of %d arrived, then %v", len(got), len(sent), err)
			}
			if s := l.stats(t); s.Cause != side {
				t.Errorf("cause %v, want %v", s.Cause, side)
			}
		})
	}
}

// TestResetIsNotedByAWriter breaks a side while the other only sends.
func TestResetIsNotedByAWriter(t *testing.T) {
	onEach(t, func(t *testing.T, w *world) {
		l := w.join(t)
		reset(l.broker)
		for {
			if _, err := l.device.Write(make([]byte, 1<<10)); err != nil {
				break
			}
		}
		if s := l.stats(t); s.Cause != CauseUpstreamReset {
			t.Errorf("cause %v", s.Cause)
		}
	})
}

// TestWriterBehindAnEnd has a device go on sending to a broker that has ended and gone: the reset that this makes ends the session,
// long before the linger does.
func TestWriterBehindAnEnd(t *testing.T) {
	onEach(t, func(t *testing.T, w *world) {
		l := w.join(t)
		_ = l.broker.Close()
		if _, err := io.ReadAll(l.device); err != nil {
			t.Fatal(err)
		}
		for {
			if _, err := l.device.Write(publish); err != nil {
				break
			}
		}
		if s := l.stats(t); s.Cause != CauseUpstreamEnd {
			t.Errorf("cause %v", s.Cause)
		}
	})
}

// fill sends until nothing more is carried in a direction for a while, which the far end does not read, and the relay holds some of it.
func fill(t *testing.T, l *line, direction int) (sent int) {
	t.Helper()
	from := l.device
	if direction == ToDevice {
		from = l.broker
	}
	chunk := bytes.Repeat([]byte{7}, 32<<10)
	for {
		_ = from.SetWriteDeadline(time.Now().Add(300 * time.Millisecond))
		n, err := tcp(from).Write(chunk) // below TLS the deadline would break the stream
		sent += n
		if err != nil && l.stuck(direction) {
			_ = from.SetWriteDeadline(time.Now().Add(patience))
			return sent
		}
		if sent > 64<<20 {
			t.Fatal("the relay swallows what nobody reads")
		}
	}
}

// narrow makes the buffers of the far ends small.
func narrow(l *line) {
	for _, c := range []net.Conn{l.broker, l.device} {
		_ = tcp(c).SetReadBuffer(256 << 10)
		_ = tcp(c).SetWriteBuffer(256 << 10)
	}
}

// held is what the connections of a session hold.
func (l *line) held() [2]int {
	held := make(chan [2]int, 1)
	l.ends[0].Loop().Post(func() { held <- [2]int{l.ends[0].Held(), l.ends[1].Held()} })
	return <-held
}

// stick sends whole packets until the relay holds something that the far end does not read, and not a byte more.
func stick(t *testing.T, l *line, direction int) {
	t.Helper()
	from, chunk := []net.Conn{l.device, l.broker}[direction], bytes.Repeat([]byte{0x30, 0}, 4<<10)
	for carried := uint64(0); ; {
		for _, c := range []net.Conn{l.device, l.broker} { // the limit is for one chunk, and there are hundreds
			_ = c.SetDeadline(time.Now().Add(patience))
		}
		if _, err := from.Write(chunk); err != nil {
			t.Fatal(err)
		}
		carried += uint64(len(chunk))
		eventually(t, "the chunk to be carried", func() bool {
			up, down := l.Bytes()
			return up+down == carried
		})
		if l.stuck(direction) {
			return
		}
	}
}

// stuck looks for a while whether what the relay holds of a direction leaves: the portable poller also holds what is just being written.
func (l *line) stuck(direction int) bool {
	for range 20 {
		if l.held()[1-direction] == 0 {
			return false
		}
		time.Sleep(time.Millisecond)
	}
	return true
}

// TestStuckSideDoesNotHoldOneThatIsGone lets a side break or end behind bytes that the other never takes.
func TestStuckSideDoesNotHoldOneThatIsGone(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		leave func(net.Conn)
		cause [2]Cause
	}{
		{reset, [2]Cause{CauseDeviceReset, CauseUpstreamReset}},
		{func(c net.Conn) { _ = tcp(c).CloseWrite() }, [2]Cause{CauseDeviceEnd, CauseUpstreamEnd}},
	} {
		for direction := range 2 {
			for _, portable := range []bool{false, true} {
				w := newWorld(t, portable, false, withRules(func(r *Rules) { r.Linger, r.BrokenWait = 100*time.Millisecond, 100*time.Millisecond }))
				l := w.join(t)
				narrow(l)
				stick(t, l, direction)
				tc.leave([]net.Conn{l.device, l.broker}[direction])
				if s := l.stats(t); s.Cause != tc.cause[direction] {
					t.Errorf("portable %v: cause %v, want %v", portable, s.Cause, tc.cause[direction])
				}
			}
		}
	}
}

// TestStalledReaderHoldsTheWriter also keeps the session: both sides are there. What is held meanwhile is one buffer.
func TestStalledReaderHoldsTheWriter(t *testing.T) {
	t.Parallel()
	for _, portable := range []bool{false, true} {
		for _, secure := range []bool{false, true} {
			w := newWorld(t, portable, secure, withRules(func(r *Rules) { r.Linger = 10 * time.Millisecond }))
			l := w.join(t)
			narrow(l)
			sent := fill(t, l, ToDevice)
			if n := l.held()[0]; n == 0 || n > event.BufferBytes*17/16 {
				t.Errorf("%d bytes are held", n)
			}
			got, err := io.ReadAtLeast(l.device, make([]byte, sent), sent)
			if got != sent {
				t.Errorf("of %d bytes %d arrived: %v", sent, got, err)
			}
			if len(l.done) > 0 {
				t.Error("the session ended")
			}
		}
	}
}

func TestCloseDuringTransfer(t *testing.T) {
	onEach(t, func(t *testing.T, w *world) {
		l := w.join(t)
		var wg sync.WaitGroup
		wg.Go(func() {
			for {
				if _, err := l.device.Write(make([]byte, 8<<10)); err != nil {
					return
				}
			}
		})
		if _, err := io.ReadFull(l.broker, make([]byte, 256<<10)); err != nil {
			t.Fatal(err)
		}
		l.End(Ending{Cause: CauseShutdown})
		l.End(Ending{Cause: CauseMoved})
		if s := l.stats(t); s.Cause != CauseShutdown || s.Boundary {
			t.Errorf("%+v", s)
		}
		wg.Wait()
		w.group.Close()
		w.group.Close()
		l.End(Ending{Cause: CauseMoved})
		if len(l.done) > 0 {
			t.Error("the end was told twice")
		}
	})
}

func TestGroupCloseClosesSessions(t *testing.T) {
	onEach(t, func(t *testing.T, w *world) {
		l := w.join(t)
		w.group.Close()
		if len(l.done) != 0 {
			t.Error("a handler was called by Close")
		}
		if _, err := io.Copy(io.Discard, l.broker); err != nil {
			t.Errorf("broker's side: %v", err)
		}
	})
}

func TestCausesHaveNames(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range Causes() {
		if s := c.String(); s == "unknown" || seen[s] {
			t.Errorf("cause %d is called %q", c, s)
		} else {
			seen[s] = true
		}
	}
	if Cause(0).String() != "unknown" || causes.String() != "unknown" {
		t.Error("what is no cause has a name")
	}
}
