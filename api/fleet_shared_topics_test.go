package api_test

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	sharingFleet = `
clusters: {east: {addresses: {e1: "10.0.0.1:1883"}}, west: {addresses: {w1: "10.0.1.1:1883"}}}
shared_topics:
  - {filter: "groups/#", clusters: [west, east], credential: "env:SHARE"}
  - {filter: "#"}
`
	sharingChanges = "add cluster east, add cluster west, add settings shared topic #, add settings shared topic groups/#"
)

func TestFleetHasSharedTopics(t *testing.T) {
	g, other := newFleetRig(t), newFleetRig(t)
	g.wantChanges(sharingFleet, false, sharingChanges)
	other.wantChanges(g.exportText(), true, sharingChanges)
	if s := other.tables.Topology().SharedTopic("groups/#"); s.Credential != "env:SHARE" || len(s.Clusters) != 2 {
		t.Errorf("%+v", s)
	}
	g.wantChanges(g.exportText(), true, "")
	g.wantChanges("rules: []", true, "")
	g.wantChanges("shared_topics: []", false, "")
	const less = `
clusters: {west: {addresses: {w1: "10.0.1.1:1883"}}}
shared_topics: [{filter: "groups/#", clusters: [west]}]`
	g.wantChanges(less, true, "remove cluster east, remove settings shared topic #, update settings shared topic groups/#")
	g.wantChanges("shared_topics: []", true, "remove settings shared topic groups/#")
}

func TestFleetLeavesASharedTopicStopped(t *testing.T) {
	g := newFleetRig(t)
	g.wantChanges(sharingFleet, false, sharingChanges)
	g.must(t, &fsm.NoteSharedTopic{ID: g.tables.Topology().SharedTopic("#").ID, Stop: "a loop"})
	g.wantChanges(sharingFleet, true, "")
	res, err := g.applyText(`shared_topics: [{filter: "#"}]`, client.ApplyOptions{})
	if err != nil || len(res.Warnings) != 1 || strings.Join(res.Kept, ",") != "shared topic groups/#" {
		t.Errorf("%+v, %v", res, err)
	}
}

func TestFleetWithAnInvalidSharedTopicChangesNothing(t *testing.T) {
	g := newFleetRig(t)
	before := g.tables.Status()
	for _, c := range [][3]string{
		{"[west, east]", "[nort]", "shared_topics[0].clusters: no such cluster"},
		{"env:SHARE", "user:password", "shared_topics[0].credential"},
		{`"#"`, `"$SYS/#"`, "shared_topics[1].filter"},
		{`"#"`, `"groups/#"`, "shared_topics[1].filter: is listed twice"},
		{`"#"}`, `"a/#", clusters: [east]}` + "\n" + `  - {filter: "a/b", clusters: [west]}`, "shared_topics[2].filter: overlaps"},
	} {
		_, err := g.applyText(strings.Replace(sharingFleet, c[0], c[1], 1), client.ApplyOptions{})
		if err == nil || !strings.Contains(err.Error(), "body."+c[2]) || g.tables.Status() != before {
			t.Errorf("%q: %v", c, err)
		}
	}
}
