package mqtt

import (
	"bytes"
	"strconv"
	"unicode/utf8"
)

// Version is the protocol level of a CONNECT without the bridge bit. Zero means
// that the version is not known.
type Version byte

// The protocol levels of the three versions.
const (
	V31  Version = 3 // MQTT 3.1, protocol name MQIsdp
	V311 Version = 4 // MQTT 3.1.1
	V5   Version = 5 // MQTT 5.0
)

// String gives "3.1", "3.1.1", "5.0" or "unknown".
func (v Version) String() string {
	switch v {
	case V31:
		return "3.1"
	case V311:
		return "3.1.1"
	case V5:
		return "5.0"
	}
	return "unknown"
}

// PacketType is the upper half of a packet's first byte (3.1.1 §2.2.1).
type PacketType byte

// The control packets.
const (
	CONNECT     PacketType = 1
	CONNACK     PacketType = 2
	PUBLISH     PacketType = 3
	PUBACK      PacketType = 4
	PUBREC      PacketType = 5
	PUBREL      PacketType = 6
	PUBCOMP     PacketType = 7
	SUBSCRIBE   PacketType = 8
	SUBACK      PacketType = 9
	UNSUBSCRIBE PacketType = 10
	UNSUBACK    PacketType = 11
	PINGREQ     PacketType = 12
	PINGRESP    PacketType = 13
	DISCONNECT  PacketType = 14
	AUTH        PacketType = 15 // 5.0 only
)

// TypeOf is the packet type in the first byte of a packet.
func TypeOf(first byte) PacketType { return PacketType(first >> 4) }

// String gives the name of the standard, for example "PUBLISH".
func (t PacketType) String() string {
	if t == 0 || t > AUTH {
		return "reserved " + strconv.Itoa(int(t))
	}
	return [...]string{
		"CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP", "SUBSCRIBE", "SUBACK",
		"UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
	}[t-1]
}

// MaxRemainingLength is the largest value of four length bytes (3.1.1 §2.2.3).
const MaxRemainingLength = 268_435_455

// ValidText is the rule for UTF-8 strings in all versions: well-formed, no
// surrogates, no U+0000 (3.1.1 [MQTT-1.5.3-1, -2], 5.0 [MQTT-1.5.4-1, -2]).
func ValidText(b []byte) bool {
	return bytes.IndexByte(b, 0) < 0 && utf8.Valid(b)
}
