package driver

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestAgree(t *testing.T) {
	for _, tt := range []struct {
		name, stored string
		answers      []string
		want         string
	}{
		{"one left and answers first", "a/up b/up c/up", []string{"a/up", "b/up c/up"}, "b/up c/up"},
		{"one left and answers last", "a/up b/up c/up", []string{"b/up c/up", "b/up c/up", "a/up"}, "b/up c/up"},
		{"one left and joined a larger cluster", "a/up b/up c/up", []string{"a/up x/up y/up z/up", "b/up c/up"}, "b/up c/up"},
		{"one left for good, another came", "a/suspect b/up", []string{"a/up", "b/up c/up"}, "b/up c/up"},
		{"both are alone", "a/up b/up", []string{"b/up", "a/up"}, "b/up"},
		{"one did not reply to another", "a/up b/up c/up", []string{"a/up b/up", "a/up b/up c/up"}, "a/up b/up c/up"},
		{"each misses another", "a/up b/up c/up", []string{"a/up b/up", "b/up c/up"}, "a/up b/up c/up"},
		{"a stopped node is no common one", "a/up b/up c/up d/up", []string{"a/up b/down", "c/up d/up b/down"}, "c/up d/up b/down"},
		{"all agree that one is gone", "a/up b/up c/up", []string{"a/up b/up", "a/up b/up"}, "a/up b/up"},
	} {
		var answers [][]Member
		for _, a := range tt.answers {
			answers = append(answers, listed(a))
		}
		var got []string
		for _, m := range mergeAnswers(answers, stored(tt.stored)) {
			got = append(got, string(m.Name)+"/"+m.State.String())
		}
		if s := strings.Join(got, " "); s != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, s, tt.want)
		}
	}
}

// stored builds nodes from words "name/state", such as "a/up".
func stored(words string) (nodes []fsm.Node) {
	states := map[string]fsm.NodeState{"up": fsm.NodeUp, "down": fsm.NodeDown, "suspect": fsm.NodeSuspect}
	for w := range strings.FieldsSeq(words) {
		name, state, _ := strings.Cut(w, "/")
		nodes = append(nodes, fsm.Node{Name: fsm.NodeName(name), State: states[state]})
	}
	return nodes
}

// listed builds an answer from the same words.
func listed(words string) (members []Member) {
	for _, n := range stored(words) {
		members = append(members, Member{Name: n.Name, State: n.State})
	}
	return members
}
