package mqtt

import (
	"encoding/binary"
	"slices"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
)

// Filter is one entry of a SUBSCRIBE or an UNSUBSCRIBE.
type Filter struct {
	Filter  string
	Options byte   // 5.0 §3.8.3.1; in 3.x the QoS alone
	ID      uint32 // Subscription Identifier, 0 for none
}

// ParseFilters reads a whole SUBSCRIBE or UNSUBSCRIBE (§3.8, §3.10). ok is false if it is malformed.
func ParseFilters(packet []byte, v Version) (id uint16, filters []Filter, ok bool) {
	c := wire.SkipHeader(packet)
	id = c.TakeUint16()
	var f Filter
	properties := wire.Cursor{Rest: c.TakeList(v == V5)}
	for len(properties.Rest) > 0 {
		if p := properties.TakeProperty(); p.ID == wire.PropSubscriptionID {
			f.ID = p.Number
		}
	}
	for len(c.Rest) > 0 && !properties.Failed {
		if f.Filter = string(c.TakeField()); TypeOf(packet[0]) == SUBSCRIBE {
			f.Options = c.TakeByte()
		}
		filters = append(filters, f)
	}
	return id, filters, !c.Failed && !properties.Failed
}

// ParseFilterCodes reads a whole SUBACK or UNSUBACK (§3.9, §3.11). There is one code for each filter, except in an
// UNSUBACK of 3.x, which has none. Codes from 0x80 up are refusals. ok is false if the packet is malformed.
func ParseFilterCodes(packet []byte, v Version) (id uint16, codes []byte, ok bool) {
	c := wire.SkipHeader(packet)
	id = c.TakeUint16()
	c.TakeList(v == V5)
	return id, c.Rest, !c.Failed
}

// AppendFilter is [AppendSubscribe] with the options and the Subscription Identifier of 5.0. 3.x gets the QoS alone.
func AppendFilter(dst []byte, v Version, id uint16, f Filter) []byte {
	if v != V5 {
		f.Options &= 0x03
	}
	start := len(dst)
	dst = wire.AppendField(wire.AppendRequestHead(dst, v == V5, id, f.ID), f.Filter)
	return wire.InsertHeader(append(dst, f.Options), start, SUBSCRIBE)
}

// ParsePublishHead reads a PUBLISH up to its packet identifier (§3.3), so the packet need not be whole. Payload is
// all that follows, including the properties of 5.0. The slices point into packet.
func ParsePublishHead(packet []byte) (p Publish, ok bool) {
	c := wire.SkipHeader(packet)
	if c.Failed {
		return p, false
	}
	w := c.TakePublish(packet[0], false)
	return Publish{Topic: w.Topic, Payload: w.Payload, QoS: w.QoS, ID: w.ID, Retain: w.Retain, Dup: w.Dup}, !c.Failed
}

// ParseMessage returns the topic of a PUBLISH, and as much of its payload as packet has. Both are nil if the payload
// does not begin within packet. The slices point into packet.
func ParseMessage(packet []byte, v Version) (topic, payload []byte) {
	c := wire.SkipHeader(packet)
	if c.Failed {
		return nil, nil
	}
	if w := c.TakePublish(packet[0], v == V5); !c.Failed {
		return w.Topic, w.Payload
	}
	return nil, nil
}

// ParseAck reads a PUBACK, PUBREC, PUBREL or PUBCOMP (§3.4 to §3.7). id is 0 if the packet is too short.
func ParseAck(packet []byte) (id uint16, code byte) {
	c := wire.SkipHeader(packet)
	return c.TakeUint16(), c.TakeByte()
}

// AppendReplay appends a CONNECT with the identity and the credentials of c, without a will and without topic aliases.
// It resumes the session, which 5.0 then keeps for expiry seconds. With expiry 0 it deletes the session instead.
func AppendReplay(dst []byte, c Connect, expiry uint32) []byte {
	c.Properties = appendOtherProperties(
		binary.BigEndian.AppendUint32([]byte{propSessionExpiry}, expiry), c.Properties, propSessionExpiry, propTopicAliasMaximum)
	c.CleanStart, c.HasWill = expiry == 0, false
	return AppendConnect(dst, c)
}

// WithLargestWindow returns a CONNECT that, in 5.0, asks for as many unacknowledged messages as MQTT allows.
func WithLargestWindow(c Connect) Connect {
	c.Properties = appendOtherProperties([]byte{propReceiveMaximum, 0xFF, 0xFF}, c.Properties, propReceiveMaximum)
	return c
}

func appendOtherProperties(dst, properties []byte, omitted ...byte) []byte {
	for in := (wire.Cursor{Rest: properties}); len(in.Rest) > 0; {
		from := in.Rest
		if p := in.TakeProperty(); !in.Failed && !slices.Contains(omitted, p.ID) {
			dst = append(dst, from[:len(from)-len(in.Rest)]...)
		}
	}
	return dst
}

// AppendSessionEnd appends a client's DISCONNECT of 5.0 that deletes the session (§3.14.2.2.2).
func AppendSessionEnd(dst []byte) []byte {
	return append(dst, byte(DISCONNECT)<<4, 7, CodeSuccess, 5, propSessionExpiry, 0, 0, 0, 0)
}

// SetSessionPresent changes the flag of a CONNACK that [ParseConnack] has accepted (§3.2.2.1.1).
func SetSessionPresent(connack []byte, present bool) {
	flags := &wire.SkipHeader(connack).Rest[0]
	if *flags &^= 1; present {
		*flags |= 1
	}
}
