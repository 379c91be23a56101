package proxy

import (
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// expectTrace polls until the trace has shown packets of these types, and no others.
func expectTrace(t *testing.T, g *Gateway, r TraceRequest, types string) {
	t.Helper()
	var got []string
	want := strings.Fields(types)
	eventually(t, "a trace of "+types, func() bool {
		b, _ := g.Traces().Poll(t.Context(), r)
		for _, l := range b.Lines {
			got = append(got, strings.Fields(l.Type)...)
		}
		return len(got) >= len(want)
	})
	if !slices.Equal(got, want) {
		t.Fatalf("the trace shows %v, want %v", got, want)
	}
}

func TestTraceOfEnhancedAuthentication(t *testing.T) {
	w, b := oneCluster(t, testConfig())
	reply, ping := []byte{0xF0, 6, 0x18, 4, 0x15, 0, 1, 'T'}, []byte{0xC0, 0}
	b.setScript(func(v *brokerConn) { v.answer(challenge()); v.expect(reply); v.answer(accept5); v.drain() })
	west := TraceRequest{ID: 1, Key: "a", Limited: true, Clusters: []fsm.ClusterName{"west"}}
	east := TraceRequest{ID: 2, Key: "a", Limited: true, Clusters: []fsm.ClusterName{"east"}}
	expectTrace(t, w.gw, west, "")
	expectTrace(t, w.gw, east, "")
	c := w.connect(authConnect("a"), challenge())
	_, _ = c.Write(reply)
	expect(t, c, accept5)
	_, _ = c.Write(ping)
	expectTrace(t, w.gw, west, "CONNECT AUTH AUTH CONNACK PINGREQ")

	west.Stop, east.Stop = true, true
	expectTrace(t, w.gw, west, "")
	expectTrace(t, w.gw, east, "")
	_, _ = c.Write(ping)
	found, _ := w.gw.sessions.List(session.Filter{Key: "a"}, 0, 1)
	eventually(t, "the removal of the mirror", func() bool {
		removed := make(chan bool)
		return found[0].Loop().Post(func() { removed <- found[0].Mirror() == nil }) && <-removed
	})
}

func TestTraceOfRefusalBeforeRouting(t *testing.T) {
	cfg := testConfig()
	cfg.MaxSessions = 1
	w, _ := oneCluster(t, cfg)
	w.connect(packet3("a"), accept3)
	expectTrace(t, w.gw, TraceRequest{Key: "b"}, "")
	w.connect(packet3("b"), []byte{0x20, 2, 0, 3})
	expectTrace(t, w.gw, TraceRequest{Key: "b"}, "CONNECT CONNACK")
}
