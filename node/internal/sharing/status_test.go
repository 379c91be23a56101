package sharing

import (
	"strings"
	"testing"
)

func TestAlarmNamesEveryTopic(t *testing.T) {
	var text alarmText
	if text.String() != "" {
		t.Errorf("without a problem: %q", text.String())
	}
	for _, problem := range []string{"a east", "a west", "a north", "b east", "b west", "c east"} {
		text.add(strings.Fields(problem)[0], problem)
	}
	if got, want := text.String(), `a east; a west; a north; and 3 more on "b", "c"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
