package proxy

import (
	"bytes"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

func TestEndings(t *testing.T) {
	bye := []byte{0xE0, 0}
	told := func(code byte) []byte { return []byte{0xE0, 2, code, 0} }
	for _, tc := range []struct {
		name              string
		e                 session.Ending
		version           mqtt.Version
		maxPacket         uint32
		device, upstream  []byte
		cause             relay.Cause
		boundary, missing string
	}{
		{"plain", session.NewEnding(fsm.ClosePlain, relay.CauseClosed), 5, 0, nil, nil, relay.CauseClosed, "none", "none"},
		{"closed", session.NewEnding(fsm.CloseDisconnect, relay.CauseClosed), 5, 0, told(0x98), bye, relay.CauseClosed, "yes", "no"},
		{"closed, 3.1.1", session.NewEnding(fsm.CloseDisconnect, relay.CauseClosed), 4, 0, nil, bye, relay.CauseClosed, "yes", "no"},
		{"duplicate", session.NewEnding(fsm.CloseDisconnect, relay.CauseDuplicate), 5, 0, told(0x8E), bye, relay.CauseDuplicate, "yes", "no"},
		{"moved", session.NewEnding(fsm.CloseDisconnect, relay.CauseMoved), 5, 0, told(0x9C), bye, relay.CauseMoved, "yes", "no"},
		{"moved, small packets", session.NewEnding(fsm.CloseDisconnect, relay.CauseMoved), 5, 3, []byte{0xE0, 1, 0x9C}, bye, relay.CauseMoved, "yes", "no"},
		{"moved, no packets", session.NewEnding(fsm.CloseDisconnect, relay.CauseMoved), 5, 2, nil, bye, relay.CauseMoved, "yes", "no"},
		{"blocked", session.Ending{Cause: relay.CauseMoved, Code: 0x98}, 5, 0, told(0x98), bye, relay.CauseMoved, "yes", "no"},
		{"moved among many", session.NewEnding(fsm.CloseReturn, relay.CauseMoved), 5, 0, nil, bye, relay.CauseMoved, "yes", "no"},
		{"moved, plain", session.NewEnding(fsm.ClosePlain, relay.CauseMoved), 5, 0, nil, nil, relay.CauseMoved, "none", "none"},
		{"shutdown", session.NewEnding(fsm.CloseDisconnect, relay.CauseShutdown), 5, 0, told(0x8B), bye, relay.CauseShutdown, "yes", "no"},
		{"drained, wills", session.Ending{Cause: relay.CauseDrained, Code: 0x9C, Will: true}, 5, 0, told(0x9C), nil, relay.CauseDrained, "yes", "no"},
		{"drained, wills, 3.1", session.Ending{Cause: relay.CauseDrained, Code: 0x9C, Will: true}, 3, 0, nil, nil, relay.CauseDrained, "none", "none"},
	} {
		s := session.NewTable(nil).Adopt(session.Info{Version: tc.version, MaxPacket: tc.maxPacket}, relay.Pair{})
		order := tc.e.Packets(s)
		if !bytes.Equal(order.ToDevice, tc.device) || !bytes.Equal(order.ToUpstream, tc.upstream) || order.Cause != tc.cause {
			t.Errorf("%s: % x and % x, %s", tc.name, order.ToDevice, order.ToUpstream, order.Cause)
		}
		reg, vec := prometheus.NewRegistry(), newClosedCounter()
		reg.MustRegister(vec)
		w := &testGateway{t: t, reg: reg}
		if w.metric("turnout_sessions_closed_total") != 0 {
			t.Fatal("counted from the start")
		}
		countClosed(vec, s, relay.Stats{Cause: tc.cause, Boundary: true}, &tc.e)
		countClosed(vec, s, relay.Stats{Cause: tc.cause}, &tc.e)
		for _, b := range []string{tc.boundary, tc.missing} {
			want := 1.0
			if tc.boundary == tc.missing {
				want = 2
			}
			if n := w.metric("turnout_sessions_closed_total", "reason", tc.cause.String(), "boundary", b); n != want {
				t.Errorf("%s: %v counted as %s, %s", tc.name, n, tc.cause, b)
			}
		}
		countClosed(vec, s, relay.Stats{Cause: relay.CauseDeviceEnd}, &tc.e) // it left before it was told to
		if w.metric("turnout_sessions_closed_total") != 2 {
			t.Errorf("%s: a session that ended by itself is counted", tc.name)
		}
	}
}
