package trace

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Limits of one line.
const (
	maxFields  = 100
	maxText    = 1 << 10
	maxPayload = 4 << 10
)

const hidden = "(hidden)"

// redactor describes a packet, and rebuilds it from the fields that the reader may see. It copies no byte that it has
// not understood. Section numbers are those of MQTT 5.
type redactor struct {
	in       wire.Cursor
	out      []byte // the new body
	line     Line
	v5       bool
	payloads bool
}

// redactPacket returns the line for a packet of size bytes that begins with head. The line does not point into head.
func redactPacket(head []byte, size int, v mqtt.Version, payloads bool) Line {
	typ := mqtt.TypeOf(head[0])
	r := redactor{in: wire.SkipHeader(head), v5: v == mqtt.V5, payloads: payloads}
	r.line = Line{Kind: kindPacket, Type: typ.String(), Size: size}
	switch typ {
	case mqtt.CONNECT:
		r.copyConnect()
	case mqtt.CONNACK:
		r.copyConnack()
	case mqtt.PUBLISH:
		r.copyPublish(head[0], size-len(head))
	case mqtt.PUBACK, mqtt.PUBREC, mqtt.PUBREL, mqtt.PUBCOMP:
		r.copyNumber("id")
		r.copyOutcome(typ)
	case mqtt.SUBSCRIBE, mqtt.UNSUBSCRIBE, mqtt.SUBACK, mqtt.UNSUBACK:
		r.copySubscriptions(typ)
	case mqtt.DISCONNECT, mqtt.AUTH:
		r.copyOutcome(typ)
	}
	switch failed := r.in.Failed || len(r.in.Rest) > 0; {
	case size > len(head) && (failed || typ != mqtt.PUBLISH):
		if r.line.Text = "too large to show in full"; typ == mqtt.CONNECT { // it may also be malformed
			r.line.Fields, r.line.Payload = nil, nil
		}
	case failed: // a wrong length may have moved a secret into another field
		r.line.Text, r.line.Fields, r.line.Payload = "malformed", nil, nil
	default:
		r.line.Redacted = append(wire.AppendVarint([]byte{head[0]}, len(r.out)), r.out...)
	}
	return r.line
}

// copyConnect follows §3.1.
func (r *redactor) copyConnect() {
	r.out = wire.AppendField(r.out, r.in.TakeField()) // the protocol name
	r.v5 = mqtt.Version(r.copyByte()&0x7F) == mqtt.V5
	flags := r.copyByte()
	r.addFlag("clean_start", flags&0x02)
	r.copyNumber("keep_alive")
	r.copyProperties("", false)
	r.copyText("client_id")
	if flags&0x04 != 0 {
		r.copyProperties("will_", r.payloads)
		r.copyText("will_topic")
		r.addNumber("will_qos", int(flags>>3&3))
		r.addFlag("will_retain", flags&0x20)
		will := r.in.TakeField()
		r.addNumber("will_payload_bytes", len(will))
		r.out = wire.AppendField(r.out, r.keepPayload(will, len(will)))
	}
	if flags&0x80 != 0 && len(r.in.Rest) > 0 { // MQTT 3.1 may announce these two and leave them out
		r.copyText("username")
	}
	if flags&0x40 != 0 && len(r.in.Rest) > 0 {
		r.in.TakeField()
		r.addField("password", hidden)
		r.out = wire.AppendField(r.out, hidden)
	}
}

// copyConnack follows §3.2. A broker without MQTT 5 answers every client in the old form.
func (r *redactor) copyConnack() {
	r.addField("session_present", strconv.FormatBool(r.copyByte()&1 != 0))
	code, text := r.copyByte(), "accepted (0)"
	if r.v5 = r.v5 && len(r.in.Rest) > 0; code != 0 {
		text = cause.Refusal(code, r.v5, "")
	}
	r.addField("code", text)
	r.copyProperties("", false)
}

// copyPublish follows §3.3. The last unread bytes of the packet are not in r.in.
func (r *redactor) copyPublish(first byte, unread int) {
	r.copyText("topic")
	qos := int(first >> 1 & 3)
	if r.addNumber("qos", qos); qos > 0 {
		r.copyNumber("id")
	}
	r.addFlag("retain", first&1)
	r.addFlag("dup", first&8)
	r.copyProperties("", r.payloads)
	payload := r.in.TakeBytes(len(r.in.Rest))
	r.addNumber("payload_bytes", len(payload)+unread)
	r.out = append(r.out, r.keepPayload(payload, len(payload)+unread)...)
}

// keepPayload returns the part of a payload that the reader may see.
func (r *redactor) keepPayload(head []byte, size int) []byte {
	if r.payloads && !r.in.Failed {
		if r.line.Payload = bytes.Clone(head[:min(len(head), maxPayload)]); len(r.line.Payload) < size {
			r.line.Text = fmt.Sprintf("payload cut to %d bytes", len(r.line.Payload))
		}
	}
	return r.line.Payload
}

// copyOutcome copies a reason code and properties. Both are optional (§3.4.2.1).
func (r *redactor) copyOutcome(typ mqtt.PacketType) {
	if r.v5 && len(r.in.Rest) > 0 {
		if r.addField("code", nameCode(typ, r.copyByte())); len(r.in.Rest) > 0 {
			r.copyProperties("", r.payloads && typ != mqtt.AUTH)
		}
	}
}

// copySubscriptions follows §3.8 to §3.11.
func (r *redactor) copySubscriptions(typ mqtt.PacketType) {
	r.copyNumber("id")
	r.copyProperties("", r.payloads)
	for len(r.in.Rest) > 0 && !r.in.Failed {
		if typ == mqtt.SUBACK || typ == mqtt.UNSUBACK {
			r.addField("code", nameCode(typ, r.copyByte()))
		} else if r.copyText("filter"); typ == mqtt.SUBSCRIBE {
			options := r.copyByte()
			r.addNumber("qos", int(options&3))
			r.addFlag("no_local", options&4)
			r.addFlag("retain_as_published", options&8)
			if handling := int(options >> 4 & 3); handling != 0 {
				r.addNumber("retain_handling", handling)
			}
		}
	}
}

// copyProperties copies a list (§2.2.2). Correlation data and the values of user properties are content, like a
// payload. Packets of a login never show content, because some brokers take credentials from user properties.
func (r *redactor) copyProperties(prefix string, showContent bool) {
	var out []byte
	list := wire.Cursor{Rest: r.in.TakeList(r.v5)}
	for len(list.Rest) > 0 {
		before := list.Rest
		p := list.TakeProperty()
		if list.Failed {
			r.in = list
			return
		}
		encoded, value := before[:len(before)-len(list.Rest)], ""
		switch {
		case p.ID == propAuthData, p.Kind == wire.KindBinary && !showContent:
			encoded, value = wire.AppendField([]byte{p.ID}, hidden), hidden
		case p.Kind == wire.KindPair && !showContent:
			encoded = wire.AppendField(wire.AppendField([]byte{p.ID}, p.Text), hidden)
			value = cleanText(p.Text) + ":" + hidden
		case p.Kind == wire.KindPair:
			value = cleanText(p.Text) + ":" + cleanText(p.Value)
		case p.Kind == wire.KindBinary:
			value = cleanText(hex.AppendEncode(nil, p.Text))
		case p.Kind == wire.KindString:
			value = cleanText(p.Text)
		default:
			value = strconv.FormatUint(uint64(p.Number), 10)
		}
		out = append(out, encoded...)
		r.addField(prefix+propertyNames[p.ID], value)
	}
	r.out = wire.AppendList(r.out, r.v5, out)
}

func (r *redactor) copyByte() byte {
	b := r.in.TakeByte()
	r.out = append(r.out, b)
	return b
}

func (r *redactor) copyNumber(name string) {
	n := r.in.TakeUint16()
	r.out = binary.BigEndian.AppendUint16(r.out, n)
	r.addNumber(name, int(n))
}

func (r *redactor) copyText(name string) {
	text := r.in.TakeField()
	r.out = wire.AppendField(r.out, text)
	r.addField(name, cleanText(text))
}

func (r *redactor) addField(name, value string) {
	if len(r.line.Fields) == maxFields {
		r.line.Text = "more fields are not shown"
	} else if !r.in.Failed {
		r.line.Fields = append(r.line.Fields, Field{name, value})
	}
}

func (r *redactor) addNumber(name string, n int) { r.addField(name, strconv.Itoa(n)) }

func (r *redactor) addFlag(name string, bit byte) {
	if bit != 0 {
		r.addField(name, "true")
	}
}

// cleanText returns valid UTF-8 of limited length.
func cleanText(b []byte) string {
	if len(b) > maxText {
		return cleanText(b[:maxText]) + "…"
	}
	return strings.ToValidUTF8(string(b), "\uFFFD")
}
