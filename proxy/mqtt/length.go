package mqtt

import (
	"bytes"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
)

// The two protocol names, each with its length in front (3.1.1 §3.1.2.1).
const (
	nameMQTT   = "\x00\x04MQTT"
	nameMQIsdp = "\x00\x06MQIsdp"
)

// ConnectLength looks at the first bytes of a connection. total is the length
// in bytes of the whole CONNECT packet, fixed header included, or 0 when buf is
// still too short to tell. limit bounds total; 0 stands for the bound of the
// protocol. The error is a *ParseError: not_mqtt, bad_length or too_large.
func ConnectLength(buf []byte, limit int) (total int, err error) {
	if len(buf) == 0 {
		return 0, nil
	}
	// MQTT 3.1 gives the lower half of the byte no meaning, so old firmware may
	// send anything there; only what opens a TLS record is kept out.
	if TypeOf(buf[0]) != CONNECT || buf[0] == tlsHandshake {
		return 0, newParseError(ReasonNotMQTT, 0, 0, foreignProtocol(buf[0]))
	}
	value, n := wire.ReadVarint(buf[1:])
	switch {
	case n < 0:
		return 0, newParseError(ReasonBadLength, 0, 0, "remaining length has a fifth byte")
	case n == 0:
		return 0, nil
	}
	total = 1 + n + value
	if limit > 0 && total > limit {
		return 0, newParseError(ReasonTooLarge, RefuseTooLarge, peekVersion(buf[1+n:]), "CONNECT is longer than the limit")
	}
	return total, nil
}

// tlsHandshake is the first byte of a TLS ClientHello record.
const tlsHandshake = 0x16

// foreignProtocol guesses for the operator what else was meant for this port.
func foreignProtocol(first byte) string {
	switch first {
	case tlsHandshake:
		return "TLS on a listener without TLS"
	case 'G', 'H', 'O', 'D':
		return "looks like HTTP"
	case 'P', '\r':
		return "looks like HTTP or a PROXY header"
	}
	return "first byte is not a CONNECT header"
}

// peekVersion finds 5.0 in the first bytes of a body that will not be read, so
// that such a client can still be told what was wrong.
func peekVersion(body []byte) Version {
	if len(body) > len(nameMQTT) && bytes.HasPrefix(body, []byte(nameMQTT)) && Version(body[len(nameMQTT)]) == V5 {
		return V5
	}
	return 0
}

// PacketLength tells the length of the packet, of whatever type, that buf
// begins with: header and body together, in bytes. ok is false while buf is too
// short to tell. It is for the first packet of a broker, CONNACK or AUTH. limit
// bounds total; 0 stands for the bound of the protocol. The error is a
// *ParseError: malformed (type 0), bad_length or too_large.
func PacketLength(buf []byte, limit int) (total int, ok bool, err error) {
	if len(buf) == 0 {
		return 0, false, nil
	}
	if TypeOf(buf[0]) == 0 {
		return 0, false, newParseError(ReasonMalformed, 0, 0, "packet type 0")
	}
	value, n := wire.ReadVarint(buf[1:])
	switch {
	case n < 0:
		return 0, false, newParseError(ReasonBadLength, 0, 0, "remaining length has a fifth byte")
	case n == 0:
		return 0, false, nil
	}
	total = 1 + n + value
	if limit > 0 && total > limit {
		return 0, false, newParseError(ReasonTooLarge, 0, 0, "packet is longer than the limit")
	}
	return total, true, nil
}
