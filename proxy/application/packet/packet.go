// Package packet reads and writes the packets that follow a CONNECT, in MQTT 3.1.1 and 5.
//
// Eclipse Paho decodes and encodes property lists. The fields around them come from package wire, because Paho has
// unrelated packet types for the two versions, and its PUBLISH keeps only one subscription identifier. A PUBLISH is
// relayed: its topic, properties and payload stay the bytes that arrived. Section numbers are those of MQTT 5.
package packet

import (
	"bufio"
	"bytes"
	"io"

	"github.com/eclipse/paho.golang/packets"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Reason codes (§2.4) that package mqtt does not need.
const (
	CodeWithWill             byte = 0x04
	CodeNoSubscribers        byte = 0x10
	CodeNoSubscription       byte = 0x11
	CodeImplementation       byte = 0x83
	CodeFilterInvalid        byte = 0x8F
	CodeTopicAliasInvalid    byte = 0x94
	CodeSharedUnsupported    byte = 0x9E
	CodeWildcardsUnsupported byte = 0xA2
)

// Error is a violation of the protocol, with the reason code for the DISCONNECT.
type Error struct {
	Code byte
	Text string
}

// Error implements error.
func (e *Error) Error() string { return e.Text }

func newMalformed(text string) error { return &Error{mqtt.CodeMalformedPacket, text} }

// Properties is a decoded property list (§2.2.2).
type Properties = packets.Properties

// Header is the fixed header of a packet (§2.1.1).
type Header struct {
	First  byte // type and flags
	Length int  // of the body
}

// Type returns the packet type.
func (h Header) Type() mqtt.PacketType { return mqtt.TypeOf(h.First) }

// QoS returns the QoS of a PUBLISH.
func (h Header) QoS() byte { return h.First >> 1 & 3 }

// Size returns the length of the whole packet.
func (h Header) Size() int { return 1 + wire.VarintSize(h.Length) + h.Length }

// Append appends the header.
func (h Header) Append(dst []byte) []byte { return wire.AppendVarint(append(dst, h.First), h.Length) }

// ReadHeader reads a fixed header and checks its flags. The caller checks Size before it reads the body.
func ReadHeader(r *bufio.Reader) (h Header, err error) {
	if h.First, err = r.ReadByte(); err != nil {
		return h, err
	}
	if h.Type() != mqtt.PUBLISH && h.First != wire.MakeFirstByte(h.Type()) {
		return h, newMalformed("reserved flags of the fixed header are wrong")
	}
	var length [4]byte
	for i := range length {
		if length[i], err = r.ReadByte(); err != nil {
			return h, err
		}
		if value, n := wire.ReadVarint(length[:i+1]); n > 0 {
			return Header{h.First, value}, nil
		}
	}
	return h, newMalformed("the remaining length has a fifth byte")
}

// ReadBody reads the rest of a packet into new memory.
func ReadBody(r *bufio.Reader, h Header) ([]byte, error) {
	body := make([]byte, h.Length)
	_, err := io.ReadFull(r, body)
	return body, err
}

// maxListBytes bounds a property list, which takes up to seven times the memory when decoded.
const maxListBytes = 256 << 10

// DecodeProperties decodes the property list, without its length, of a packet of type t.
func DecodeProperties(list []byte, t mqtt.PacketType) (p Properties, err error) {
	if len(list) > maxListBytes {
		return p, &Error{mqtt.CodePacketTooLarge, "the properties are longer than 256 KiB"}
	}
	if len(list) > 0 && p.Unpack(bytes.NewBuffer(wire.AppendList(nil, true, list)), byte(t)) != nil {
		return Properties{}, newMalformed("the properties of " + t.String() + " are malformed")
	}
	return p, nil
}
