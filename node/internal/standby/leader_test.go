package standby

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
)

func TestStandbySwitches(t *testing.T) {
	silent := func(d time.Duration) proxy.Pulse { return proxy.Pulse{For: d, Changed: true} }
	answers := func(d time.Duration) proxy.Pulse { return proxy.Pulse{Answers: true, For: d, Changed: true} }
	started := func(p proxy.Pulse) proxy.Pulse { p.Changed = false; return p }
	for _, c := range []struct {
		name     string
		on       bool
		gateways int
		views    []proxy.Pulse
		want     bool
	}{
		{"silent for all, long enough", false, 3, []proxy.Pulse{silent(time.Minute), silent(61 * time.Second), silent(time.Hour)}, true},
		{"not long enough for one", false, 3, []proxy.Pulse{silent(59 * time.Second), silent(time.Hour), silent(time.Hour)}, false},
		{"one reaches a node", false, 3, []proxy.Pulse{silent(time.Hour), silent(time.Hour), answers(time.Second)}, false},
		{"one has only just started", false, 3, []proxy.Pulse{started(silent(time.Second)), silent(time.Hour)}, true},
		{"all have only just started", false, 2, []proxy.Pulse{started(silent(time.Second)), started(silent(time.Second))}, false},
		{"most gateways do not say", false, 4, []proxy.Pulse{silent(time.Hour), silent(time.Hour)}, false},
		{"nobody says anything", false, 0, nil, false},
		{"works", false, 1, []proxy.Pulse{answers(time.Hour)}, false},
		{"works again for all", true, 2, []proxy.Pulse{answers(2 * time.Minute), answers(time.Hour)}, true},
		{"not for long yet", true, 2, []proxy.Pulse{answers(119 * time.Second), answers(time.Hour)}, false},
		{"still silent for one", true, 2, []proxy.Pulse{answers(time.Hour), silent(time.Second)}, false},
	} {
		cluster := &fsm.Cluster{Name: "west", OnStandby: c.on, Spec: fsm.ClusterSpec{Standby: "east", StandbyAfter: 60, StandbyReturn: 120}}
		if got := shouldSwitchStandby(cluster, c.views, c.gateways); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
