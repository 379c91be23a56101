package application

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Server has the application listeners of one gateway and their sessions.
type Server struct {
	opts     Options
	timers   timers
	metrics  *metrics
	logRate  *rate.Limiter // of the lines that clients can cause at will
	mixUps   mixUps
	early    earlyValues
	removals removals
	refused  refusedMessages
	reserve  atomic.Int64 // bytes that are left of it; see inbox.go

	ctx     context.Context // ends when all sockets must close at once
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex // guards what follows, and the claims of sessions
	sockets  map[string]net.Listener
	pending  []net.Conn // before their CONNECT, oldest first
	sessions map[*session]bool
	closed   bool
}

// New allocates a Server and registers its metrics.
func New(o Options) (*Server, error) {
	o.Memory = o.Memory.OrUnlimited()
	srv := &Server{
		opts: o, timers: makeDefaultTimers(), logRate: rate.NewLimiter(1, 50),
		sockets: map[string]net.Listener{}, sessions: map[*session]bool{},
	}
	srv.ctx, srv.cancel = context.WithCancel(context.Background())
	srv.reserve.Store(min(defaultReserve, o.Memory.Messages.Size()/3*2))
	srv.metrics = newMetrics(srv)
	return srv, o.Registerer.Register(srv.metrics)
}

// Open binds a listener and begins to serve it. ctx only bounds the binding.
func (srv *Server) Open(ctx context.Context, l Listener) error {
	socket, err := srv.opts.Listen.Open(ctx, "listener/"+l.Name, l.Address, &net.ListenConfig{})
	if err != nil {
		return fmt.Errorf("open listener %q: %w", l.Name, err)
	}
	srv.mu.Lock()
	defer srv.mu.Unlock()
	if srv.closed {
		return errors.Join(net.ErrClosed, socket.Close())
	}
	l.MaxPacketBytes = cmp.Or(l.MaxPacketBytes, defaultMaxPacket)
	srv.fitPacketLimit(&l)
	srv.sockets[l.Name] = socket
	srv.metrics.addListener(l.Name)
	srv.running.Go(func() { srv.acceptConnections(&l, socket) })
	srv.opts.Logger.Info("listening", "listener", l.Name, "address", socket.Addr().String())
	return nil
}

// Addrs returns the addresses of the listeners, by name.
func (srv *Server) Addrs() map[string]net.Addr {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	addrs := map[string]net.Addr{}
	for name, socket := range srv.sockets {
		addrs[name] = socket.Addr()
	}
	return addrs
}

func (srv *Server) acceptConnections(l *Listener, socket net.Listener) {
	for {
		conn, err := socket.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			srv.opts.Logger.Warn("accept failed", "listener", l.Name, "error", err)
			pause(srv.ctx, time.Second)
			continue
		}
		srv.addPending(conn)
		srv.running.Go(func() { srv.serveConnection(l, conn) })
	}
}

// addPending displaces the oldest connection at the limit, so that silent ones cannot lock applications out.
func (srv *Server) addPending(conn net.Conn) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	if srv.pending = append(srv.pending, conn); srv.closed || len(srv.pending) > maxPending {
		_ = srv.pending[0].Close()
		srv.pending = slices.Delete(srv.pending, 0, 1)
	}
}

func (srv *Server) removePending(conn net.Conn) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	srv.pending = slices.DeleteFunc(srv.pending, func(c net.Conn) bool { return c == conn })
}

func (srv *Server) listSessions() []*session {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	return slices.Collect(maps.Keys(srv.sessions))
}

// Disconnect ends an application's connection to this gateway, and reports whether there was one.
func (srv *Server) Disconnect(key fsm.ApplicationID) (found bool) {
	for _, s := range srv.listSessions() {
		if s.key == key {
			s.end(endRemoved)
			found = true
		}
	}
	return found
}

// Close closes the listeners and disconnects the applications without publishing their wills. Messages on their way
// may finish until ctx ends. Close waits for all goroutines, and may be called again.
func (srv *Server) Close(ctx context.Context) {
	srv.stopServing()
	defer srv.cancel()
	defer context.AfterFunc(ctx, srv.cancel)()
	srv.running.Wait()
}

// Abandon cuts off listeners and applications, and waits for nothing.
func (srv *Server) Abandon() {
	srv.stopServing()
	srv.cancel()
}

func (srv *Server) stopServing() {
	srv.mu.Lock()
	srv.closed = true
	for _, socket := range srv.sockets {
		_ = socket.Close()
	}
	for _, conn := range srv.pending {
		_ = conn.Close()
	}
	srv.pending = nil
	srv.mu.Unlock()
	for _, s := range srv.listSessions() {
		s.end(endShutdown)
	}
}
