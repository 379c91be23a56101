package tlsrecord

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync"
)

// Handshake messages that may follow the handshake of TLS 1.3 (RFC 8446 §4.6).
const (
	messageNewSessionTicket = 4
	messageKeyUpdate        = 24
	messageHeaderBytes      = 4
)

// The limits of crypto/tls.
const (
	maxIgnored      = 16 // records and messages in a row without data
	maxMessageBytes = messageHeaderBytes + 1<<16
)

// input is what a connection has received and not yet delivered.
type input struct {
	data    []byte // decrypted
	raw     []byte // records behind it; the last one may be incomplete
	message []byte // the start of a handshake message that spans records
	buffer  [maxRecordBytes]byte
}

var inputs = sync.Pool{New: func() any { return new(input) }}

func (c *Conn) acquireInput() *input {
	if c.input == nil {
		c.input = inputs.Get().(*input)
	}
	return c.input
}

// releaseInput returns the buffer to the pool unless it has bytes to deliver.
func (c *Conn) releaseInput() {
	if in := c.input; in != nil && (c.readErr != nil || len(in.data)+len(in.raw)+len(in.message) == 0) {
		in.data, in.raw, in.message, c.input = nil, nil, nil, nil
		inputs.Put(in)
	}
}

// Read returns data of one record, or an error. It passes errors of the transport on and may be called again after
// them, so the transport need not block. The end of the stream is io.EOF, or io.ErrUnexpectedEOF within a record.
func (c *Conn) Read(p []byte) (int, error) {
	if c.frozen {
		return 0, ErrFrozen
	}
	in := c.acquireInput()
	defer c.releaseInput()
	for c.readErr == nil {
		if len(in.data) > 0 {
			n := copy(p, in.data)
			in.data = in.data[n:]
			return n, nil
		}
		record, err := in.cutRecord()
		if record != nil {
			err = c.handleRecord(record)
		} else if err == nil {
			if err := in.fillFrom(c.transport); err != nil {
				return 0, err
			}
		}
		if alert, ours := err.(tls.AlertError); ours { // the peer's alerts are wrapped
			err = c.sendAlert(alert)
		}
		c.readErr = err
	}
	return 0, c.readErr
}

// cutRecord removes the first record from raw. It returns nil if the record is incomplete.
func (in *input) cutRecord() ([]byte, error) {
	if len(in.raw) < headerBytes {
		return nil, nil
	}
	n := recordBytes(in.raw)
	switch {
	case binary.BigEndian.Uint16(in.raw[1:]) != tls.VersionTLS12: // also in TLS 1.3
		return nil, alertProtocolVersion
	case n > maxRecordBytes:
		return nil, alertRecordOverflow
	case n > len(in.raw):
		return nil, nil
	}
	record := in.raw[:n]
	in.raw = in.raw[n:]
	return record, nil
}

// fillFrom reads once. There is no data, and raw has less than a record.
func (in *input) fillFrom(transport io.Reader) error {
	kept := copy(in.buffer[:], in.raw)
	n, err := transport.Read(in.buffer[kept:])
	in.raw = in.buffer[:kept+n]
	switch {
	case n > 0:
		return nil
	case err == io.EOF && kept > 0:
		return io.ErrUnexpectedEOF
	}
	return err
}

// handleRecord opens a record and acts on it. A bare tls.AlertError is to be sent to the peer.
func (c *Conn) handleRecord(record []byte) error {
	contentType, data, err := c.in.open(c.suite, record)
	c.cache.noteUse(c)
	switch {
	case err != nil:
		return err
	case contentType == typeHandshake && len(data) > 0:
		return c.handleMessages(data)
	case len(c.input.message) > 0: // RFC 8446 §5.1: nothing may interrupt a message
	case contentType == typeAlert && len(data) == 2:
		return c.handleAlert(data[0], tls.AlertError(data[1]))
	case contentType == typeData && len(data) == 0:
		return c.countIgnored()
	case contentType == typeData:
		c.input.data, c.ignored = data, 0
		return nil
	}
	return alertUnexpectedMessage
}

func (c *Conn) countIgnored() error {
	if c.ignored++; c.ignored > maxIgnored {
		return alertUnexpectedMessage
	}
	return nil
}

func (c *Conn) handleAlert(level byte, alert tls.AlertError) error {
	switch tls13 := c.suite.tls13; {
	case alert == alertCloseNotify:
		return io.EOF
	case tls13 && alert == alertUserCanceled, !tls13 && level == levelWarning:
		return c.countIgnored()
	case tls13 || level == levelFatal:
		return &net.OpError{Op: "remote error", Err: alert}
	}
	return alertUnexpectedMessage
}

// handleMessages adds a fragment to the handshake messages and handles those that are complete.
func (c *Conn) handleMessages(fragment []byte) error {
	if !c.suite.tls13 {
		return alertNoRenegotiation
	}
	in := c.input
	in.message = append(in.message, fragment...)
	for len(in.message) >= messageHeaderBytes {
		n := messageHeaderBytes + int(binary.BigEndian.Uint32(in.message)&0xffffff)
		if n > maxMessageBytes {
			return alertDecodeError
		}
		if n > len(in.message) {
			break
		}
		kind, body := in.message[0], in.message[messageHeaderBytes:n]
		in.message = in.message[n:]
		if err := c.countIgnored(); err != nil {
			return err
		}
		if kind == messageKeyUpdate && len(in.message) == 0 { // RFC 8446 §5.1: it must end its record
			return c.handleKeyUpdate(body)
		}
		if kind != messageNewSessionTicket || c.server {
			return alertUnexpectedMessage
		}
	}
	return nil
}

// handleKeyUpdate follows RFC 8446 §4.6.3. The answer goes out under the old key.
func (c *Conn) handleKeyUpdate(body []byte) error {
	const notRequested, requested = 0, 1
	if len(body) != 1 || body[0] > requested {
		return alertDecodeError
	}
	c.in.updateKey(c.suite)
	if body[0] == requested && c.writeRecord(typeHandshake, []byte{messageKeyUpdate, 0, 0, 1, notRequested}) == nil {
		c.out.updateKey(c.suite)
	}
	return nil // the next Write reports a failed answer
}
