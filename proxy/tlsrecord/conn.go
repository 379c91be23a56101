package tlsrecord

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
)

// Conn is a TLS connection after its handshake. An idle one holds no buffer and no cipher. All connections of one
// [Cache] belong to one goroutine.
type Conn struct {
	transport io.ReadWriter
	cache     *Cache
	in, out   direction
	input     *input // nil while no received byte waits
	readErr   error  // final; io.EOF after the peer's close_notify
	writeErr  error  // final; errShutdown after our close_notify
	suite     suite
	server    bool
	frozen    bool
	cached    bool // the cache lists it
	used      bool // since the last sweep of the cache

	ignored     uint8  // records and messages since the last data
	sentRecords uint8  // with data, up to rampRecords
	sentBytes   uint32 // up to rampBytes
}

// ErrFrozen is the error of reads and writes on a frozen connection.
var ErrFrozen = errors.New("tls: connection is frozen for a hand-over")

var errShutdown = errors.New("tls: protocol is shutdown")

// Records grow as in crypto/tls: the first fits one TCP segment, the second two, and so on.
const (
	segmentBytes = 1208
	rampRecords  = 16        // then a record has the full size
	rampBytes    = 128 << 10 // the same
)

// Write sends p. The transport must take each record whole, or fail. An error is final.
func (c *Conn) Write(p []byte) (int, error) {
	sent := 0
	for sent < len(p) {
		n := min(len(p)-sent, c.nextRecordSize())
		if err := c.writeRecord(typeData, p[sent:sent+n]); err != nil {
			return sent, err
		}
		sent += n
	}
	return sent, nil
}

func (c *Conn) nextRecordSize() int {
	if c.sentBytes >= rampBytes || c.sentRecords >= rampRecords {
		return maxDataBytes
	}
	c.sentRecords++
	return min(maxDataBytes, int(c.sentRecords)*(segmentBytes-headerBytes-c.suite.overhead()))
}

// CloseWrite sends close_notify, once. It does not close the transport.
func (c *Conn) CloseWrite() error {
	if c.writeErr == errShutdown {
		return nil
	}
	err := c.writeRecord(typeAlert, []byte{levelWarning, byte(alertCloseNotify)})
	if err == nil {
		c.writeErr = errShutdown
	}
	return err
}

// writeRecord is the only caller of seal.
func (c *Conn) writeRecord(contentType byte, data []byte) error {
	if c.frozen { // the stream would have a gap after Thaw
		c.readErr, c.writeErr = ErrFrozen, ErrFrozen
	}
	if c.writeErr != nil {
		return c.writeErr
	}
	record, err := c.out.seal(c.suite, c.cache.record[:], contentType, data)
	c.cache.noteUse(c)
	if err == nil {
		c.sentBytes = min(c.sentBytes+uint32(len(record)), rampBytes)
		_, err = c.transport.Write(record)
	}
	c.writeErr = err
	return err
}

// sendAlert tells the peer why the connection ends. It returns the error in the form of crypto/tls.
func (c *Conn) sendAlert(alert tls.AlertError) error {
	level := byte(levelFatal)
	if alert == alertNoRenegotiation {
		level = levelWarning
	}
	_ = c.writeRecord(typeAlert, []byte{level, byte(alert)}) // the alert is the better explanation
	c.writeErr = &net.OpError{Op: "local error", Err: alert}
	return c.writeErr
}
