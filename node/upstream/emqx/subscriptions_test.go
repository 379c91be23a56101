package emqx

import (
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestParseSubscriptions(t *testing.T) {
	got, err := parseSubscriptions([]byte(`[{"topic":"$share/g/a","qos":1},{"topic":"b/#","qos":2,"nl":1,"rap":1,"rh":2}]`))
	want := []fsm.Subscription{{Filter: "$share/g/a", Options: 1}, {Filter: "b/#", Options: 0b10_1_1_10}}
	if err != nil || !slices.Equal(got.List, want) {
		t.Errorf("%v, %v", got, err)
	}
	for _, body := range []string{``, `null`, `{}`, `[{}]`, `[{"topic":"a","qos":3}]`, `[{"topic":"a"}`} {
		if got, err := parseSubscriptions([]byte(body)); err == nil {
			t.Errorf("%q would replace the noted subscriptions by %v", body, got)
		}
	}
}
