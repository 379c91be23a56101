package fsm

import "testing"

func TestGoldenKeylessEntry(t *testing.T) {
	c := &NoteKeyless{Node: 3}
	goldenEntry(t, "entry-v1-71-"+commandName(c)+".hex", c)
	if FeaturesOf(c) != Level7 {
		t.Error("the note would reach gateways that do not know it")
	}
}
