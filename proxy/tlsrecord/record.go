package tlsrecord

import (
	"bytes"
	"crypto/subtle"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"math"
)

// Sizes of RFC 8446 §5. A valid AEAD record of TLS 1.2 is within them too.
const (
	headerBytes    = 5
	nonceBytes     = 12
	tagBytes       = 16
	maxDataBytes   = 1 << 14
	maxRecordBytes = headerBytes + maxDataBytes + 256
)

// Content types.
const (
	typeAlert     = 21
	typeHandshake = 22
	typeData      = 23
)

// Alerts and their levels (RFC 8446 §6, RFC 5246 §7.2).
const (
	alertCloseNotify       tls.AlertError = 0
	alertUnexpectedMessage tls.AlertError = 10
	alertBadRecordMAC      tls.AlertError = 20
	alertRecordOverflow    tls.AlertError = 22
	alertDecodeError       tls.AlertError = 50
	alertProtocolVersion   tls.AlertError = 70
	alertUserCanceled      tls.AlertError = 90
	alertNoRenegotiation   tls.AlertError = 100

	levelWarning = 1
	levelFatal   = 2
)

var errSequence = errors.New("tls: sequence numbers are used up")

// recordBytes returns the length of a record with its header.
func recordBytes(header []byte) int { return headerBytes + int(binary.BigEndian.Uint16(header[3:])) }

// seal builds the next record in buffer, which has maxRecordBytes. No other function encrypts.
func (d *direction) seal(s suite, buffer []byte, contentType byte, data []byte) ([]byte, error) {
	if d.seq == math.MaxUint64 {
		return nil, errSequence
	}
	prefix := append(buffer[:0], contentType, 3, 3)
	prefix = binary.BigEndian.AppendUint16(prefix, uint16(len(data)+s.overhead()))
	if s.tls13 {
		prefix[0] = typeData
		data = append(append(prefix[headerBytes:], data...), contentType)
	} else if s.explicitNonceBytes() > 0 {
		prefix = binary.BigEndian.AppendUint64(prefix, d.seq)
	}
	nonce, additional := d.prepareCipher(s, prefix, len(data))
	d.seq++
	return d.cipher.aead.Seal(prefix, nonce, data, additional), nil
}

// open authenticates the next record and decrypts it in place.
func (d *direction) open(s suite, record []byte) (contentType byte, data []byte, err error) {
	start := headerBytes + s.explicitNonceBytes()
	switch {
	case d.seq == math.MaxUint64:
		return 0, nil, errSequence
	case s.tls13 && record[0] != typeData:
		return 0, nil, alertUnexpectedMessage
	case len(record) < start+tagBytes:
		return 0, nil, alertBadRecordMAC
	}
	sealed := record[start:]
	nonce, additional := d.prepareCipher(s, record[:start], len(sealed)-tagBytes)
	if data, err = d.cipher.aead.Open(sealed[:0], nonce, sealed, additional); err != nil {
		return 0, nil, alertBadRecordMAC
	}
	d.seq++
	if len(record) > headerBytes+maxDataBytes+s.overhead() {
		return 0, nil, alertRecordOverflow
	}
	if !s.tls13 {
		return record[0], data, nil
	}
	if data = bytes.TrimRight(data, "\x00"); len(data) == 0 { // padding, RFC 8446 §5.4
		return 0, nil, alertUnexpectedMessage
	}
	return data[len(data)-1], data[:len(data)-1], nil
}

// prepareCipher loads the cipher and returns its arguments for the next record (RFC 8446 §5.2 and §5.3, RFC 5246
// §6.2.3.3, RFC 7905 §2). prefix is the header with the explicit nonce, if there is one.
func (d *direction) prepareCipher(s suite, prefix []byte, dataBytes int) (nonce, additional []byte) {
	c := d.loadCipher(s)
	seq := binary.BigEndian.AppendUint64(c.additional[:0], d.seq)
	counter := seq
	if len(prefix) > headerBytes {
		counter = prefix[headerBytes:]
	}
	c.nonce = d.iv
	subtle.XORBytes(c.nonce[4:], c.nonce[4:], counter)
	if s.tls13 {
		return c.nonce[:], append(c.additional[:0], prefix...)
	}
	return c.nonce[:], binary.BigEndian.AppendUint16(append(seq, prefix[:3]...), uint16(dataBytes))
}
