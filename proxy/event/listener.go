package event

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/listen"
)

const (
	firstPause = 5 * time.Millisecond // after an error of accept
	lastPause  = time.Second
)

// ListenOptions of a listener.
type ListenOptions struct {
	// DeferAccept leaves a connection with the kernel until its first byte has come, or a second has passed
	// (TCP_DEFER_ACCEPT; Linux only). It is for listeners where the peer speaks first.
	DeferAccept bool
	Listen      listen.Func // nil: bind a new socket
	Name        string      // for Listen
}

// Listener accepts connections onto the loops of a group.
type Listener struct {
	group  *Group
	opts   ListenOptions
	addr   net.Addr
	accept func(*Conn)
	failed func(error, time.Duration)

	fd     int32        // with epoll; in each loop's set
	ln     net.Listener // portable
	closed atomic.Bool
	once   sync.Once
	done   sync.WaitGroup // of the portable accept loop
}

// Listen binds "host:port". accept is called on a loop of the group with each new connection, whose RemoteAddr costs nothing
// during the call; it sets a handler, starts TLS or closes the connection before it returns. failed is called with each error
// of accept, such as EMFILE, and for how long the listener then pauses on that loop: 5 ms, doubling up to 1 s. Listen must
// not be called on a loop. ctx bounds only the binding.
func (g *Group) Listen(ctx context.Context, address string, o ListenOptions, accept func(*Conn), failed func(error, time.Duration)) (*Listener, error) {
	config := net.ListenConfig{KeepAliveConfig: g.opts.keepAlive()}
	config.SetMultipathTCP(false) // its sockets cost more and take few of the options
	nl, err := o.Listen.Open(ctx, o.Name, address, &config)
	if err != nil {
		return nil, err
	}
	ln := &Listener{group: g, opts: o, addr: nl.Addr(), accept: accept, failed: failed, fd: -1, ln: nl}
	if g.loops[0].poll.ep == nil {
		ln.done.Go(ln.acceptPortable)
	} else if err := ln.attach(); err != nil {
		_ = ln.Close() // the first error is the one to tell
		return nil, fmt.Errorf("attach listener: %w", err)
	}
	if !g.enter(ln) { // last, so that Group.Close finds a whole listener or none
		_ = ln.Close() // nobody has seen it
		return nil, errClosed
	}
	return ln, nil
}

// Addr is what the listener is bound to, with the port that was chosen.
func (ln *Listener) Addr() net.Addr { return ln.addr }

// Close stops accepting. When it returns, no accept runs or will run. It is idempotent, and must not be called on a loop.
func (ln *Listener) Close() error {
	var err error
	ln.once.Do(func() {
		ln.closed.Store(true)
		ln.acceptSimulated(false)
		if ln.ln != nil {
			err = ln.ln.Close()
		}
		ln.done.Wait()
		ln.group.each(func(l *Loop) {
			if l.poll.ep != nil {
				l.poll.ep.detach(ln)
			}
		})
		if ln.fd >= 0 {
			sysClose(ln.fd)
		}
		ln.group.leave(ln)
	})
	return err
}

// each runs f on every loop that still runs, in the order of their index, and waits for each.
func (g *Group) each(f func(*Loop)) {
	for _, l := range g.loops {
		done := make(chan struct{})
		if l.Post(func() { defer close(done); f(l) }) {
			<-done
		}
	}
}

// arrival is an accepted socket on its way to a loop.
type arrival struct {
	socket socket
	remote netip.AddrPort
	conn   *Conn
}

// take makes connections of accepted sockets, on their loop and outside of a batch.
func (ln *Listener) take(l *Loop, arrivals ...arrival) {
	batched := l.batch.pays(len(arrivals))
	for i := range arrivals {
		c := l.adopt(arrivals[i].socket, fCanWrite)
		if arrivals[i].conn = c; ln.opts.DeferAccept {
			if batched {
				l.batch.planRead(c)
			}
			c.flags |= fCanRead | fTopRead
		}
	}
	if batched {
		l.batch.begin()
		defer l.batch.end()
	}
	for _, a := range arrivals {
		if ln.closed.Load() {
			a.conn.Close()
			continue
		}
		l.accepted, l.acceptedFrom = a.conn, a.remote
		ln.accept(a.conn)
		l.accepted = nil
		if a.socket.port != nil && !a.conn.has(fClosed) {
			a.socket.port.start()
		}
	}
}

// lighter is the loop with the fewest connections if l has clearly more than it, otherwise l.
func (g *Group) lighter(l *Loop) *Loop {
	least, fewest := l, l.load.Load()
	mine := fewest
	for _, other := range g.loops {
		if n := other.load.Load(); n < fewest {
			least, fewest = other, n
		}
	}
	if mine-fewest > 16+fewest/8 {
		return least
	}
	return l
}

// acceptPortable is the accept loop of the portable poller.
func (ln *Listener) acceptPortable() {
	pause := time.Duration(0)
	next := 0
	for !ln.closed.Load() {
		nc, err := ln.ln.Accept()
		if err != nil {
			if ln.closed.Load() {
				return
			}
			pause = min(max(2*pause, firstPause), lastPause)
			if ln.failed != nil {
				ln.failed(err, pause)
			}
			time.Sleep(pause)
			continue
		}
		pause = 0
		l := ln.group.lighter(ln.group.loops[next%len(ln.group.loops)])
		next++
		p := newPort(l, nc)
		l.load.Add(1) // from now on, as in acceptor.give
		if !l.Post(func() { l.load.Add(-1); ln.take(l, arrival{socket: socket{fd: -1, port: p}, remote: p.remote()}) }) {
			l.load.Add(-1)
			p.close()
		}
	}
}
