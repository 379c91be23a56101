// Package packet reads and writes the packets that follow a CONNECT, in MQTT 3.1.1 and 5.
//
// Eclipse Paho decodes and encodes property lists. This package adds the few fields around them, because Paho has
// unrelated packet types for the two versions, and its PUBLISH keeps only one subscription identifier. A PUBLISH is
// relayed: its topic, properties and payload stay the bytes that arrived. Section numbers are those of MQTT 5.
package packet

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"

	"github.com/eclipse/paho.golang/packets"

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

// Size returns the length of the whole packet.
func (h Header) Size() int { return 1 + countVarintBytes(h.Length) + h.Length }

// Append appends the header.
func (h Header) Append(dst []byte) []byte {
	return binary.AppendUvarint(append(dst, h.First), uint64(h.Length))
}

// ReadHeader reads a fixed header and checks its flags. The caller checks Size before it reads the body.
func ReadHeader(r *bufio.Reader) (h Header, err error) {
	if h.First, err = r.ReadByte(); err != nil {
		return h, err
	}
	if h.Type() != mqtt.PUBLISH && h.First != makeFirstByte(h.Type()) {
		return h, newMalformed("reserved flags of the fixed header are wrong")
	}
	for shift := 0; shift < 28; shift += 7 {
		b, err := r.ReadByte()
		if h.Length |= int(b&0x7f) << shift; err != nil || b < 0x80 {
			return h, err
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

func makeFirstByte(t mqtt.PacketType) byte {
	if t == mqtt.PUBREL || t == mqtt.SUBSCRIBE || t == mqtt.UNSUBSCRIBE {
		return byte(t)<<4 | 2
	}
	return byte(t) << 4
}

func countVarintBytes(n int) (size int) {
	for size = 1; n >= 0x80; n >>= 7 {
		size++
	}
	return size
}

func appendPacket(dst []byte, t mqtt.PacketType, body []byte) []byte {
	return append(Header{makeFirstByte(t), len(body)}.Append(dst), body...)
}

func appendText[T string | []byte](dst []byte, text T) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(text))), text...)
}

// appendList appends a property list with its length, if the version has properties.
func appendList(dst []byte, v mqtt.Version, list []byte) []byte {
	if v != mqtt.V5 {
		return dst
	}
	return append(binary.AppendUvarint(dst, uint64(len(list))), list...)
}

// maxListBytes bounds a property list, which takes up to seven times the memory when decoded.
const maxListBytes = 256 << 10

// DecodeProperties decodes the property list, without its length, of a packet of type t.
func DecodeProperties(list []byte, t mqtt.PacketType) (p Properties, err error) {
	if len(list) > maxListBytes {
		return p, &Error{mqtt.CodePacketTooLarge, "the properties are longer than 256 KiB"}
	}
	if len(list) > 0 && p.Unpack(bytes.NewBuffer(appendList(nil, mqtt.V5, list)), byte(t)) != nil {
		return Properties{}, newMalformed("the properties of " + t.String() + " are malformed")
	}
	return p, nil
}

// fields takes a body apart. After a read past the end, short is set and all reads return nothing.
type fields struct {
	rest  []byte
	short bool
}

func (f *fields) takeBytes(n int) (b []byte) {
	if n > len(f.rest) {
		f.rest, f.short = nil, true
		return nil
	}
	b, f.rest = f.rest[:n:n], f.rest[n:]
	return b
}

// takeNumber takes a big-endian number of one or two bytes.
func (f *fields) takeNumber(size int) (n uint16) {
	for _, b := range f.takeBytes(size) {
		n = n<<8 | uint16(b)
	}
	return n
}

func (f *fields) takeText() []byte { return f.takeBytes(int(f.takeNumber(2))) }

func (f *fields) takeList(v mqtt.Version) []byte {
	if v != mqtt.V5 {
		return nil
	}
	length, n := binary.Uvarint(f.rest[:min(4, len(f.rest))])
	if n <= 0 {
		f.rest, f.short = nil, true
		return nil
	}
	f.rest = f.rest[n:]
	return f.takeBytes(int(length))
}
