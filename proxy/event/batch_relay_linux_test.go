package event_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/event/uring"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// peer is a device or a broker with small buffers. The test moves all peers between two rounds of the loop, so that
// each round has many events.
type peer struct {
	fd        int // -1 after its reset
	conn      *event.Conn
	other     *peer
	stream    []byte
	sent      int
	got       []byte
	end       error
	readsFrom int      // the step in which it begins to read
	resetAt   uring.Op // it resets right before a batch with such a call for it; 0: never
}

func (p *peer) SessionEnded(*relay.Session, relay.Stats) {}
func (p *peer) NodeLate(*relay.Session)                  {}

func (p *peer) reset() {
	_ = unix.SetsockoptLinger(p.fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	_ = unix.Close(p.fd)
	p.fd, p.end = -1, net.ErrClosed
}

func (p *peer) move(r *rand.Rand, step int) {
	if p.fd < 0 {
		return
	}
	if rest := p.stream[p.sent:]; len(rest) > 0 {
		n, _ := unix.SendmsgN(p.fd, rest[:min(len(rest), 1+r.IntN(2400))], nil, nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
		if p.sent += max(n, 0); p.sent == len(p.stream) {
			_ = unix.Shutdown(p.fd, unix.SHUT_WR)
		}
	}
	if step < p.readsFrom || p.end != nil {
		return
	}
	var buffer [16 << 10]byte
	switch n, _, err := unix.Recvfrom(p.fd, buffer[:], unix.MSG_DONTWAIT); {
	case n > 0:
		p.got = append(p.got, buffer[:n]...)
	case err == nil:
		p.end = io.EOF
	case err != unix.EAGAIN:
		p.end = err
	}
}

// connectPeers returns n peers, and the same by the descriptor of their connection on the loop.
func connectPeers(t *testing.T, g *event.Group, n int) (peers []*peer, byFD map[int32]*peer) {
	accepted := make(chan *event.Conn, 1)
	ln, err := g.Listen(t.Context(), "127.0.0.1:0", event.ListenOptions{}, func(c *event.Conn) { accepted <- c }, nil)
	if err != nil {
		t.Fatal(err)
	}
	byFD = map[int32]*peer{}
	for i := range n {
		p := &peer{}
		p.fd, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err = errors.Join(err,
			unix.SetsockoptInt(p.fd, unix.SOL_SOCKET, unix.SO_RCVBUF, 8192),
			unix.SetsockoptInt(p.fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG, 1000),
			unix.SetsockoptInt(p.fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.reset)
		to := &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: ln.Addr().(*net.TCPAddr).Port}
		if err := unix.Connect(p.fd, to); err != nil && err != unix.EINPROGRESS {
			t.Fatal(err)
		}
		p.conn = <-accepted
		fd, err := p.conn.ShrinkSendBuffer(4096 + i%2*8192) // the small one refuses whole writes, the other a part
		if err != nil {
			t.Fatal(err)
		}
		peers, byFD[fd] = append(peers, p), p
	}
	return peers, byFD
}

// TestRelayInFullRounds relays many sessions at once while buffers fill up, peers reset, and the kernel takes only a
// part of some batches. A stream arrives whole unless its own session was reset, and never with a wrong byte.
func TestRelayInFullRounds(t *testing.T) {
	for _, engine := range []string{event.EngineRing, "aio", event.EngineEpoll} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			seen := map[string]int{}
			for seed := range uint64(2) {
				relayInFullRounds(t, engine, seed, seen)
			}
			for _, want := range []string{"short write", "full buffer", "failed write", "failed read", "partial batch"} {
				if engine != event.EngineEpoll && seen[want] == 0 {
					t.Errorf("no batch had a %s", want)
				}
			}
		})
	}
}

func relayInFullRounds(t *testing.T, engine string, seed uint64, seen map[string]int) {
	g, err := event.New(event.Options{Loops: 1, NoRing: engine != event.EngineRing, AIO: engine == "aio"})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	r, loop := rand.New(rand.NewPCG(seed, 0)), g.Loops()[0]
	peers, byFD := connectPeers(t, g, 200)
	for i, p := range peers {
		p.other, p.readsFrom, p.stream = peers[i^1], r.IntN(60), make([]byte, 16<<10+r.IntN(64<<10))
		_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(i)}).Read(p.stream)
		copy(p.stream, "\x30\xff\xff\x7f") // one long PUBLISH, so that nothing looks like a DISCONNECT
		p.resetAt = map[int]uring.Op{0: uring.Recv, 1: uring.Send}[r.IntN(16)]
	}
	if engine != event.EngineEpoll {
		event.NeedRing(t, g)
		event.On(t, loop, func() { loop.SpyOnRing(disturbBatches(r, byFD, seen)) })
	}
	event.On(t, loop, func() {
		for i := 0; i < len(peers); i += 2 {
			s := &relay.Session{}
			s.Adopt(relay.Pair{Device: peers[i].conn, Upstream: peers[i+1].conn, Owner: peers[i]})
			s.Start(nil, nil)
		}
	})
	open, most, limit := len(peers), 0, time.Now().Add(time.Minute)
	for step := 0; open > 0 && time.Now().Before(limit); step++ {
		event.On(t, loop, func() {
			open = 0
			for i, p := range peers {
				if p.resetAt != 0 && step == i%8+2 && (engine == event.EngineEpoll || i%3 == 0) {
					p.reset()
				}
				if p.move(r, step); p.end == nil {
					open++
				}
				most = max(most, p.conn.BufferedBytes())
			}
		})
	}
	g.Close()
	if most > event.BufferBytes+4<<10 {
		t.Errorf("seed %d: a connection kept %d bytes", seed, most)
	}
	for i, p := range peers {
		state := fmt.Sprintf("seed %d: peer %d got %d of %d bytes, then %v", seed, i, len(p.got), len(p.other.stream), p.end)
		switch {
		case !bytes.HasPrefix(p.other.stream, p.got):
			t.Errorf("%s, and some are wrong", state)
		case p.end == nil, p.fd >= 0 && p.other.fd >= 0 && (len(p.got) < len(p.other.stream) || p.end != io.EOF):
			t.Error(state)
		}
	}
}

// disturbBatches resets peers in the middle of a round, cuts batches short, and counts the results of the kernel.
func disturbBatches(r *rand.Rand, byFD map[int32]*peer, seen map[string]int) event.Spy {
	return func(calls []uring.Call, run func([]uring.Call) int) int {
		for _, c := range calls {
			// A read gets the error only if no bytes come before it.
			if p := byFD[c.FD]; p.resetAt == c.Op && r.IntN(3) == 0 {
				if p.reset(); c.Op == uring.Recv && r.IntN(2) == 0 {
					_, _ = unix.Read(int(c.FD), make([]byte, 128<<10))
				}
			}
		}
		if r.IntN(8) == 0 {
			calls = calls[:r.IntN(len(calls))]
			seen["partial batch"]++
		}
		made := run(calls)
		for _, c := range calls[:made] {
			switch {
			case c.Op == uring.Recv && c.Err == unix.ECONNRESET:
				seen["failed read"]++
			case c.Op != uring.Send:
			case c.Err == unix.EAGAIN:
				seen["full buffer"]++
			case c.Err != 0:
				seen["failed write"]++
			case c.N < len(c.Data):
				seen["short write"]++
			}
		}
		return made
	}
}
