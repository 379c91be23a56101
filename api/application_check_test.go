package api

import (
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func TestApplicationChecks(t *testing.T) {
	x := &client.Application{
		Filters: []string{"$share/g/jobs/#", "devices/+/up"}, FilterCount: 2, Clusters: []string{"west"},
		Legs: []client.ApplicationLeg{{Name: "west/w1", Connected: true}, {Name: "west/w2", Problem: "login refused"}},
	}
	for want, checks := range map[string][]client.ApplicationCheck{
		"ok": {checkApplicationTopic(x, "devices/a/up"), checkApplicationLeg(x, "west", &client.NodeRef{Name: "w1"})},
		"failed": {
			checkApplicationTopic(x, "device/a/up"), checkApplicationLeg(x, "east", nil),
			checkApplicationLeg(x, "west", &client.NodeRef{Name: "w2"}),
			checkOfflineDevice(&fsm.Device{}), checkOfflineDevice(&fsm.Device{Cluster: 1, Blocked: true}),
			checkAbsentApplication(&client.Application{}, ""),
			checkAbsentApplication(&client.Application{Persistent: true}, "; it was refused"),
		},
		"unknown": {
			checkApplicationTopic(x, "jobs/1"), checkApplicationLeg(x, "west", nil),
			checkApplicationTopic(&client.Application{FilterCount: 1}, "a"),
			checkOfflineDevice(&fsm.Device{Cluster: 1}), checkAbsentApplication(&client.Application{Persistent: true}, ""),
		},
	} {
		for i, c := range checks {
			if c.Result != want {
				t.Errorf("%s %d: %+v", want, i, c)
			}
		}
	}
}
