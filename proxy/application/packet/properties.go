package packet

import (
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
)

// Identifiers of properties (§2.2.2.2).
const (
	propPayloadFormat = 0x01
	propMessageExpiry = 0x02
	propResponseTopic = 0x08
	propUser          = 0x26
)

// span is where a property stands in its list.
type span struct{ start, end int }

// findProperties yields the properties with one identifier, up to the first that is malformed.
func (p *Publish) findProperties(id byte) iter.Seq2[span, wire.Property] {
	return func(yield func(span, wire.Property) bool) {
		for c := (wire.Cursor{Rest: p.Properties}); len(c.Rest) > 0; {
			start, found := len(p.Properties)-len(c.Rest), c.TakeProperty()
			if !c.Failed && found.ID == id && !yield(span{start, len(p.Properties) - len(c.Rest)}, found) {
				return
			}
		}
	}
}

// HasExpiry reports whether the message has a Message Expiry Interval (§3.3.2.3.3).
func (p *Publish) HasExpiry() bool {
	for range p.findProperties(propMessageExpiry) {
		return true
	}
	return false
}

// ReduceExpiry subtracts the whole seconds of a wait from the Message Expiry Interval, in a copy of the properties.
// It reports whether the message has expired.
func (p *Publish) ReduceExpiry(waited time.Duration) (expired bool) {
	seconds := uint32(waited / time.Second)
	for at, interval := range p.findProperties(propMessageExpiry) {
		if expired = seconds > 0 && seconds >= interval.Number; seconds > 0 && !expired {
			p.Properties = slices.Clone(p.Properties)
			binary.BigEndian.PutUint32(p.Properties[at.start+1:], interval.Number-seconds)
		}
	}
	return expired
}

// HasSubscriptionID reports whether the message has this Subscription Identifier (§3.3.2.3.8).
func (p *Publish) HasSubscriptionID(id uint32) bool {
	for _, found := range p.findProperties(wire.PropSubscriptionID) {
		if found.Number == id {
			return true
		}
	}
	return false
}

// AddUserProperty appends a User Property (§3.3.2.3.7) to a copy of the properties.
func (p *Publish) AddUserProperty(name, value string) {
	const framing = 5 // the identifier and two lengths
	grown := slices.Grow(slices.Clip(p.Properties), framing+len(name)+len(value))
	p.Properties = wire.AppendField(wire.AppendField(append(grown, propUser), name), value)
}

// CutUserProperty removes the last User Property with this name from a copy of the properties, and returns its value.
func (p *Publish) CutUserProperty(name string) (value []byte, found bool) {
	var last span
	for at, pair := range p.findProperties(propUser) {
		if string(pair.Text) == name {
			last, value, found = at, pair.Value, true
		}
	}
	if found {
		p.Properties = slices.Concat(p.Properties[:last.start], p.Properties[last.end:])
	}
	return value, found
}
