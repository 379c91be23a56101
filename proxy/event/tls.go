package event

import (
	"errors"
	"io"
	"net"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/tlsrecord"
)

// tlsSocket is what TLS sees of a connection: during the handshake it waits, afterwards it never does.
type tlsSocket struct {
	handshake *handshake
	conn      *Conn
}

func (s *tlsSocket) Read(p []byte) (int, error) {
	if s.handshake != nil {
		n, err := s.handshake.read(p)
		s.handshake.countReceived(n)
		return n, err
	}
	n, err := s.conn.readSocket(p)
	s.conn.loop.encrypted += n
	return n, err
}

func (s *tlsSocket) Write(p []byte) (int, error) {
	if s.handshake != nil {
		return s.handshake.write(p)
	}
	if l := s.conn.loop; l.gathering == s.conn {
		l.records = append(l.records, p...)
		return len(p), nil
	}
	if err := s.conn.writeSocket(p, false); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close is not what closes a connection; its owner does.
func (s *tlsSocket) Close() error                     { return nil }
func (s *tlsSocket) LocalAddr() net.Addr              { return nil }
func (s *tlsSocket) RemoteAddr() net.Addr             { return nil }
func (s *tlsSocket) SetDeadline(time.Time) error      { return nil }
func (s *tlsSocket) SetReadDeadline(time.Time) error  { return nil }
func (s *tlsSocket) SetWriteDeadline(time.Time) error { return nil }

// recordLayer is a *tls.Conn or a *tlsrecord.Conn.
type recordLayer interface {
	io.ReadWriter
	CloseWrite() error
}

// tlsStream is a TLS connection as a layer. The record layer passes ErrAgain on without holding it against the connection, and
// keeps what it has read of a record.
type tlsStream struct {
	tls      recordLayer
	obstacle tlsrecord.Obstacle // why tls is a *tls.Conn
	conn     *Conn
	answers  int    // bytes held that reading has written
	round    uint32 // of the loop, in which reads were made
	reads    uint32
	limit    int // of the data in a record; 0: none but the protocol's
}

// mostRecords is how many reads a connection has in one round. Each gives no more than a record, which may be of one byte: a handler that counts
// bytes would keep the others on the loop waiting for very many of them.
const mostRecords = 64

// mostAnswers is how many bytes of TLS's own may wait for a peer. It can ask for an answer with every record (KeyUpdate, RFC 8446 §4.6.3), and
// nobody who reads waits for what that writes.
const mostAnswers = 64 << 10

var errAnswers = errors.New("peer asks for key updates and takes none")

func (s *tlsStream) Read(p []byte) (int, error) {
	if round := s.conn.loop.round; s.round != round {
		s.round, s.reads = round, 0
	}
	if s.reads++; s.reads > mostRecords {
		s.conn.flags |= fMore
		return 0, ErrAgain
	}
	held := len(s.conn.x.out)
	n, err := s.tls.Read(p)
	if more := len(s.conn.x.out) - held; more > 0 {
		if s.answers = min(s.answers, held) + more; s.answers > mostAnswers {
			return 0, errAnswers
		}
	}
	switch {
	case n > 0:
		return n, nil // an error comes again
	case errors.Is(err, io.ErrUnexpectedEOF):
		return 0, io.EOF // without close_notify, in the middle of a record
	case err == nil, err == tlsrecord.ErrFrozen && s.conn.movableTLS().Frozen():
		return 0, ErrAgain
	}
	return 0, err
}

func (s *tlsStream) Write(p []byte) error {
	if s.limit > 0 && len(p) > s.limit {
		return s.WriteParts(p, allOf)
	}
	_, err := s.tls.Write(p)
	return err
}

func (s *tlsStream) CloseWrite() {
	s.notify()
	s.conn.closeWriteSocket()
}

// notify sends close_notify, once. The caller then ends the stream, so both leave in one segment.
func (s *tlsStream) notify() {
	l := s.conn.loop
	l.gathering = s.conn
	_ = s.tls.CloseWrite() // this and the write fail on a broken connection, which is noticed by reading
	l.gathering = nil
	if len(l.records) > 0 {
		_ = s.conn.writeSocket(l.records, true)
		l.records = l.records[:0]
	}
}

func (s *tlsStream) HalfCloses() bool { return true }
