package mqtt

import "testing"

func TestConnectLength(t *testing.T) {
	for _, c := range []struct {
		name, in string
		limit    int
		total    int
		reason   Reason
		reply    string
	}{
		{"nothing", "", 0, 0, "", ""},
		{"type only", "\x10", 0, 0, "", ""},
		{"three of four", "\x10\x80\x80\x80", 0, 0, "", ""},
		{"four", "\x10\x80\x80\x80\x01", 0, 5 + 2097152, "", ""},
		{"largest", "\x10\xFF\xFF\xFF\x7F", 0, 5 + MaxRemainingLength, "", ""},
		{"fifth", "\x10\xFF\xFF\xFF\xFF", 0, 0, ReasonBadLength, ""},
		{"fifth over the limit", "\x10\x80\x80\x80\x80\x01", 10, 0, ReasonBadLength, ""},
		{"at the limit", "\x10\x14", 22, 22, "", ""},
		{"over the limit", "\x10\x15", 22, 0, ReasonTooLarge, ""},
		{"over the limit, name seen", "\x10\x15\x00\x04MQTT", 22, 0, ReasonTooLarge, ""},
		{"over the limit, 3.1.1", "\x10\x15\x00\x04MQTT\x04\x02", 22, 0, ReasonTooLarge, ""},
		{"over the limit, 5.0", "\x10\x15\x00\x04MQTT\x05\x02", 22, 0, ReasonTooLarge, "\x20\x03\x00\x95\x00"},
		{"3.1 header flags", "\x1F\x02", 0, 4, "", ""},
		{"CONNACK", "\x20\x02\x00\x00", 0, 0, ReasonNotMQTT, ""},
		{"TLS", "\x16\x03\x01\x02\x00\x01", 0, 0, ReasonNotMQTT, ""},
		{"TLS, one byte", "\x16", 0, 0, ReasonNotMQTT, ""},
		{"GET", "GET / HTTP/1.1\r\n", 0, 0, ReasonNotMQTT, ""},
		{"PROXY 1", "PROXY TCP4 ", 0, 0, ReasonNotMQTT, ""},
		{"PROXY 2", "\r\n\r\n\x00\r\nQUIT\n", 0, 0, ReasonNotMQTT, ""},
		{"zero", "\x00", 0, 0, ReasonNotMQTT, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			total, err := ConnectLength([]byte(c.in), c.limit)
			if total != c.total {
				t.Errorf("total %d, want %d", total, c.total)
			}
			if c.reason == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			e := asParseError(t, err)
			if e.Reason != c.reason {
				t.Errorf("reason %s, want %s", e.Reason, c.reason)
			}
			if got := string(e.AppendReply(nil)); got != c.reply {
				t.Errorf("reply % X, want % X", got, c.reply)
			}
		})
	}
}

func TestPacketLength(t *testing.T) {
	for _, c := range []struct {
		in     string
		limit  int
		total  int
		ok     bool
		reason Reason
	}{
		{"", 0, 0, false, ""},
		{"\x20", 0, 0, false, ""},
		{"\x20\x02", 4, 4, true, ""},
		{"\xF0\x18", 0, 26, true, ""},
		{"\xD0\x00", 0, 2, true, ""},
		{"\x20\x80", 0, 0, false, ""},
		{"\x20\x80\x01", 100, 0, false, ReasonTooLarge},
		{"\x20\xFF\xFF\xFF\xFF", 0, 0, false, ReasonBadLength},
		{"\x00", 0, 0, false, ReasonMalformed},
	} {
		total, ok, err := PacketLength([]byte(c.in), c.limit)
		if total != c.total || ok != c.ok || (err != nil) != (c.reason != "") {
			t.Errorf("% X: %d, %v, %v", c.in, total, ok, err)
		}
		if err != nil {
			if e := asParseError(t, err); e.Reason != c.reason || len(e.AppendReply(nil)) != 0 {
				t.Errorf("% X: %+v", c.in, *e)
			}
		}
	}
}
