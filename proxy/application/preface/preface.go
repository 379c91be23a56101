// Package preface takes a blocking connection through the steps before the CONNECT: PROXY header, TLS and the
// WebSocket upgrade. The parsers and rules are those of the device listeners, which run them on event loops.
package preface

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// Options are the transport settings of a listener. The zero value is plain TCP.
type Options struct {
	ProxyProtocol    string         // a mode of package proxyheader
	Trusted          []netip.Prefix // may send a PROXY header
	TLS              *tls.Config    // nil: none
	MaxRecordSize    int            // bytes in a TLS record; 0: the default of TLS
	WebSocketPath    string         // empty: no WebSocket
	WebSocketOrigins []string
	ForwardedHeader  string
	Forwarders       []netip.Prefix // may send ForwardedHeader
}

// Client is a connection that is ready for MQTT. Each Write must consist of whole packets.
type Client struct {
	net.Conn
	Socket net.Conn       // below all layers
	Remote netip.AddrPort // behind trusted proxies
	TLS    proxyheader.TLSInfo
}

// Accept runs the steps. The caller sets a deadline before, and closes conn. Remote is set even after an error.
func (o *Options) Accept(conn net.Conn) (Client, error) {
	c := Client{Conn: conn, Socket: conn}
	c.Remote, _ = netip.ParseAddrPort(conn.RemoteAddr().String())
	if err := o.readProxyHeader(&c); err != nil {
		return c, fmt.Errorf("read PROXY header: %w", err)
	}
	if o.TLS != nil {
		secured := tls.Server(c.Conn, o.TLS)
		if err := secured.Handshake(); err != nil {
			return c, fmt.Errorf("TLS handshake: %w", err)
		}
		c.Conn = recordConn{secured, cmp.Or(o.MaxRecordSize, 16<<10)}
		c.TLS = proxyheader.TLSInfoOf(new(secured.ConnectionState()))
	}
	if o.WebSocketPath == "" {
		return c, nil
	}
	err := o.upgradeToWebSocket(&c)
	return c, err
}

func containsAddress(networks []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(a.Unmap()) })
}

func (o *Options) readProxyHeader(c *Client) error {
	if !containsAddress(o.Trusted, c.Remote.Addr()) {
		if o.ProxyProtocol == proxyheader.Require {
			return errors.New("the source is not trusted")
		}
		return nil
	}
	return c.readHead(proxyheader.ErrIncomplete, func(b []byte) (int, error) {
		h, consumed, err := proxyheader.Parse(b, o.ProxyProtocol)
		if err != nil && !errors.Is(err, proxyheader.ErrAbsent) {
			return 0, err
		}
		c.Remote, c.TLS = cmp.Or(h.Source, c.Remote), h.TLSInfo
		return consumed, nil
	})
}

func (o *Options) upgradeToWebSocket(c *Client) error {
	rules := &websocket.Options{Path: o.WebSocketPath, Origins: o.WebSocketOrigins}
	isProxy := func(a netip.Addr) bool { return containsAddress(o.Forwarders, a) }
	err := c.readHead(event.ErrAgain, func(b []byte) (int, error) {
		response, consumed, err := websocket.Upgrade(b, rules)
		if errors.Is(err, event.ErrAgain) {
			return 0, err
		}
		c.Remote = websocket.ForwardedFor(b, o.ForwardedHeader, c.Remote, isProxy)
		_, writeErr := c.Write(response)
		return consumed, cmp.Or(err, writeErr)
	})
	if err == nil {
		c.Conn = newFrameConn(c.Conn)
	}
	return err
}

// readHead reads while parse returns incomplete; parse bounds the length. Unconsumed bytes are read again later.
func (c *Client) readHead(incomplete error, parse func([]byte) (consumed int, err error)) error {
	var head []byte
	chunk := make([]byte, 1024)
	for {
		n, err := c.Read(chunk)
		if n == 0 && err != nil {
			return err
		}
		head = append(head, chunk[:n]...)
		if consumed, err := parse(head); !errors.Is(err, incomplete) {
			c.Conn = &replayConn{c.Conn, head[consumed:]}
			return err
		}
	}
}

// replayConn returns bytes that were read too early before those of the connection.
type replayConn struct {
	net.Conn
	early []byte
}

func (c *replayConn) Read(p []byte) (int, error) {
	if len(c.early) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.early)
	c.early = c.early[n:]
	return n, nil
}

// recordConn limits the size of TLS records.
type recordConn struct {
	*tls.Conn
	limit int
}

func (c recordConn) Write(p []byte) (written int, _ error) {
	for record := range slices.Chunk(p, c.limit) {
		n, err := c.Conn.Write(record)
		if written += n; err != nil {
			return written, err
		}
	}
	return written, nil
}
