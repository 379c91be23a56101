package packet

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
)

// Hazards are the traits of a message that some brokers accept, and for which others close the connection.
type Hazards uint8

const (
	controlCharacter Hazards = 1 << iota // or a non-character (§1.5.4)
	badResponseTopic                     // §3.3.2.3.5
	falseText                            // §3.3.2.3.2
	deepTopic                            // beyond the default of EMQX
	deeperTopic                          // beyond the limit of Mosquitto
)

var hazardNames = []string{
	"a control character in the topic or a property", "an empty Response Topic or one with a wildcard",
	"a payload that is falsely declared as UTF-8", "over 128 topic levels", "over 200 topic levels",
}

// String lists the hazards for people.
func (h Hazards) String() string {
	var names []string
	for i, name := range hazardNames {
		if h&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " and ")
}

// FindHazards returns 0 for an ordinary message.
func (p *Publish) FindHazards() Hazards {
	found := findTextHazards(p.Topic) | findDepthHazards(p.Topic)
	for c := (wire.Cursor{Rest: p.Properties}); len(c.Rest) > 0 && !c.Failed; {
		property := c.TakeProperty()
		if property.Kind == wire.KindString || property.Kind == wire.KindPair {
			found |= findTextHazards(property.Text) | findTextHazards(property.Value)
		}
		switch {
		case property.ID == propResponseTopic && !ValidTopic(property.Text):
			found |= badResponseTopic
		case property.ID == propResponseTopic:
			found |= findDepthHazards(property.Text)
		case property.ID == propPayloadFormat && property.Number != 0 && !utf8.Valid(p.Payload):
			found |= falseText
		}
	}
	return found
}

func findTextHazards(text []byte) Hazards {
	isUnwanted := func(r rune) bool {
		return unicode.IsControl(r) || r > unicode.MaxASCII && unicode.Is(unicode.Noncharacter_Code_Point, r)
	}
	if bytes.ContainsFunc(text, isUnwanted) || !utf8.Valid(text) {
		return controlCharacter
	}
	return 0
}

func findDepthHazards(topic []byte) Hazards {
	switch levels := bytes.Count(topic, []byte("/")) + 1; {
	case levels > 200:
		return deeperTopic
	case levels > 128:
		return deepTopic
	}
	return 0
}
