package main

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

func TestOnlyStallsDuringAPauseExcuseIt(t *testing.T) {
	// The reports cross the point at which their 16 bits of milliseconds start over.
	start := time.UnixMilli(1<<40 - 150)
	report := func(from, to time.Duration) (s span) {
		m := agent.DescribeSpan(agent.Pause, (to-from)*time.Millisecond, start.Add(to*time.Millisecond).UnixNano())
		s.from, s.to = m.ReadSpan(start.Add(time.Second))
		return s
	}
	pauses := []span{report(100, 200), report(500, 520)}
	for name, c := range map[string]struct {
		stalls []span
		want   int64
	}{
		"none":             {nil, 100},
		"before and after": {[]span{report(0, 100), report(200, 400)}, 100},
		"at both ends":     {[]span{report(190, 300), report(0, 120)}, 70},
		"on two CPUs":      {[]span{report(110, 150), report(120, 140), report(130, 160)}, 50},
		"all of it":        {[]span{report(90, 210)}, 20},
	} {
		if got := findLongestOwn(pauses, c.stalls).Milliseconds(); got != c.want {
			t.Errorf("%s: %d ms, want %d", name, got, c.want)
		}
	}
}
