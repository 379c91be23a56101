package wire

import (
	"strings"
	"testing"
)

func TestVariableByteInteger(t *testing.T) {
	for _, c := range []struct {
		value   int
		encoded string
	}{
		{0, "\x00"}, {127, "\x7F"}, {128, "\x80\x01"}, {16383, "\xFF\x7F"}, {16384, "\x80\x80\x01"},
		{2097151, "\xFF\xFF\x7F"}, {2097152, "\x80\x80\x80\x01"}, {268435455, "\xFF\xFF\xFF\x7F"},
	} {
		if got := AppendVarint(nil, c.value); string(got) != c.encoded || VarintSize(c.value) != len(got) {
			t.Errorf("%d is written % X (%d), want % X", c.value, got, VarintSize(c.value), c.encoded)
		}
		for cut := range len(c.encoded) {
			if _, n := ReadVarint([]byte(c.encoded[:cut])); n != 0 {
				t.Errorf("% X read as complete", c.encoded[:cut])
			}
		}
		value, n := ReadVarint([]byte(c.encoded + "\xFF"))
		if value != c.value || n != len(c.encoded) || IsOverlong([]byte(c.encoded)) {
			t.Errorf("% X read as %d in %d bytes", c.encoded, value, n)
		}
	}
	for _, encoded := range []string{"\xFF\xFF\xFF\xFF", "\x80\x80\x80\x80\x01", "\x80\x80\x80\x80"} {
		if _, n := ReadVarint([]byte(encoded)); n != -1 {
			t.Errorf("% X: n = %d, want -1", encoded, n)
		}
	}
	if value, n := ReadVarint([]byte("\x80\x00")); value != 0 || n != 2 || !IsOverlong([]byte("\x80\x00")) {
		t.Error("80 00 is not read as an over-long 0")
	}
}

func TestFailedCursorReadsNothing(t *testing.T) {
	const packet = "\x32\x0b\x00\x01a\x01\x02\x05\x02\x01\x02\x03\x04" // a PUBLISH with a Message Expiry Interval
	for cut := range len(packet) + 1 {
		c := SkipHeader([]byte(packet[:cut]))
		p := c.TakePublish(packet[0], true)
		list := Cursor{Rest: p.Properties}
		whole := string(p.Topic) == "a" && p.ID == 0x0102 && list.TakeProperty().Number == 0x01020304
		if want := cut == len(packet); whole != want || c.Failed == want || len(c.Rest)+len(p.Payload) > 0 {
			t.Errorf("%d bytes: read %+v, cursor %+v", cut, p, c)
		}
	}
}

func TestInsertHeader(t *testing.T) {
	for size, header := range map[int]string{0: "\x82\x00", 127: "\x82\x7F", 128: "\x82\x80\x01"} {
		body := strings.Repeat("b", size)
		if got := InsertHeader([]byte("before"+body), len("before"), byte(8)); string(got) != "before"+header+body {
			t.Errorf("%d bytes became %q", size, got)
		}
	}
}
