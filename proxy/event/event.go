package event

import (
	"errors"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// ErrAgain says that there is nothing now; Ready tells when there is. It is a temporary net.Error, which crypto/tls lets
// pass without holding it against the connection.
var ErrAgain error = again{}

type again struct{}

func (again) Error() string   { return "nothing now" }
func (again) Temporary() bool { return true }
func (again) Timeout() bool   { return true }

// ErrHandshakeTimeout is what StartTLS reports when its deadline has passed. It is a net.Error with Timeout.
var ErrHandshakeTimeout error = late{}

type late struct{}

func (late) Error() string   { return "TLS handshake not finished in time" }
func (late) Temporary() bool { return false }
func (late) Timeout() bool   { return true }

// ErrHandshakeOusted is what StartTLS reports when a peer has said nothing for 2 s in the middle of its handshake while others waited for a place.
var ErrHandshakeOusted = errors.New("TLS handshake gave way to others")

// errClosed is returned by Loop.Dial and Group.Listen after Group.Close.
var errClosed = errors.New("event loops are closed")

// BufferBytes is the size of Loop.Buffer.
const BufferBytes = 16 << 10

// Options of a group. The zero value of a field means its default.
type Options struct {
	// Loops is the number of event loops. Default: GOMAXPROCS.
	Loops int
	// SpareProcessor lets the group change GOMAXPROCS to make waiting cheaper. Set it for one group of a process at most.
	SpareProcessor bool
	// Portable takes goroutines in place of epoll. It has no effect where there is no epoll.
	Portable bool
	// NoRing turns io_uring off. Otherwise the loops use it where the host allows that.
	NoRing bool
	// AIO lets loops without io_uring make their batches through Linux AIO, where the host allows that.
	AIO bool
	// MinBatch is the smallest number of calls that go through io_uring together. Default 2.
	MinBatch int
	// Handshakes is how many TLS handshakes are worked on at once over all loops, in the server's role and as many in the client's. More wait in
	// order for as long as their deadline, without a goroutine. Default 1024.
	Handshakes int
	// UserTimeout is how long sent bytes may stay without an acknowledgement, and how long a peer may keep its window
	// closed, before the connection breaks (TCP_USER_TIMEOUT, RFC 5482; Linux only), and for how long a silent peer may
	// leave keepalive without an answer, see keepAlive. Default 2 min.
	UserTimeout time.Duration
	// Logger gets what no caller can be told. Default: nothing is logged.
	Logger *slog.Logger
}

func (o Options) withDefaults() Options {
	if o.Loops <= 0 {
		o.Loops = runtime.GOMAXPROCS(0)
	}
	if o.MinBatch <= 0 {
		o.MinBatch = 2
	}
	if o.Handshakes <= 0 {
		o.Handshakes = 1024
	}
	if o.UserTimeout <= 0 {
		o.UserTimeout = 2 * time.Minute
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// keepAlive is set on every connection: the first probe after half of UserTimeout in silence, then at least three more before it is over. Linux
// counts no probes where there is a user timeout: it ends a connection when that much time has passed and a probe is unanswered, so that
// one lost probe would be the end if the first came as late as that.
func (o *Options) keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: o.UserTimeout / 2, Interval: max(time.Second, (o.UserTimeout / 8).Truncate(time.Second)), Count: 4}
}

// Events are what Ready is called for.
type Events uint8

const (
	// Readable: there may be something to read, or the end, or an error.
	Readable Events = 1 << iota
	// Writable: connected, or everything that was held has gone out.
	Writable
)

// Handler is told what a connection is ready for. Ready runs on the connection's loop and never from within a call on the
// same connection. It reads until ErrAgain, or calls Resume to go on in the next round, or stops, which is back-pressure.
type Handler interface {
	Ready(c *Conn, ev Events)
}

// Stream is one layer of a connection: the socket, TLS on it, or what Wrap has put on top. All calls come from the
// connection's loop. Read and Write keep to the rules of Conn.Read and Conn.Write.
type Stream interface {
	Read(p []byte) (int, error)
	Write(p []byte) error
	CloseWrite()
	HalfCloses() bool
}

// Group is a number of event loops with what they share.
type Group struct {
	opts    Options
	loops   []*Loop
	engine  Engine
	servers slots          // of handshakes with those who were accepted
	clients slots          // and with those who were dialled: neither can keep the other from connecting
	joining sync.WaitGroup // loops, handshakes, goroutines of portable connections and listeners

	hasSpare         atomic.Bool // see adjustProcessors
	recentHandshakes atomic.Int64
	resumeAdjusting  atomic.Pointer[chan struct{}] // set while all loops are idle; see waitForRound

	mu        sync.Mutex // guards the two below; nothing of ours is locked under it
	listeners map[*Listener]struct{}
	closed    bool
}

// New starts the loops.
func New(o Options) (*Group, error) {
	o = o.withDefaults()
	g := &Group{opts: o, listeners: map[*Listener]struct{}{}}
	g.servers.init(o.Handshakes, quietTime)
	g.clients.init(o.Handshakes, 0) // who dialled knows when to give up
	for i := range o.Loops {
		l, err := newLoop(g, i)
		if err != nil {
			for _, l := range g.loops {
				l.poll.close()
			}
			return nil, err
		}
		g.loops = append(g.loops, l)
	}
	g.chooseEngine()
	g.pairLoops()
	if o.SpareProcessor && g.engine.Name != EnginePortable {
		g.joining.Go(g.adjustProcessors)
	}
	for _, l := range g.loops {
		g.joining.Go(l.run)
	}
	return g, nil
}

// Loops returns the loops, in the order of their index.
func (g *Group) Loops() []*Loop { return g.loops }

// HandshakesInFlight is how many TLS handshakes are being worked on.
func (g *Group) HandshakesInFlight() int { return g.servers.inFlight() + g.clients.inFlight() }

// Close stops accepting, closes every connection that is left without calling its handler, and waits until every goroutine
// of the group has gone. It is idempotent, and must not be called on a loop.
func (g *Group) Close() {
	g.mu.Lock()
	if !g.closed {
		close(g.servers.closed)
		close(g.clients.closed)
	}
	g.closed = true
	var open []*Listener
	for ln := range g.listeners {
		open = append(open, ln)
	}
	g.mu.Unlock()
	for _, ln := range open {
		_ = ln.Close() // nobody is left to act on what it says
	}
	for _, l := range g.loops {
		l.stop()
	}
	g.joining.Wait()
}

// enter adds a listener unless the group is closed.
func (g *Group) enter(ln *Listener) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.listeners[ln] = struct{}{}
	return true
}

func (g *Group) leave(ln *Listener) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.listeners, ln)
}
