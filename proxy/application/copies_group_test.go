package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestReturningMemberSkipsWhatItsGroupHasHeard(t *testing.T) {
	const group = "$share/g/all"
	for name, tc := range map[string]struct {
		otherFilter, ownFilter string
		sentEarly              bool
		want                   int
	}{
		"another member has heard it": {group, group, false, 0},
		"it has subscribed too late":  {group, group, true, 1},
		"it is in another group":      {"$share/h/all", group, false, 1},
		"the filter is not shared":    {"all", "all", false, 1},
	} {
		runWorld(t, func(t *testing.T, w *world) {
			w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
			w.connect(1, 0, persistent, func(c *mqtt.Connect) { c.ClientID = []byte("other") }).subscribe(tc.otherFilter, 1)
			away := w.connect(0, 0, persistent)
			away.subscribe(tc.ownFilter, 1)
			away.Close()
			pass(5 * time.Second)
			sent := time.Now()
			w.addBroker("north", behaviour{})
			if pass(5 * time.Second); !tc.sentEarly {
				sent = time.Now()
			}
			pass(time.Second)
			queued := packet.Publish{Topic: []byte("all"), Payload: []byte("m")}
			mark{sent, w.Topology().Cluster("north").Legs()}.addTo(&queued)
			back := w.connect(0, 0, persistent)
			wantEqual(t, name, countArrivals(back, map[*peer]packet.Publish{w.east.link(): queued}), tc.want)
		})
	}
}
