package wire

import (
	"bytes"
	"encoding/binary"
)

// IsTopicName reports whether a topic has at least one character and no wildcard (§4.7).
func IsTopicName(topic []byte) bool {
	return len(topic) > 0 && bytes.IndexByte(topic, '#') < 0 && bytes.IndexByte(topic, '+') < 0
}

// Publish is a PUBLISH (§3.3).
type Publish struct {
	Topic, Payload []byte
	Properties     []byte // encoded, without the length
	ID             uint16
	QoS            byte
	Retain, Dup    bool
}

// TakePublish takes the body of a PUBLISH. first is the first byte of the packet.
func (c *Cursor) TakePublish(first byte, v5 bool) Publish {
	p := Publish{QoS: first >> 1 & 3, Retain: first&1 != 0, Dup: first&8 != 0, Topic: c.TakeField()}
	if p.QoS > 0 {
		p.ID = c.TakeUint16()
	}
	p.Properties = c.TakeList(v5)
	p.Payload, c.Rest = c.Rest, nil
	return p
}

// BodySize returns the remaining length of the packet.
func (p *Publish) BodySize(v5 bool) int {
	size := 2 + min(len(p.Topic), MaxFieldBytes) + len(p.Payload)
	if p.QoS > 0 {
		size += 2
	}
	if v5 {
		size += VarintSize(len(p.Properties)) + len(p.Properties)
	}
	return size
}

// Append appends the packet. It computes the length first, because InsertHeader would copy the payload again.
func (p *Publish) Append(dst []byte, v5 bool) []byte {
	first := 0x30 | p.QoS<<1&6
	if p.Retain {
		first |= 1
	}
	if p.Dup {
		first |= 8
	}
	dst = AppendField(AppendVarint(append(dst, first), p.BodySize(v5)), p.Topic)
	if p.QoS > 0 {
		dst = binary.BigEndian.AppendUint16(dst, p.ID)
	}
	return append(AppendList(dst, v5, p.Properties), p.Payload...)
}
