package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

func TestStopCheckKnowsOfASessionWithoutAKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.addSite("east", 1, nil)
	west, id := w.addSite("west", 1, nil), strings.Repeat("k", 300)
	for _, cluster := range []string{"east", "west"} {
		w.policy(client.PolicyPut{Policy: "cluster", Cluster: cluster})
		d, err := w.connect(harness.DeviceOptions{ClientID: id, Version: 4, CleanStart: cluster == "east"})
		if err != nil {
			t.Fatal(err)
		}
		d.Disconnect()
	}
	if _, kept := west.cluster.Client(id); !kept {
		t.Fatal("the broker has no session")
	}
	w.policy(client.PolicyPut{Policy: "refuse"})
	w.eventually("a warning for the persistent session", func() (bool, string) {
		check, err := w.operator().CheckStop(w.ctx, "west", "")
		warns := slices.ContainsFunc(check.Findings, func(f client.Finding) bool { return f.Kind == "sessions_unrecorded" })
		return warns && !check.Safe, fmt.Sprint(check, err)
	})
	w.eventually("none for the clean one", func() (bool, string) {
		check, err := w.operator().CheckStop(w.ctx, "east", "")
		return check.Safe, fmt.Sprint(check, err)
	})
}
