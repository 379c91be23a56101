package api

import (
	linked "container/list"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/api/client"
)

const (
	// maxConnections is how many connections may be open before those that wait for a request make room for new ones.
	maxConnections = 2048
	// probeConnections may come on top when all others are being served. They answer nothing but /healthz and /readyz.
	probeConnections = 64
)

// connections keeps room for probes: idle and slow clients must not make a load balancer think that the gateway is down. Who comes is always taken in.
type connections struct {
	log  *slog.Logger
	warn rate.Sometimes

	mu      sync.Mutex // guards everything below
	open    map[net.Conn]*connection
	waiting linked.List // connections whose next request has not come up to the end of its header, the longest waiting first
	probes  linked.List // connections that answer only probes, the oldest first
}

// connection is one of them.
type connection struct {
	conn net.Conn
	in   *linked.List // nil while a request is being served
	at   *linked.Element
}

type connectionKey struct{}

func newConnections(log *slog.Logger) *connections {
	return &connections{log: log, warn: rate.Sometimes{Interval: time.Minute}, open: map[net.Conn]*connection{}}
}

// accepted takes a new connection in, which http.Server does before it serves it, and makes room for it.
func (c *connections) accepted(ctx context.Context, conn net.Conn) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	k, list := &connection{conn: conn}, &c.waiting
	if len(c.open) >= maxConnections {
		c.warn.Do(func() {
			c.log.Warn("admin API: too many connections; those that wait for a request are closed", "connections", len(c.open))
		})
		switch longest := c.waiting.Front(); {
		case longest != nil:
			c.drop(longest)
		default:
			list = &c.probes
			if list.Len() >= probeConnections {
				c.drop(list.Front())
			}
		}
	}
	c.open[conn] = k
	k.put(list)
	return context.WithValue(ctx, connectionKey{}, list == &c.probes)
}

// changed follows the states of a connection.
func (c *connections) changed(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := c.open[conn]
	switch {
	case k == nil: // dropped
	case state == http.StateClosed, state == http.StateHijacked:
		k.put(nil)
		delete(c.open, conn)
	case k.in == &c.probes:
	case state == http.StateActive: // the header of a request is complete
		k.put(nil)
	case state == http.StateIdle:
		k.put(&c.waiting)
	}
}

// drop closes a connection of a list.
func (c *connections) drop(at *linked.Element) {
	k := at.Value.(*connection)
	k.put(nil)
	delete(c.open, k.conn)
	hangUp(k.conn)
}

// put moves a connection to the end of a list, nil for none.
func (k *connection) put(list *linked.List) {
	if k.in != nil {
		k.in.Remove(k.at)
	}
	if k.in = list; list != nil {
		k.at = list.PushBack(k)
	}
}

// hangUp closes a connection without a word: TLS would first wait for the client to take its farewell.
func hangUp(conn net.Conn) {
	if t, ok := conn.(*tls.Conn); ok {
		conn = t.NetConn()
	}
	_ = conn.Close()
}

// onlyProbes answers on a connection that is kept for probes, and has it closed behind the answer. It reports whether the request may go on.
func onlyProbes(w http.ResponseWriter, r *http.Request) bool {
	if only, _ := r.Context().Value(connectionKey{}).(bool); !only {
		return true
	}
	w.Header().Set("Connection", "close")
	if isProbe(r.URL.Path) {
		return true
	}
	setReadDeadline(w, deadline(time.Second)) // or the server would wait for the rest of a body
	writeProblem(w, r, newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, "too many connections at once").with("Retry-After", "1"))
	return false
}
