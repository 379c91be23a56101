package packet

import (
	"bufio"
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

type encoder interface {
	Append([]byte, mqtt.Version) []byte
}

func parsePacket(wire []byte, v mqtt.Version) (encoder, error) {
	in := bufio.NewReader(bytes.NewReader(wire))
	h, err := ReadHeader(in)
	if err != nil || h.Length > len(wire) {
		return nil, errors.New("bad header")
	}
	body, err := ReadBody(in, h)
	if err != nil {
		return nil, err
	}
	switch h.Type() {
	case mqtt.PUBLISH:
		p, err := ParsePublish(h, body, v)
		_ = p.Validate() // for the fuzzer
		return &p, err
	case mqtt.SUBSCRIBE, mqtt.UNSUBSCRIBE:
		return ParseRequest(h, body, v)
	case mqtt.PUBACK, mqtt.PUBREL, mqtt.SUBACK, mqtt.UNSUBACK:
		return ParseAck(h, body, v)
	case mqtt.DISCONNECT:
		return ParseDisconnect(body, v)
	}
	return nil, errors.New("other type")
}

var vectors = []struct {
	version mqtt.Version
	wire    string
	want    encoder
}{
	{mqtt.V311, "\x31\x03\x00\x01a", &Publish{Topic: []byte("a"), Retain: true}},
	{mqtt.V5, "\x3a\x0a\x00\x01a\x01\x02\x04\x0b\x01\x0b\x02", // two subscription identifiers
		&Publish{Topic: []byte("a"), ID: 258, QoS: 1, Dup: true, Properties: []byte{11, 1, 11, 2}}},
	{mqtt.V311, "\x82\x06\x00\x01\x00\x01#\x02", Request{mqtt.SUBSCRIBE, 1, 0, []Filter{{Text: "#", QoS: 2}}}},
	{mqtt.V5, "\x82\x0a\x00\x01\x03\x0b\x80\x01\x00\x01a\x2d",
		Request{mqtt.SUBSCRIBE, 1, 128, []Filter{{"a", 1, 2, true, true}}}},
	{mqtt.V5, "\xa2\x06\x00\x01\x00\x00\x01a", Request{mqtt.UNSUBSCRIBE, 1, 0, []Filter{{Text: "a"}}}},
	{mqtt.V5, "\x40\x08\x00\x01\x87\x04\x1f\x00\x01x", Ack{mqtt.PUBACK, 1, []byte{0x87}, "x"}},
	{mqtt.V5, "\x90\x05\x00\x01\x00\x01\x97", Ack{mqtt.SUBACK, 1, []byte{1, 0x97}, ""}},
	{mqtt.V311, "\x90\x03\x00\x01\x80", Ack{mqtt.SUBACK, 1, []byte{0x80}, ""}},
	{mqtt.V311, "\xb0\x02\x00\x01", Ack{Type: mqtt.UNSUBACK, ID: 1}},
	{mqtt.V5, "\xe0\x07\x04\x05\x11\x00\x00\x00\x09", Disconnect{4, new(uint32(9))}},
}

func TestVectors(t *testing.T) {
	for _, c := range vectors {
		got, err := parsePacket([]byte(c.wire), c.version)
		if diff := cmp.Diff(c.want, got, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Errorf("%q: %v %s", c.wire, err, diff)
		}
		if wire := c.want.Append(nil, c.version); string(wire) != c.wire {
			t.Errorf("wrote %q, want %q", wire, c.wire)
		}
		if c.version == mqtt.V5 {
			if _, err := packets.ReadPacket(strings.NewReader(c.wire)); err != nil {
				t.Errorf("Paho refuses %q: %v", c.wire, err)
			}
		}
		for n := range len(c.wire) - 2 {
			short := append([]byte{c.wire[0], byte(n)}, c.wire[2:2+n]...)
			if got, err := parsePacket(short, c.version); err == nil && cmp.Equal(c.want, got, cmpopts.EquateEmpty()) {
				t.Errorf("%q reads like the whole packet", short)
			}
		}
	}
}

// FuzzPacket checks that whatever parses is written as a packet that parses to the same.
func FuzzPacket(f *testing.F) {
	for _, c := range vectors {
		f.Add([]byte(c.wire), c.version == mqtt.V5)
	}
	f.Fuzz(func(t *testing.T, wire []byte, five bool) {
		v := mqtt.V311
		if five {
			v = mqtt.V5
		}
		first, err := parsePacket(wire, v)
		if err != nil {
			return
		}
		written := first.Append(nil, v)
		if second, err := parsePacket(written, v); err != nil || !bytes.Equal(second.Append(nil, v), written) {
			t.Fatalf("%q became %q: %v", wire, written, err)
		}
		if p, ok := first.(*Publish); ok && p.Size(v) != len(written) {
			t.Fatalf("size %d for %q", p.Size(v), written)
		}
	})
}

func TestFilters(t *testing.T) {
	for _, filter := range []string{"", "a#", "#/a", "a/+b", "$share/g", "$share//a", "$share/+/a", "$share/g/"} {
		if ValidFilter(filter) {
			t.Errorf("%q is valid", filter)
		}
	}
	for pair, want := range map[string]bool{ // §4.7
		"a/# a": true, "a/# a/b/c": true, "a/+ a": false, "a/+ a/": true, "+/+ /a": true, "+ /a": false, "a a/b": false,
		"# $SYS/a": false, "$SYS/# $SYS/a": true, "$share/g/a/+ a/b": true, "a/b a/c": false,
	} {
		if filter, topic, _ := strings.Cut(pair, " "); !ValidFilter(filter) || Matches(filter, topic) != want {
			t.Errorf("%s: want %t", pair, want)
		}
	}
}
