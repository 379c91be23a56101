package packet

import (
	"encoding/binary"

	"github.com/eclipse/paho.golang/packets"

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
	f := fields{rest: body}
	r := Request{Type: h.Type(), ID: f.takeNumber(2)}
	properties, err := DecodeProperties(f.takeList(v), r.Type)
	if err != nil {
		return r, err
	}
	if id := properties.SubscriptionIdentifier; id != nil {
		if *id < 1 || *id > mqtt.MaxRemainingLength {
			return r, &Error{mqtt.CodeProtocolError, "the subscription identifier is out of range"}
		}
		r.SubscriptionID = uint32(*id)
	}
	for len(f.rest) > 0 {
		if len(r.Filters) == maxRequestFilters {
			return r, &Error{mqtt.CodeQuotaExceeded, "one packet has more than 65536 filters"}
		}
		text, options := f.takeText(), byte(0)
		if r.Type == mqtt.SUBSCRIBE {
			options = byte(f.takeNumber(1))
		}
		filter, err := decodeFilter(text, options, v)
		if err != nil {
			return r, err
		}
		r.Filters = append(r.Filters, filter)
	}
	if f.short || r.ID == 0 || len(r.Filters) == 0 {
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
	var properties Properties
	if r.SubscriptionID != 0 {
		properties.SubscriptionIdentifier = new(int(r.SubscriptionID))
	}
	body := appendList(binary.BigEndian.AppendUint16(nil, r.ID), v, properties.Pack(byte(r.Type)))
	for _, f := range r.Filters {
		if body = appendText(body, f.Text); r.Type == mqtt.SUBSCRIBE {
			body = append(body, f.encodeOptions(v))
		}
	}
	return appendPacket(dst, r.Type, body)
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
	f := fields{rest: body}
	a := Ack{Type: h.Type(), ID: f.takeNumber(2)}
	var list []byte
	if a.Type == mqtt.SUBACK || a.Type == mqtt.UNSUBACK {
		list = f.takeList(v)
		a.Codes = f.takeBytes(len(f.rest))
	} else if v == mqtt.V5 && len(f.rest) > 0 {
		if a.Codes = f.takeBytes(1); len(f.rest) > 0 {
			list = f.takeList(v)
		}
	}
	if f.short || len(f.rest) > 0 || a.Type == mqtt.SUBACK && len(a.Codes) == 0 {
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
	body := binary.BigEndian.AppendUint16(nil, a.ID)
	list := (&Properties{ReasonString: a.Reason}).Pack(byte(a.Type))
	if !forFilters {
		return appendPacket(dst, a.Type, appendList(append(body, a.Code()), v, list))
	}
	body = appendList(body, v, list)
	for _, code := range a.Codes {
		if v != mqtt.V5 {
			code = min(code, mqtt.CodeUnspecifiedError)
		}
		body = append(body, code)
	}
	return appendPacket(dst, a.Type, body)
}

// Disconnect is a DISCONNECT (§3.14).
type Disconnect struct {
	Code          byte
	SessionExpiry *uint32 // seconds; nil: as in the CONNECT
}

// ParseDisconnect parses the body of a DISCONNECT.
func ParseDisconnect(body []byte, v mqtt.Version) (d Disconnect, err error) {
	f := fields{rest: body}
	var list []byte
	if v == mqtt.V5 && len(body) > 0 {
		if d.Code = byte(f.takeNumber(1)); len(f.rest) > 0 {
			list = f.takeList(v)
		}
	}
	if f.short || len(f.rest) > 0 {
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
		return appendPacket(dst, mqtt.DISCONNECT, appendList([]byte{d.Code}, v, list))
	}
	if d.Code != mqtt.CodeSuccess {
		return dst
	}
	return appendPacket(dst, mqtt.DISCONNECT, nil)
}

// AppendAcceptance appends a successful CONNACK (§3.2).
func AppendAcceptance(dst []byte, v mqtt.Version, sessionPresent bool, p *Properties) []byte {
	body := []byte{0, mqtt.CodeSuccess}
	if sessionPresent && v != mqtt.V31 {
		body[0] = 1
	}
	return appendPacket(dst, mqtt.CONNACK, appendList(body, v, p.Pack(byte(mqtt.CONNACK))))
}
