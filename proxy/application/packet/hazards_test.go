package packet

import (
	"strings"
	"testing"
)

func TestFindHazards(t *testing.T) {
	for name, tc := range map[string]struct {
		topic, properties, payload string
		want                       Hazards
	}{
		"ordinary":             {"räume/1", "\x01\x01\x08\x00\x01r\x26\x00\x01a\x00\x01b", "text\n", 0},
		"binary data":          {"a", "\x09\x00\x02\x00\xff", "\xff", 0},
		"tab in the topic":     {"a\tb", "", "", controlCharacter},
		"non-character":        {"a\uffff", "", "", controlCharacter},
		"newline in a value":   {"a", "\x26\x00\x01a\x00\x01\n", "", controlCharacter},
		"broken content type":  {"a", "\x03\x00\x01\xff", "", controlCharacter},
		"wildcard response":    {"a", "\x08\x00\x01#", "", badResponseTopic},
		"empty response topic": {"a", "\x08\x00\x00", "", badResponseTopic},
		"payload is no text":   {"a", "\x01\x01", "\xff", falseText},
		"128 levels":           {strings.Repeat("/", 127), "", "", 0},
		"129 levels":           {strings.Repeat("/", 128), "", "", deepTopic},
		"two at once":          {strings.Repeat("\r/", 200), "", "", controlCharacter | deeperTopic},
	} {
		p := Publish{Topic: []byte(tc.topic), Properties: []byte(tc.properties), Payload: []byte(tc.payload)}
		if got := p.FindHazards(); got != tc.want {
			t.Errorf("%s: found %q, want %q", name, got, tc.want)
		}
	}
}
