package upstream

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

func TestEMQXListsFiltersWithoutTheMountpoint(t *testing.T) {
	const topics = `[{"topic":"u/a/u/a/x"},{"topic":"$share/g/u/a/#"},{"topic":"$queue/u/a/q"},{"topic":"u/a/$SYS/x"}]`
	for client, want := range map[string]string{
		`{"mountpoint":"u/a/"}`: "u/a/x $share/g/# $queue/q $SYS/x ",
		`{"mountpoint":null}`:   "u/a/u/a/x $share/g/u/a/# $queue/u/a/q u/a/$SYS/x ",
		`{"mountpoint":"u/b/"}`: "",
		`{"connected":true}`:    "",
		`<html>`:                "",
	} {
		answers := map[string][]string{"/api/v5/clients/a": {client}, "/api/v5/clients/a/subscriptions": {topics}}
		listed, _ := newLister(t, fsm.DriverEMQX, answers).(driver.SubscriptionLister).ListSubscriptions(t.Context(), "a")
		got := ""
		if listed != nil {
			for _, s := range listed.List {
				got += s.Filter + " "
			}
		}
		if got != want || (listed != nil && listed.Exact) != (want != "") {
			t.Errorf("%s: got %q in %+v, want %q", client, got, listed, want)
		}
	}
}
