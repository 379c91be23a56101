package mqtt

import (
	"encoding/binary"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
)

// AppendConnect appends the CONNECT that c describes (3.1.1 §3.1, 5.0 §3.1) and
// returns the extended slice. It is for clients, such as a load generator: the
// gateway itself only passes on what devices sent. c.Version must be one of the
// three, 3.1 is written with its own protocol name and the bridge bit where
// Bridge is set. Of 5.0 the property lists are written as they stand in
// Properties and Will.Properties; the fields that [ParseConnect] fills from them
// are not looked at. User name, password and will are there when their Has… is
// set. Nothing is judged: a field of more than 65535 bytes is cut there, since
// its length has two bytes (§1.5.3).
func AppendConnect(dst []byte, c Connect) []byte {
	name := nameMQTT
	if c.Version == V31 {
		name = nameMQIsdp
	}
	level := byte(c.Version)
	if c.Bridge {
		level |= bridgeBit
	}
	start, v5 := len(dst), c.Version == V5
	dst = append(append(dst, name...), level, connectFlags(&c))
	dst = binary.BigEndian.AppendUint16(dst, c.KeepAlive)
	dst = wire.AppendList(dst, v5, c.Properties)
	dst = wire.AppendField(dst, c.ClientID)
	if c.HasWill {
		dst = wire.AppendList(dst, v5, c.Will.Properties)
		dst = wire.AppendField(dst, c.Will.Topic)
		dst = wire.AppendField(dst, c.Will.Payload)
	}
	if c.HasUsername {
		dst = wire.AppendField(dst, c.Username)
	}
	if c.HasPassword {
		dst = wire.AppendField(dst, c.Password)
	}
	return wire.InsertHeader(dst, start, CONNECT)
}

func connectFlags(c *Connect) byte {
	var flags byte
	if c.CleanStart {
		flags |= flagCleanStart
	}
	if c.HasWill {
		flags |= flagWill | c.Will.QoS<<3&flagWillQoS
		if c.Will.Retain {
			flags |= flagWillRetain
		}
	}
	if c.HasUsername {
		flags |= flagUsername
	}
	if c.HasPassword {
		flags |= flagPassword
	}
	return flags
}

// Publish is what [AppendPublish] writes.
type Publish struct {
	Topic   []byte
	Payload []byte
	QoS     byte   // 0 to 2
	ID      uint16 // packet identifier; not written with QoS 0
	Retain  bool
	Dup     bool
}

// AppendPublish appends a PUBLISH to, or from, a peer of version v (3.1.1 §3.3,
// 5.0 §3.3 with no properties). Topic and payload together may have
// [MaxRemainingLength] less a few bytes; that is the caller's to keep.
func AppendPublish(dst []byte, v Version, p Publish) []byte {
	w := wire.Publish{Topic: p.Topic, Payload: p.Payload, ID: p.ID, QoS: p.QoS, Retain: p.Retain, Dup: p.Dup}
	return w.Append(dst, v == V5)
}

// AppendSubscribe appends a SUBSCRIBE for one topic filter with the QoS wanted,
// 0 to 2, and, in 5.0, no other option and no properties (3.1.1 §3.8, 5.0 §3.8).
func AppendSubscribe(dst []byte, v Version, id uint16, filter []byte, qos byte) []byte {
	return AppendFilter(dst, v, id, Filter{Filter: string(filter), Options: qos & 0x03})
}

// AppendAck appends an answer that is a packet identifier alone: PUBACK, PUBREC,
// PUBREL or PUBCOMP (3.1.1 §3.4 to §3.7). In 5.0 this short form says success
// (§3.4.2.1).
func AppendAck(dst []byte, t PacketType, id uint16) []byte {
	return append(dst, wire.MakeFirstByte(t), 2, byte(id>>8), byte(id))
}

// AppendPing appends a PINGREQ (3.1.1 §3.12).
func AppendPing(dst []byte) []byte { return append(dst, byte(PINGREQ)<<4, 0) }
