package packet

import (
	"encoding/binary"

	"github.com/eclipse/paho.golang/packets"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// maxRequestFilters bounds the filters of one packet, which take more memory when parsed.
const maxRequestFilters = 1 << 16

// Filter is a topic filter with its subscription options (§3.8.3.1).
type Filter struct {
	Text                       string
	QoS, RetainHandling        byte
	NoLocal, RetainAsPublished bool
}

// Request is a SUBSCRIBE (§3.8) or an UNSUBSCRIBE (§3.10).
type Request struct {
	Type           mqtt.PacketType
	ID             uint16
	SubscriptionID uint32 // 0: none
	Filters        []Filter
}

// ParseRequest parses a SUBSCRIBE or an UNSUBSCRIBE. It leaves [ValidFilter] to the caller.
func ParseRequest(h Header, body []byte, v mqtt.Version) (Request, error) {
	c := wire.Cursor{Rest: body}
	r := Request{Type: h.Type(), ID: c.TakeUint16()}
	properties, err := DecodeProperties(c.TakeList(v == mqtt.V5), r.Type)
	if err != nil {
		return r, err
	}
	if id := properties.SubscriptionIdentifier; id != nil {
		if *id < 1 || *id > mqtt.MaxRemainingLength {
			return r, &Error{mqtt.CodeProtocolError, "the subscription identifier is out of range"}
		}
		r.SubscriptionID = uint32(*id)
	}
	for len(c.Rest) > 0 {
		if len(r.Filters) == maxRequestFilters {
			return r, &Error{mqtt.CodeQuotaExceeded, "one packet has more than 65536 filters"}
		}
		text, options := c.TakeField(), byte(0)
		if r.Type == mqtt.SUBSCRIBE {
			options = c.TakeByte()
		}
		filter, err := decodeFilter(text, options, v)
		if err != nil {
			return r, err
		}
		r.Filters = append(r.Filters, filter)
	}
	if c.Failed || r.ID == 0 || len(r.Filters) == 0 {
		return r, newMalformed(r.Type.String() + " is cut short, or lacks a packet identifier or a filter")
	}
	return r, nil
}

func decodeFilter(text []byte, options byte, v mqtt.Version) (Filter, error) {
	f := Filter{
		Text: string(text), QoS: options & 3, NoLocal: options&4 != 0, RetainAsPublished: options&8 != 0,
		RetainHandling: options >> 4,
	}
	switch _, shared := CutShare(f.Text); {
	case !mqtt.ValidText(text):
		return f, newMalformed("a filter is not UTF-8 text")
	case f.QoS > 2, f.RetainHandling > 2, v != mqtt.V5 && options > 2:
		return f, newMalformed("the subscription options have a reserved value")
	case shared && f.NoLocal:
		return f, &Error{mqtt.CodeProtocolError, "a shared subscription has the option No Local"}
	}
	return f, nil
}

func (f Filter) encodeOptions(v mqtt.Version) byte {
	if v != mqtt.V5 {
		return f.QoS
	}
	return (&packets.SubOptions{
		QoS: f.QoS, RetainHandling: f.RetainHandling, NoLocal: f.NoLocal, RetainAsPublished: f.RetainAsPublished,
	}).Pack()
}

// Append appends the packet. In MQTT 3.1.1 only the QoS remains of the options.
func (r Request) Append(dst []byte, v mqtt.Version) []byte {
	if r.Type != mqtt.SUBSCRIBE {
		r.SubscriptionID = 0
	}
	start := len(dst)
	dst = wire.AppendRequestHead(dst, v == mqtt.V5, r.ID, r.SubscriptionID)
	for _, f := range r.Filters {
		if dst = wire.AppendField(dst, f.Text); r.Type == mqtt.SUBSCRIBE {
			dst = append(dst, f.encodeOptions(v))
		}
	}
	return wire.InsertHeader(dst, start, r.Type)
}

// Ack is a PUBACK, PUBREC, PUBREL, PUBCOMP, SUBACK or UNSUBACK.
type Ack struct {
	Type   mqtt.PacketType
	ID     uint16
	Codes  []byte // one for each filter, or at most one for a PUBLISH; none means success
	Reason string
}

// Code returns the first reason code.
func (a Ack) Code() byte {
	if len(a.Codes) == 0 {
		return mqtt.CodeSuccess
	}
	return a.Codes[0]
}

// ParseAck parses an acknowledgement.
func ParseAck(h Header, body []byte, v mqtt.Version) (Ack, error) {
	c := wire.Cursor{Rest: body}
	a := Ack{Type: h.Type(), ID: c.TakeUint16()}
	var list []byte
	if a.Type == mqtt.SUBACK || a.Type == mqtt.UNSUBACK {
		list = c.TakeList(v == mqtt.V5)
		a.Codes = c.TakeBytes(len(c.Rest))
	} else if v == mqtt.V5 && len(c.Rest) > 0 {
		if a.Codes = c.TakeBytes(1); len(c.Rest) > 0 {
			list = c.TakeList(v == mqtt.V5)
		}
	}
	if c.Failed || len(c.Rest) > 0 || a.Type == mqtt.SUBACK && len(a.Codes) == 0 {
		return a, newMalformed(a.Type.String() + " has the wrong length")
	}
	if len(list) == 0 {
		return a, nil
	}
	properties, err := DecodeProperties(list, a.Type)
	a.Reason = properties.ReasonString
	return a, err
}

// Append appends the packet. In MQTT 3.1.1 only a SUBACK has codes, and each failure is 0x80.
func (a Ack) Append(dst []byte, v mqtt.Version) []byte {
	forFilters := a.Type == mqtt.SUBACK || a.Type == mqtt.UNSUBACK
	if v != mqtt.V5 && a.Type != mqtt.SUBACK || !forFilters && a.Code() == mqtt.CodeSuccess {
		return mqtt.AppendAck(dst, a.Type, a.ID)
	}
	start, list := len(dst), (&Properties{ReasonString: a.Reason}).Pack(byte(a.Type))
	dst = binary.BigEndian.AppendUint16(dst, a.ID)
	if !forFilters {
		return wire.InsertHeader(wire.AppendList(append(dst, a.Code()), true, list), start, a.Type)
	}
	dst = wire.AppendList(dst, v == mqtt.V5, list)
	for _, code := range a.Codes {
		if v != mqtt.V5 {
			code = min(code, mqtt.CodeUnspecifiedError)
		}
		dst = append(dst, code)
	}
	return wire.InsertHeader(dst, start, a.Type)
}

// Disconnect is a DISCONNECT (§3.14).
type Disconnect struct {
	Code          byte
	SessionExpiry *uint32 // seconds; nil: as in the CONNECT
}

// ParseDisconnect parses the body of a DISCONNECT.
func ParseDisconnect(body []byte, v mqtt.Version) (d Disconnect, err error) {
	c := wire.Cursor{Rest: body}
	var list []byte
	if v == mqtt.V5 && len(body) > 0 {
		if d.Code = c.TakeByte(); len(c.Rest) > 0 {
			list = c.TakeList(v == mqtt.V5)
		}
	}
	if c.Failed || len(c.Rest) > 0 {
		return d, newMalformed("DISCONNECT has the wrong length")
	}
	properties, err := DecodeProperties(list, mqtt.DISCONNECT)
	d.SessionExpiry = properties.SessionExpiryInterval
	return d, err
}

// Append appends the packet of a client. To have its will published, a client of MQTT 3.1.1 sends nothing.
func (d Disconnect) Append(dst []byte, v mqtt.Version) []byte {
	if v == mqtt.V5 {
		list := (&Properties{SessionExpiryInterval: d.SessionExpiry}).Pack(byte(mqtt.DISCONNECT))
		return wire.InsertHeader(wire.AppendList(append(dst, d.Code), true, list), len(dst), mqtt.DISCONNECT)
	}
	if d.Code != mqtt.CodeSuccess {
		return dst
	}
	return append(dst, mqtt.ClientDisconnect(v)...)
}

// ParseConnect parses a CONNECT strictly, except that it accepts a Mosquitto bridge. It clears the bridge's bit in whole.
func ParseConnect(whole []byte) (mqtt.Connect, error) {
	const bridgeBit = 0x80
	c := wire.SkipHeader(whole)
	c.TakeField() // the protocol name
	isBridge := len(c.Rest) > 0 && c.Rest[0]&bridgeBit != 0
	if isBridge {
		c.Rest[0] &^= bridgeBit
	}
	connect, err := mqtt.ParseConnect(whole, true)
	connect.Bridge = isBridge
	return connect, err
}

// AppendAcceptance appends a successful CONNACK (§3.2).
func AppendAcceptance(dst []byte, v mqtt.Version, sessionPresent bool, p *Properties) []byte {
	start, flags := len(dst), byte(0)
	if sessionPresent && v != mqtt.V31 {
		flags = 1
	}
	dst = wire.AppendList(append(dst, flags, mqtt.CodeSuccess), v == mqtt.V5, p.Pack(byte(mqtt.CONNACK)))
	return wire.InsertHeader(dst, start, mqtt.CONNACK)
}
