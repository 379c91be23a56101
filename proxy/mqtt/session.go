package mqtt

import (
	"encoding/binary"
	"slices"
)

const propSubscriptionID = 0x0B

// Filter is one entry of a SUBSCRIBE or an UNSUBSCRIBE.
type Filter struct {
	Filter  string
	Options byte   // 5.0 §3.8.3.1; in 3.x the QoS alone
	ID      uint32 // Subscription Identifier, 0 for none
}

// skipFixedHeader returns a cursor on the body of a packet. It is empty if the header is incomplete.
func skipFixedHeader(packet []byte) cursor {
	if len(packet) > 0 {
		if _, n := uvarint(packet[1:]); n > 0 {
			return cursor{rest: packet[1+n:]}
		}
	}
	return cursor{}
}

// idAndProperties takes a packet identifier and, in 5.0, the properties behind it.
func (c *cursor) idAndProperties(v Version) (id uint16, list []byte, ok bool) {
	if id, ok = c.u16(); ok && v == V5 {
		list, _, ok = c.propertyList()
	}
	return id, list, ok
}

// ParseFilters reads a whole SUBSCRIBE or UNSUBSCRIBE (§3.8, §3.10). ok is false if it is malformed.
func ParseFilters(packet []byte, v Version) (id uint16, filters []Filter, ok bool) {
	c := skipFixedHeader(packet)
	id, list, ok := c.idAndProperties(v)
	var f Filter
	for properties := (cursor{rest: list}); ok && len(properties.rest) > 0; {
		var p property
		if p, ok = properties.nextProperty(); p.id == propSubscriptionID {
			f.ID = p.num
		}
	}
	for ok && len(c.rest) > 0 {
		var text []byte
		if text, ok = c.field(); ok && TypeOf(packet[0]) == SUBSCRIBE {
			f.Options, ok = c.u8()
		}
		f.Filter = string(text)
		filters = append(filters, f)
	}
	return id, filters, ok
}

// ParseFilterCodes reads a whole SUBACK or UNSUBACK (§3.9, §3.11). There is one code for each filter, except in an
// UNSUBACK of 3.x, which has none. Codes from 0x80 up are refusals. ok is false if the packet is malformed.
func ParseFilterCodes(packet []byte, v Version) (id uint16, codes []byte, ok bool) {
	c := skipFixedHeader(packet)
	id, _, ok = c.idAndProperties(v)
	return id, c.rest, ok
}

// AppendFilter is [AppendSubscribe] with the options and the Subscription Identifier of 5.0. 3.x gets the QoS alone.
func AppendFilter(dst []byte, v Version, id uint16, f Filter) []byte {
	if v != V5 {
		return AppendSubscribe(dst, v, id, []byte(f.Filter), f.Options)
	}
	var list Properties
	if f.ID != 0 {
		list = appendUvarint([]byte{propSubscriptionID}, int(f.ID))
	}
	dst = append(dst, byte(SUBSCRIBE)<<4|0x02)
	dst = appendUvarint(dst, 2+listSize(list)+fieldSize([]byte(f.Filter))+1)
	dst = binary.BigEndian.AppendUint16(dst, id)
	return append(appendField(appendList(dst, list), []byte(f.Filter)), f.Options)
}

// ParsePublishHead reads a PUBLISH up to its packet identifier (§3.3), so the packet need not be whole. Payload is
// all that follows, including the properties of 5.0. The slices point into packet.
func ParsePublishHead(packet []byte) (p Publish, ok bool) {
	c := skipFixedHeader(packet)
	if p.Topic, ok = c.field(); !ok {
		return p, false
	}
	p.Dup, p.QoS, p.Retain = packet[0]&0x08 != 0, packet[0]>>1&0x03, packet[0]&0x01 != 0
	if p.QoS > 0 {
		p.ID, ok = c.u16()
	}
	p.Payload = c.rest
	return p, ok
}

// ParseAck reads a PUBACK, PUBREC, PUBREL or PUBCOMP (§3.4 to §3.7). id is 0 if the packet is too short.
func ParseAck(packet []byte) (id uint16, code byte) {
	c := skipFixedHeader(packet)
	id, _ = c.u16()
	code, _ = c.u8()
	return id, code
}

// AppendReplay appends a CONNECT with the identity and the credentials of c, without a will and without topic aliases.
// It resumes the session, which 5.0 then keeps for expiry seconds. With expiry 0 it deletes the session instead.
func AppendReplay(dst []byte, c Connect, expiry uint32) []byte {
	list := binary.BigEndian.AppendUint32([]byte{propSessionExpiry}, expiry)
	for properties := (cursor{rest: c.Properties}); ; {
		from := properties.rest
		p, ok := properties.nextProperty()
		if !ok {
			break
		}
		if !slices.Contains([]byte{propSessionExpiry, propTopicAliasMaximum}, p.id) {
			list = append(list, from[:len(from)-len(properties.rest)]...)
		}
	}
	c.CleanStart, c.HasWill, c.Properties = expiry == 0, false, list
	return AppendConnect(dst, c)
}

// AppendSessionEnd appends a client's DISCONNECT of 5.0 that deletes the session (§3.14.2.2.2).
func AppendSessionEnd(dst []byte) []byte {
	return append(dst, byte(DISCONNECT)<<4, 7, CodeSuccess, 5, propSessionExpiry, 0, 0, 0, 0)
}

// SetSessionPresent changes the flag of a CONNACK that [ParseConnack] has accepted (§3.2.2.1.1).
func SetSessionPresent(connack []byte, present bool) {
	flags := &skipFixedHeader(connack).rest[0]
	if *flags &^= 1; present {
		*flags |= 1
	}
}
