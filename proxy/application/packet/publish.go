package packet

import (
	"encoding/binary"
	"slices"

	"github.com/eclipse/paho.golang/packets"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Publish is a PUBLISH (§3.3). Its slices point into the body that was parsed.
type Publish struct {
	Topic, Payload []byte
	Properties     []byte // encoded, without the length; not written in MQTT 3.1.1
	ID             uint16
	QoS            byte
	Retain, Dup    bool
}

// ParsePublish finds the fields of a PUBLISH. See also [Publish.Validate].
func ParsePublish(h Header, body []byte, v mqtt.Version) (Publish, error) {
	f := fields{rest: body}
	p := Publish{QoS: h.First >> 1 & 3, Retain: h.First&1 != 0, Dup: h.First&8 != 0, Topic: f.takeText()}
	if p.QoS > 0 {
		p.ID = f.takeNumber(2)
	}
	p.Properties = f.takeList(v)
	p.Payload = f.rest
	switch {
	case f.short:
		return p, newMalformed("PUBLISH is cut short")
	case p.QoS == 3:
		return p, newMalformed("PUBLISH has QoS 3")
	case p.QoS > 0 && p.ID == 0:
		return p, newMalformed("PUBLISH has packet identifier 0")
	}
	return p, nil
}

// Validate checks a PUBLISH of a client that may not use topic aliases.
func (p *Publish) Validate() error {
	properties, err := DecodeProperties(p.Properties, mqtt.PUBLISH)
	switch {
	case err != nil:
		return err
	case properties.TopicAlias != nil:
		return &Error{CodeTopicAliasInvalid, "topic aliases are not supported"}
	case properties.SubscriptionIdentifier != nil:
		return &Error{mqtt.CodeProtocolError, "a client's PUBLISH has a subscription identifier"}
	case !ValidTopic(p.Topic):
		return &Error{mqtt.CodeTopicNameInvalid, "the topic is empty, has a wildcard or is not UTF-8 text"}
	}
	return nil
}

// AddSubscriptionID adds a Subscription Identifier (§3.3.2.3.8).
func (p *Publish) AddSubscriptionID(id uint32) {
	p.Properties = append(slices.Clip(p.Properties), packets.PropSubscriptionIdentifier)
	p.Properties = binary.AppendUvarint(p.Properties, uint64(id))
}

func (p *Publish) makeHeader(v mqtt.Version) Header {
	h := Header{makeFirstByte(mqtt.PUBLISH) | p.QoS<<1, 2 + len(p.Topic) + len(p.Payload)}
	if p.Retain {
		h.First |= 1
	}
	if p.Dup && p.QoS > 0 {
		h.First |= 8
	}
	if p.QoS > 0 {
		h.Length += 2
	}
	if v == mqtt.V5 {
		h.Length += countVarintBytes(len(p.Properties)) + len(p.Properties)
	}
	return h
}

// Size returns how many bytes Append appends.
func (p *Publish) Size(v mqtt.Version) int { return p.makeHeader(v).Size() }

// Append appends the packet.
func (p *Publish) Append(dst []byte, v mqtt.Version) []byte {
	dst = appendText(p.makeHeader(v).Append(dst), p.Topic)
	if p.QoS > 0 {
		dst = binary.BigEndian.AppendUint16(dst, p.ID)
	}
	return append(appendList(dst, v, p.Properties), p.Payload...)
}
