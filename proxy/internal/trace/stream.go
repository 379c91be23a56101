package trace

import (
	"io"
	"net"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Stream is a connection that the relay does not serve, such as an application's. It follows the packet boundaries
// itself, so that a trace can attach at any time. It allows one reader and one writer at a time.
type Stream struct {
	net.Conn
	in      io.Reader
	traced  *Conn
	framers [2]mqtt.Framer
	counts  [2]mqtt.Counts // required by the framers
}

// OpenStream wraps a connection whose CONNECT has been read from in. The caller still closes conn, and must call End.
func (h *Hub) OpenStream(c Client, connect []byte, conn net.Conn, in io.Reader) *Stream {
	s := &Stream{Conn: conn, in: in, traced: h.NewConn(c)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.streams == nil {
		h.streams = map[*Conn]bool{}
	}
	h.streams[s.traced] = true
	s.traced.Begin(connect, time.Now())
	return s
}

// Read implements io.Reader.
func (s *Stream) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	s.observeChunk(FromClient, p[:n])
	return n, err
}

// Write implements io.Writer. It shows the packets first, so that they precede their answers.
func (s *Stream) Write(p []byte) (int, error) {
	s.observeChunk(ToClient, p)
	return s.Conn.Write(p)
}

func (s *Stream) observeChunk(direction int, chunk []byte) {
	s.traced.Observe(direction, s.framers[direction], chunk)
	s.framers[direction].Feed(chunk, &s.counts[direction])
}

// Note shows what the gateway did with a packet.
func (s *Stream) Note(text string) { s.traced.Note(text) }

// End shows a last note, and makes the hub forget the stream.
func (s *Stream) End(text string) {
	h := s.traced.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.streams, s.traced)
	s.traced.Close(text)
}
