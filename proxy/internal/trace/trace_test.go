package trace

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func field(s string) string { return string(wire.AppendField(nil, s)) }
func list(parts ...string) string {
	return string(wire.AppendList(nil, true, []byte(strings.Join(parts, ""))))
}

// In these packets of MQTT 5, nobody may see SECRET, and CONTENT needs payloads.
var (
	login   = "\x15" + field("SCRAM") + "\x16" + field("SECRET") + "\x26" + field("sas") + field("SECRET")
	content = "\x09" + field("CONTENT") + "\x26" + field("k") + field("CONTENT")
	ping    = "\xc0\x00"
	vectors = []struct{ packet, want string }{
		{
			"\x10" + list(field("MQTT"), "\x05\xce\x00\x3c", list(login), field("pump"), list(content), field("w"),
				field("CONTENT"), field("ana"), field("SECRET")),
			"will_topic=w will_qos=1 will_payload_bytes=7 username=ana password=(hidden)",
		},
		{"\xf0" + list("\x18", list(login)), "AUTH code=continue authentication (0x18) auth_method=SCRAM auth_data=(hidden)"},
		{"\x20" + list("\x00\x87", list(login)), "CONNACK session_present=false code=not authorized (0x87)"},
		{"\x20\x02\x00\x01", "code=this version of MQTT is not supported (1)"},
		{"\x33" + list(field("a/\xff"), "\x00\x07", list(content), "CONTENT"), "topic=a/\uFFFD qos=1 id=7 retain=true"},
		{"\x40\x03\x00\x07\x10", "PUBACK id=7 code=no matching subscribers (0x10)"},
		{"\x82" + list("\x00\x08\x00", field("a/#"), "\x05"), "SUBSCRIBE id=8 filter=a/# qos=1 no_local=true"},
		{"\x90" + list("\x00\x08\x00\x01\x87"), "SUBACK id=8 code=granted QoS 1 code=not authorized (0x87)"},
		{"\xa2" + list("\x00\x09\x00", field("a"), field("b")), "UNSUBSCRIBE id=9 filter=a filter=b"},
		{"\xe0" + list("\x8e", list("\x1f", field("bye"))), "DISCONNECT code=session taken over (0x8E) reason=bye"},
		{"\xf0" + list("\x18", list("\x7f", field("SECRET"))), "AUTH malformed"},
		{"\x10" + list(field("MQTT"), "\x04\x82\x00\x3c", field(""), field("SECRET"), "SECRET"), "CONNECT malformed"},
		{ping, "PINGREQ"},
	}
)

func describeLine(l Line) string {
	text := l.Type
	for _, f := range l.Fields {
		text += " " + f.Name + "=" + f.Value
	}
	return text + " " + l.Text
}

func TestRedaction(t *testing.T) {
	for _, v := range vectors {
		for _, payloads := range []bool{false, true} {
			for cut := 1; cut <= len(v.packet); cut++ {
				whole := cut == len(v.packet)
				l := redactPacket([]byte(v.packet[:cut]), len(v.packet), mqtt.V5, payloads)
				all := fmt.Sprintf("%s %s %s", describeLine(l), l.Payload, l.Redacted)
				if strings.Contains(all, "SEC") || !payloads && strings.Contains(all, "CONT") {
					t.Errorf("leak after %d bytes: %q", cut, all)
				}
				lacksContent := payloads && bytes.Count(l.Redacted, []byte("CONTENT")) != strings.Count(v.packet, "CONTENT")
				if whole && (lacksContent || !strings.Contains(all, v.want)) {
					t.Errorf("got %q, want %q", all, v.want)
				}
			}
		}
	}
}

func FuzzRedaction(f *testing.F) {
	for _, v := range vectors {
		f.Add([]byte(v.packet), byte(5))
	}
	f.Fuzz(func(t *testing.T, packet []byte, version byte) {
		if len(packet) == 0 {
			return
		}
		l := redactPacket(packet, len(packet), mqtt.Version(version), false)
		if !utf8.ValidString(describeLine(l)) || l.Payload != nil {
			t.Errorf("%+v", l)
		}
		if b := l.Redacted; b != nil && !bytes.Equal(b, redactPacket(b, len(b), mqtt.Version(version), false).Redacted) {
			t.Errorf("the redacted packet %x does not parse to itself", b)
		}
	})
}

var pump = Client{Key: "pump", Cluster: "west", Version: mqtt.V5}

// startTrace returns a function that polls.
func startTrace(t *testing.T, h *Hub, r Request) func() []Line {
	poll := func() []Line {
		b, err := h.Poll(t.Context(), r)
		if err != nil {
			t.Fatal(err)
		}
		return b.Lines
	}
	poll()
	t.Cleanup(func() { r.Stop = true; poll() })
	return poll
}

func TestAttachAtEveryOffset(t *testing.T) {
	var stream []byte
	var starts []int
	for _, v := range vectors {
		starts, stream = append(starts, len(stream)), append(stream, v.packet...)
	}
	for offset := range stream {
		for _, size := range []int{1, 7, len(stream)} {
			var h Hub
			s := h.OpenStream(pump, []byte(vectors[0].packet), nil, nil)
			s.observeChunk(FromClient, stream[:offset])
			poll := startTrace(t, &h, Request{Key: "pump"})
			for chunk := range slices.Chunk(stream[offset:], size) {
				s.observeChunk(FromClient, chunk)
			}
			var want []string
			first, atBoundary := slices.BinarySearch(starts, offset)
			if !atBoundary {
				want = append(want, "began inside a packet")
			}
			for _, v := range vectors[first:] {
				want = append(want, v.want)
			}
			matches := func(l Line, want string) bool { return strings.Contains(describeLine(l), want) }
			if got := poll(); !slices.EqualFunc(got, want, matches) {
				t.Fatalf("from %d in chunks of %d: %+v", offset, size, got)
			}
		}
	}
}

func TestLargeAndBrokenPackets(t *testing.T) {
	var h Hub
	s := h.OpenStream(pump, []byte(vectors[0].packet), nil, nil)
	plain, full := startTrace(t, &h, Request{Key: "pump"}), startTrace(t, &h, Request{ID: 1, Key: "pump", Payloads: true})
	large := "\x30" + list(field("t"), list(), strings.Repeat("x", 1<<20))
	for chunk := range slices.Chunk([]byte(large+large[:9]), 1000) {
		s.observeChunk(FromClient, chunk)
	}
	if n := cap(s.traced.partial[FromClient].head); n > 2*maxPublishHead {
		t.Errorf("%d bytes are held", n)
	}
	s.observeChunk(ToClient, []byte("\x00SECRET"))
	s.observeChunk(ToClient, []byte(ping))
	s.End("ended")
	got := full()
	for i, want := range []string{"payload_bytes=1048576 payload cut", "not MQTT", "cut off after 9 bytes", "ended"} {
		if !strings.Contains(describeLine(got[i]), want) {
			t.Errorf("got %q, want %q", describeLine(got[i]), want)
		}
	}
	if got[0].Size != len(large) || len(got[0].Payload) != maxPayload || plain()[0].Payload != nil {
		t.Error("wrong size or payload")
	}
}

func TestFloodIsCountedAndHidesNoDisconnect(t *testing.T) {
	var h Hub
	s := h.OpenStream(pump, []byte(vectors[0].packet), nil, nil)
	poll := startTrace(t, &h, Request{Key: "pump"})
	flood := []byte(strings.Repeat(ping, 5000))
	s.observeChunk(FromClient, flood)
	if n := testing.AllocsPerRun(9, func() { s.observeChunk(FromClient, flood) }); n > 10 {
		t.Errorf("dropping takes %v allocations", n)
	}
	s.observeChunk(FromClient, []byte("\xe0\x00"))
	if rest := poll()[maxCredit:]; len(rest) != 2 || rest[0].Count != 11*5000-maxCredit || rest[1].Type != "DISCONNECT" {
		t.Errorf("%+v", rest)
	}
	s.observeChunk(FromClient, []byte(strings.Repeat("\xe0\x00", 5000)))
	if n := len(poll()); n != maxLines+1 {
		t.Errorf("%d lines", n)
	}
}

func TestLimitedTraceSeesOnlyItsClusters(t *testing.T) {
	var h Hub
	west := startTrace(t, &h, Request{Key: "pump", Limited: true, Clusters: []fsm.ClusterName{"west"}})
	none := startTrace(t, &h, Request{ID: 1, Key: "pump", Limited: true})
	for range MaxConns + 2 {
		for _, c := range []Client{{Key: "pump", Cluster: "east"}, {Key: "pump"}, {Key: "valve", Cluster: "west"}} {
			h.NewConn(c).Attach()
		}
	}
	if got := west(); len(got) > 0 {
		t.Errorf("%+v", got)
	}
	for range MaxConns + 2 {
		h.NewConn(pump).Attach()
	}
	if got := west(); len(got) != MaxConns+1 || got[MaxConns].Kind != kindGap || len(none()) > 0 {
		t.Errorf("%+v", got)
	}
}

func TestTracesAreLimitedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Hub
		s := h.OpenStream(pump, []byte(vectors[0].packet), nil, nil)
		for id := range uint64(maxTraces + 1) {
			if _, err := h.Poll(t.Context(), Request{ID: id, Key: "pump"}); errors.Is(err, ErrFull) != (id == maxTraces) {
				t.Errorf("trace %d: %v", id, err)
			}
		}
		time.Sleep(lease / 2)
		_, _ = h.Poll(t.Context(), Request{Key: "pump", Hold: true})
		if time.Sleep(lease - 1); len(h.listTraces()) != 1 || !s.traced.Traced() {
			t.Error("only the renewed trace must go on")
		}
		if time.Sleep(lease); h.Active() || s.traced.Traced() {
			t.Error("a trace outlives its reader")
		}
	})
}
