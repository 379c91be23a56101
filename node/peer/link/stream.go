package link

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A stream is a connection for calls that leaves HTTP after its first request. It suits many small messages: the
// headers of a call take some 250 bytes.

// StreamHandler serves a stream that another member opened. The link closes conn when the handler returns.
type StreamHandler func(from fsm.GatewayID, conn net.Conn)

const (
	pathStream     = "/v1/stream/"
	streamAccepted = "HTTP/1.1 101 Switching Protocols\r\n\r\n"
)

// OpenStream opens a named stream to another gateway. ctx limits only the opening. The caller closes the connection.
func (l *Link) OpenStream(ctx context.Context, to Target, name string) (net.Conn, error) {
	if !callName.MatchString(name) {
		return nil, unknownCall("?")
	}
	conn, err := l.config.Dial(ctx, to, ForCalls)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	answer := make([]byte, len(streamAccepted))
	if _, err = fmt.Fprintf(conn, "GET %s%s HTTP/1.1\r\nHost: peer\r\n\r\n", pathStream, name); err == nil {
		_, err = io.ReadFull(conn, answer)
	}
	if err == nil && string(answer) != streamAccepted {
		err = fmt.Errorf("the gateway answered %q", answer)
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("open stream: %w", err)
	}
	slowKeepAlive(conn)
	stream := &dialedStream{conn, l}
	l.dialed.Store(stream, nil)
	stream.closeIfDistrusted() // the authorities may have changed since the handshake
	return stream, nil
}

// StreamKeepAlive is how long a stream is idle before TCP probes it. It is longer than for other connections, because
// every pair of gateways may have a stream.
const StreamKeepAlive = 15 * time.Second

func slowKeepAlive(conn net.Conn) {
	if c, ok := conn.(*tls.Conn); ok {
		conn = c.NetConn()
	}
	if c, ok := conn.(*net.TCPConn); ok {
		_ = c.SetKeepAlivePeriod(StreamKeepAlive) // otherwise it only probes more often
	}
}

type dialedStream struct {
	net.Conn
	link *Link
}

// Close implements net.Conn.
func (s *dialedStream) Close() error {
	s.link.dialed.Delete(s)
	return s.Conn.Close()
}

func (s *dialedStream) closeIfDistrusted() {
	if c, ok := s.Conn.(*tls.Conn); ok && !s.link.config.Trusts(c.ConnectionState().PeerCertificates) {
		c.NetConn().Close()
	}
}

// closeDistrustedStreams checks the streams that this gateway opened. The port checks the accepted ones.
func (l *Link) closeDistrustedStreams() {
	for s := range l.dialed.Range {
		s.(*dialedStream).closeIfDistrusted()
	}
}

// acceptStream hands the connection of a member to the handler that it names.
func (l *Link) acceptStream(w http.ResponseWriter, r *http.Request) {
	peer, ok := r.Context().Value(connKey{}).(*peerConn)
	if !ok || !l.server.admitMember(w, r, peer.hello) {
		return
	}
	handler := l.config.Streams[r.PathValue("name")]
	if handler == nil {
		http.NotFound(w, r)
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack() // nothing is buffered: the caller waits for the answer
	if err != nil {
		return
	}
	defer conn.Close()
	peer.streaming.Store(true) // from here on, port.recheck closes the connection if it loses trust
	if peer.distrusted.Load() {
		return
	}
	conn.SetDeadline(time.Time{})
	slowKeepAlive(peer.Conn)
	if _, err := io.WriteString(conn, streamAccepted); err == nil {
		from := peer.hello.Source
		handler(from, memberStream{conn, func() error { return l.server.checkMember(l.config.Life, from) }})
	}
}
