package tlsrecord

import (
	"bytes"
	"net"
)

// tap lies between crypto/tls and the transport, and follows the records of a handshake.
type tap struct {
	net.Conn
	received, sent scanner
	ahead          []byte // read from the transport, and not yet given to crypto/tls
	lastSent       []byte // a record
	sentBytes      int
	stopped        bool // the handshake is over: bytes only pass through
}

// Read never goes past the end of a record. Otherwise crypto/tls would swallow data that arrives with Finished.
func (t *tap) Read(p []byte) (int, error) {
	if len(t.ahead) > 0 {
		n := copy(p, t.ahead)
		if !t.stopped {
			n = t.received.scanRecord(p[:n])
		}
		t.ahead = t.ahead[n:]
		return n, nil
	}
	t.ahead = nil
	n, err := t.Conn.Read(p)
	if t.stopped || n == 0 {
		return n, err
	}
	end := t.received.scanRecord(p[:n])
	t.ahead = bytes.Clone(p[end:n])
	return end, nil
}

func (t *tap) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0 && !t.stopped; {
		if t.sent.offset == 0 {
			t.lastSent = t.lastSent[:0]
		}
		n := t.sent.scanRecord(rest)
		t.lastSent, rest = append(t.lastSent, rest[:n]...), rest[n:]
		t.sentBytes += n
	}
	return t.Conn.Write(p)
}

// randomOffset is where the random of a hello begins: behind the header and the version (RFC 5246 §7.4.1.3).
const randomOffset = messageHeaderBytes + 2

// scanner finds the ends of the records in one direction.
type scanner struct {
	records    uint64 // complete ones
	offset     int    // within the current record
	header     [headerBytes]byte
	hello      [randomOffset + 32]byte // the start of the first handshake message, which may span records
	helloBytes int
}

// scanRecord consumes the bytes of p that belong to the current record, and returns their number.
func (s *scanner) scanRecord(p []byte) int {
	n := 0
	if s.offset < headerBytes {
		n = copy(s.header[s.offset:], p)
		if s.offset += n; s.offset < headerBytes {
			return n
		}
	}
	size := recordBytes(s.header[:])
	body := p[n:min(len(p), n+size-s.offset)]
	if s.header[0] == typeHandshake {
		s.helloBytes += copy(s.hello[s.helloBytes:], body)
	}
	if s.offset += len(body); s.offset == size {
		s.offset = 0
		s.records++
	}
	return n + len(body)
}

func (s *scanner) helloRandom() []byte { return s.hello[randomOffset:] }
