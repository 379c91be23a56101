package command

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
)

func TestSearchWaitsForAnUpgrade(t *testing.T) {
	for name, tc := range map[string]struct {
		upgrading bool
		silence   time.Duration
		found     bool
	}{
		"a loading gateway is waited for": {true, upgradeWait / 2, true},
		"but not for ever":                {true, 2 * upgradeWait, false},
		"a failed gateway is not":         {false, searchPause, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			s := New(Options{
				Upgrading: func() bool { return tc.upgrading },
				Locate: func(context.Context, []fsm.DeviceKey) []fleet.Whereabouts {
					if time.Since(began) < tc.silence {
						return []fleet.Whereabouts{{}}
					}
					return []fleet.Whereabouts{{At: []fleet.Location{{Node: 7}}, Complete: true}}
				},
			})
			defer s.Close()
			if got := s.findDevice(t.Context(), "valve"); len(got.At) > 0 != tc.found {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}
