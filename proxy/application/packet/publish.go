package packet

import (
	"bufio"
	"slices"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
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
	c := wire.Cursor{Rest: body}
	p := Publish(c.TakePublish(h.First, v == mqtt.V5))
	switch {
	case c.Failed:
		return p, newMalformed("PUBLISH is cut short")
	case p.QoS == 3:
		return p, newMalformed("PUBLISH has QoS 3")
	case p.QoS > 0 && p.ID == 0:
		return p, newMalformed("PUBLISH has packet identifier 0")
	}
	return p, nil
}

// SkipPublish reads a PUBLISH without holding it in memory. The result lacks the properties and the payload.
func SkipPublish(r *bufio.Reader, h Header) (Publish, error) {
	const longestHead = 2 + wire.MaxFieldBytes + 2 // topic and packet identifier
	head, err := ReadBody(r, Header{Length: min(h.Length, longestHead)})
	if err != nil {
		return Publish{}, err
	}
	p, err := ParsePublish(h, head, mqtt.V311)
	if p.Payload = nil; err == nil {
		_, err = r.Discard(h.Length - len(head))
	}
	return p, err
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
	p.Properties = wire.AppendSubscriptionID(slices.Clip(p.Properties), id)
}

// Size returns how many bytes Append appends.
func (p *Publish) Size(v mqtt.Version) int {
	return Header{Length: (*wire.Publish)(p).BodySize(v == mqtt.V5)}.Size()
}

// Append appends the packet.
func (p *Publish) Append(dst []byte, v mqtt.Version) []byte {
	w := wire.Publish(*p)
	w.Dup = w.Dup && w.QoS > 0 // [MQTT-3.3.1-2]
	return w.Append(dst, v == mqtt.V5)
}
