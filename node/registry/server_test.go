package registry

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
)

// pipeListener accepts connections in memory. Unlike sockets, they let a simulated clock advance.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	close  func()
	dialed atomic.Int32
}

// startServer serves HTTP until the test ends.
func startServer(t *testing.T, handler http.HandlerFunc) *pipeListener {
	l := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
	l.close = sync.OnceFunc(func() { close(l.closed) })
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(l) }() // it always ends with an error
	t.Cleanup(func() { _ = server.Close() })
	return l
}

func (l *pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case l.conns <- numberedConn{far, int(l.dialed.Add(1))}:
		return near, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *pipeListener) Close() error {
	l.close()
	return nil
}

// numberedConn has a remote address of its own, so that a handler can tell connections apart.
type numberedConn struct {
	net.Conn
	port int
}

func (c numberedConn) RemoteAddr() net.Addr { return &net.TCPAddr{Port: c.port} }
