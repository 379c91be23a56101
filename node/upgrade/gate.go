package upgrade

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/listen"
)

// Gate pauses a server's accept loops without closing its sockets. New connections wait in the kernel's queue, or go to
// the other process. The zero value is open.
type Gate struct {
	mu        sync.Mutex
	resumed   chan struct{} // nil unless paused
	listeners []*net.TCPListener
}

// Wrap returns a function like sockets, whose listeners obey the gate. Use it before the first Pause.
func (g *Gate) Wrap(sockets listen.Func) listen.Func {
	return func(ctx context.Context, name, address string, o *net.ListenConfig) (net.Listener, error) {
		ln, err := sockets.Open(ctx, name, address, o)
		tcp, ok := ln.(*net.TCPListener)
		if err != nil || !ok {
			return ln, err
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.listeners = append(g.listeners, tcp)
		life, end := context.WithCancel(context.Background())
		return &gatedListener{ln, g, life.Done(), end}, nil
	}
}

// Pause makes Accept wait, including the calls that have begun.
func (g *Gate) Pause() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.resumed == nil {
		g.resumed = make(chan struct{})
		g.setDeadlines(time.Unix(1, 0))
	}
}

// Resume undoes Pause, if there was one.
func (g *Gate) Resume() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.resumed != nil {
		g.setDeadlines(time.Time{})
		close(g.resumed)
		g.resumed = nil
	}
}

func (g *Gate) setDeadlines(t time.Time) {
	for _, ln := range g.listeners {
		_ = ln.SetDeadline(t) // fails only on a closed listener
	}
}

type gatedListener struct {
	net.Listener
	gate   *Gate
	closed <-chan struct{}
	end    func()
}

func (l *gatedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return conn, err
		}
		l.gate.mu.Lock()
		resumed := l.gate.resumed
		l.gate.mu.Unlock()
		if resumed != nil {
			select {
			case <-resumed:
			case <-l.closed:
			}
		}
	}
}

func (l *gatedListener) Close() error {
	defer l.end()
	return l.Listener.Close()
}
