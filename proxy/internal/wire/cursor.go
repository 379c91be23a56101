// Package wire reads and writes the parts that MQTT packets are made of: lengths, strings and properties.
//
// Package mqtt builds the packets of devices from them, and package packet those of applications. Each of the two
// decides what it accepts. Reading allocates nothing: results point into the packet. Section numbers are those of
// MQTT 5.
package wire

import "encoding/binary"

// ReadVarint reads the variable byte integer (§1.5.5) at the front of buf. n is its length in bytes, 0 if more bytes
// are needed, and -1 if the fourth byte announces a fifth.
func ReadVarint(buf []byte) (value, n int) {
	for i := 0; i < len(buf) && i < 4; i++ {
		value |= int(buf[i]&0x7F) << (7 * i)
		if buf[i] < 0x80 {
			return value, i + 1
		}
	}
	if len(buf) >= 4 {
		return 0, -1
	}
	return 0, 0
}

// IsOverlong reports whether an encoded variable byte integer would have fitted into fewer bytes.
func IsOverlong(encoded []byte) bool { return len(encoded) > 1 && encoded[len(encoded)-1] == 0 }

// Cursor takes fields from the front of a packet. If a field cannot be read, the cursor sets Failed and drops the
// rest. All later reads return zero values, so the caller may check Failed once, at the end.
type Cursor struct {
	Rest   []byte
	Failed bool
}

func (c *Cursor) fail() { c.Rest, c.Failed = nil, true }

// SkipHeader returns a cursor behind the fixed header (§2.1.1) of a packet, which need not be whole.
func SkipHeader(packet []byte) Cursor {
	if len(packet) > 0 {
		if _, n := ReadVarint(packet[1:]); n > 0 {
			return Cursor{Rest: packet[1+n:]}
		}
	}
	return Cursor{Failed: true}
}

// TakeBytes takes n bytes. Their capacity is cut, so that appending to them never overwrites the packet.
func (c *Cursor) TakeBytes(n int) (b []byte) {
	if n > len(c.Rest) {
		c.fail()
		return nil
	}
	b, c.Rest = c.Rest[:n:n], c.Rest[n:]
	return b
}

// TakeByte takes one byte.
func (c *Cursor) TakeByte() (b byte) {
	if len(c.Rest) < 1 {
		c.fail()
		return 0
	}
	b, c.Rest = c.Rest[0], c.Rest[1:]
	return b
}

// TakeUint16 takes a two byte integer (§1.5.2).
func (c *Cursor) TakeUint16() (n uint16) {
	if len(c.Rest) < 2 {
		c.fail()
		return 0
	}
	n, c.Rest = binary.BigEndian.Uint16(c.Rest), c.Rest[2:]
	return n
}

// TakeField takes a string or binary data (§1.5.4, §1.5.6). It calls no other Take, so that the compiler inlines it.
func (c *Cursor) TakeField() []byte {
	if b := c.Rest; len(b) >= 2 {
		if end := 2 + int(binary.BigEndian.Uint16(b)); end <= len(b) {
			c.Rest = b[end:]
			return b[2:end:end]
		}
	}
	c.fail()
	return nil
}

func (c *Cursor) takeVarint() int {
	value, n := ReadVarint(c.Rest)
	if n <= 0 {
		c.fail()
		return 0
	}
	c.Rest = c.Rest[n:]
	return value
}

// TakeList takes a property list (§2.2.2) and returns it without its length. Only MQTT 5 has such lists.
func (c *Cursor) TakeList(v5 bool) []byte {
	if !v5 {
		return nil
	}
	return c.TakeBytes(c.takeVarint())
}

// Kind is the data type of a property.
type Kind uint8

// The data types (§1.5).
const (
	KindByte Kind = iota + 1
	KindUint16
	KindUint32
	KindVarint
	KindString
	KindBinary
	KindPair
)

// Property is one entry of a property list.
type Property struct {
	ID     byte
	Kind   Kind
	Number uint32
	Text   []byte // a string, binary data, or the name of a user property
	Value  []byte // of a user property
}

// TakeProperty takes one property (§2.2.2.2). It fails on an unknown identifier, because its width is unknown too.
// Identifiers are variable byte integers, but all that exist take one byte.
func (c *Cursor) TakeProperty() (p Property) {
	switch p.ID = c.TakeByte(); p.ID {
	case 0x01, 0x17, 0x19, 0x24, 0x25, 0x28, 0x29, 0x2A:
		p.Kind, p.Number = KindByte, uint32(c.TakeByte())
	case 0x13, 0x21, 0x22, 0x23:
		p.Kind, p.Number = KindUint16, uint32(c.TakeUint16())
	case 0x02, 0x11, 0x18, 0x27:
		p.Kind, p.Number = KindUint32, uint32(c.TakeUint16())<<16|uint32(c.TakeUint16())
	case PropSubscriptionID:
		p.Kind, p.Number = KindVarint, uint32(c.takeVarint())
	case 0x03, 0x08, 0x12, 0x15, 0x1A, 0x1C, 0x1F:
		p.Kind, p.Text = KindString, c.TakeField()
	case 0x09, 0x16:
		p.Kind, p.Text = KindBinary, c.TakeField()
	case 0x26:
		p.Kind, p.Text, p.Value = KindPair, c.TakeField(), c.TakeField()
	default:
		c.fail()
	}
	return p
}
