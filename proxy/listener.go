package proxy

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/listenertls"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// listener is one open address for devices.
type listener struct {
	cfg     ListenerConfig
	number  uint8 // index in Config.Listeners
	ln      *event.Listener
	address atomic.Pointer[netip.AddrPort] // of ln; nil until it is known
	tls     *listenertls.Server            // nil: plain
	upgrade websocket.Options
	trusted networks // may send a PROXY header
	proxies networks // may send the header of cfg.Forwarded
	results map[result]prometheus.Counter
	errors  prometheus.Counter
	// tlsFailures is nil for a plain listener.
	tlsFailures tlsFailures
	logRevoked  rate.Sometimes
}

// newListener prepares a listener and reads its certificate files.
func newListener(cfg ListenerConfig, number int, g *Gateway) (*listener, error) {
	l := &listener{
		cfg: cfg, number: uint8(number), results: g.metrics.listenerMetrics(cfg.Name), errors: g.metrics.accepting.WithLabelValues(cfg.Name),
		upgrade: websocket.Options{Path: cfg.WebSocketPath, Origins: cfg.WebSocketOrigins, GoingAway: g.leaving.Load},
	}
	l.trusted, _ = parseNetworks("trusted", cfg.Trusted) // both are validated
	if cfg.Forwarded != nil {
		l.proxies, _ = parseNetworks("forwarded.from", cfg.Forwarded.From)
	}
	if cfg.TLS != nil {
		var err error
		if l.tls, err = loadListenerTLS(cfg, g.ticketKeys, g.metrics); err != nil {
			return nil, err
		}
		l.tlsFailures = g.metrics.tlsFailures(cfg.Name)
		l.logRevoked.Interval = 10 * time.Second
	}
	return l, nil
}

// listen binds the address and begins to accept. Errors of accept, such as a lack of descriptors, are logged and retried.
func (l *listener) listen(ctx context.Context, g *Gateway) error {
	if l.cfg.Role == RoleApplication {
		return nil
	}
	options := event.ListenOptions{DeferAccept: g.cfg.DeferAccept, Listen: g.listen, Name: "listener/" + l.cfg.Name}
	ln, err := g.events.Listen(ctx, l.cfg.Address, options,
		func(c *event.Conn) { g.accept(l, c) },
		func(err error, pause time.Duration) {
			l.errors.Inc()
			g.log.Warn("accept failed", "listener", l.cfg.Name, "error", err, "pause", pause)
		})
	if err != nil {
		return fmt.Errorf("listen %s: %w", l.cfg.Name, err)
	}
	l.ln = ln
	if a, ok := ln.Addr().(*net.TCPAddr); ok {
		address := a.AddrPort()
		l.address.Store(&address)
	}
	g.log.Info("listening", "listener", l.cfg.Name, "address", ln.Addr().String())
	return nil
}

// close stops accepting. It may be called more than once.
func (l *listener) close() {
	if l.ln != nil {
		_ = l.ln.Close()
	}
}

// destination returns the address that devices connect to; not valid while it is unknown.
func (l *listener) destination() netip.AddrPort {
	if a := l.address.Load(); a != nil {
		return *a
	}
	return netip.AddrPort{}
}
