package outage

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

func TestUpgradeNeitherRaisesNorClearsAlarms(t *testing.T) {
	runWorld(t, "sessions are not counted", func(w *world) {
		for _, step := range []struct {
			upgrading bool
			alarm     string
		}{{true, ""}, {false, peer.AlarmClusterRefusing}, {true, peer.AlarmClusterRefusing}} {
			w.upgrading.Store(step.upgrading)
			w.noteDevices(0, 30, health.Refused, true)
			w.expectState(step.alarm, fsm.NodeUp)
		}
	})
}
