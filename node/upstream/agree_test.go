package upstream

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// The other URLs are asked only when a stored node is missing, and the failure of one of them does not matter.
func TestOtherURLsAreAsked(t *testing.T) {
	left, second, third := newAPI(t, "e@a/running"), newAPI(t, "e@b/running e@c/running"), newAPI(t, "")
	third.answer(503, "")
	h := driver.NewHTTPClient(loopback(t))
	t.Cleanup(h.Close)
	d := newDriver(emqxSpec(left.url, second.url, "http://"+refusing(), third.url), h)
	ask := func(names string) string {
		t.Helper()
		members, err := d.Members(t.Context(), stored(fsm.DriverEMQX, names).Nodes)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, m := range members {
			got = append(got, string(m.Name))
		}
		return strings.Join(got, " ")
	}
	if got := ask("e@a/up"); got != "e@a" || second.polls.Load() != 0 {
		t.Errorf("nothing is missing: got %s after %d requests to the second URL", got, second.polls.Load())
	}
	if got := ask("e@a/up e@b/up e@c/up"); got != "e@b e@c" || third.polls.Load() != 1 {
		t.Errorf("a node left: got %s after %d requests to the last URL", got, third.polls.Load())
	}
	second.answer(401, "")
	if got := ask("e@a/up e@b/up e@c/up"); got != "e@a" {
		t.Errorf("nobody else answers: got %s", got)
	}
}

// When a node has left its cluster but is the first to be asked, the alarm names it and not the nodes that stayed. It does not wait for
// RemoveAfter polls.
func TestNodeThatLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"e@a", "e@b", "e@c"}
		const joined = "e@a/running e@b/running e@c/running"
		apis := []*api{newAPI(t, joined), newAPI(t, joined), newAPI(t, joined)}
		spec := pollSpec(apis[0].url, apis[1].url, apis[2].url)
		spec.RemoveAfter, spec.Addresses = 1000, map[fsm.NodeName]string{}
		for _, name := range names {
			spec.Addresses[fsm.NodeName(name)] = node(t, "\x20\x02\x00\x00", nil)
		}
		l := newFakeLog()
		m, _ := lead(t, l, newTestMetrics())
		l.put(t, "west", spec)
		all := fmt.Sprintf("%s/up %s/up %s/up", names[0], names[1], names[2])
		waitFor(t, "members", func() bool { return l.nodes("west") == all })
		apis[0].list("e@a/running")
		apis[1].list("e@b/running e@c/running")
		apis[2].list("e@b/running e@c/running")
		waitFor(t, "alarm", func() bool { return len(m.Status()["west"].Alarms) > 0 })
		if s := m.Status()["west"].Alarms; len(s) != 1 || s[0].Kind != AlarmUnlisted || s[0].Node != fsm.NodeName(names[0]) {
			t.Errorf("got alarms %+v", s)
		}
		if got, want := l.nodes("west"), fmt.Sprintf("%s/suspect %s/up %s/up", names[0], names[1], names[2]); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		waitFor(t, "the trouble in the tables", func() bool { return l.tables.Topology().Cluster("west").Trouble == "unlisted "+names[0] })
		for _, a := range apis {
			a.list(joined)
		}
		waitFor(t, "its return", func() bool { return l.nodes("west") == all && len(m.Status()["west"].Alarms) == 0 })
	})
}
