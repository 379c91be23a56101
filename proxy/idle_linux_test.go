package proxy

import (
	"fmt"
	"io"
	"runtime"
	"testing"
)

// TestIdleSessionsOfEachKind holds a thousand idle sessions of each kind: they cost no goroutine but the test broker's own, and are served all the same.
func TestIdleSessionsOfEachKind(t *testing.T) {
	p := newTestListeners(t, nil)
	n := 1000
	if raceEnabled { // which makes a handshake ten times as long, and each device has a deadline
		n = 100
	}
	p.serves("before all of them") // everything that the gateway keeps running has begun
	eventually(t, "nobody", func() bool { return p.gw.sessions.Len() == 0 })
	before := runtime.NumGoroutine()
	for _, kind := range kinds {
		all := make([]*device, n)
		each(n, func(i int) {
			d, err := p.come(kind, entry{})
			if err != nil {
				t.Error(kind, err)
				return
			}
			_, _ = d.Write(packet5(fmt.Sprint(kind, i)))
			if _, err := io.ReadFull(d, make([]byte, len(accept5))); err != nil {
				t.Error(kind, err)
			}
			all[i] = d
		})
		if t.Failed() {
			return
		}
		eventually(t, "all sessions", func() bool { return p.gw.Sessions() == n })
		eventually(t, "no goroutine but the broker's", func() bool { return runtime.NumGoroutine() <= before+n })
		each(n, func(i int) {
			_, err := all[i].Write([]byte{0xC0, 0})
			if err != nil {
				t.Error(kind, err)
			}
		})
		eventually(t, "all PINGREQs", func() bool {
			return p.metric("turnout_relayed_packets_total", "direction", "from_device", "type", "pingreq") == float64(n)
		})
		each(n, func(i int) { _ = all[i].finish(); _, _ = all[i].ended(); _ = all[i].Close() })
		eventually(t, "no session", func() bool { return p.gw.sessions.Len() == 0 })
		eventually(t, "as many goroutines as before", func() bool { return runtime.NumGoroutine() <= before })
		// The next kind counts anew.
		p.gw.traffic.byID.Clear()
	}
}
