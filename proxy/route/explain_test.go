package route

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestExplainRefusals goes through every reason to refuse. What is said of routed devices is tested with a whole gateway.
func TestExplainRefusals(t *testing.T) {
	d := newDeciding(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	d.west("")
	d.AddCluster("empty", 0)
	d.ChangeDevice(fsm.DeviceChange{Key: "blocked", Blocked: new(true)})
	d.Assign("nowhere", "empty")
	d.Assign("pinned", "west")
	d.ChangeDevice(fsm.DeviceChange{Key: "pinned", Pin: new(fsm.NodeName("w1")), PinStrict: new(true)})
	d.Write(&fsm.UpdateNodes{Cluster: "west", Remove: []fsm.NodeName{"w1"}})
	d.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "old", Action: fsm.RuleRefuse, Match: fsm.RuleMatch{Key: "old-*"}}})
	told := map[Refusal]bool{}
	for _, tc := range []struct {
		ask    ExplainRequest
		behind bool // the tables have not caught up
		want   Refusal
		says   string
	}{
		{ExplainRequest{Key: "blocked"}, false, Blocked, "says that it is blocked"},
		{ExplainRequest{Key: "old-1"}, false, RuleRefuses, `The rule "old" matches.`},
		{ExplainRequest{Key: "unknown"}, false, UnknownDevice, "policy for unknown devices refuses"},
		{ExplainRequest{Key: "unknown"}, true, NotReady, "have not caught up"},
		{ExplainRequest{Key: "blocked"}, true, Blocked, "says that it is blocked"},
		{ExplainRequest{Key: "nowhere"}, false, NoNode, "no node with an address"},
		{ExplainRequest{Key: "pinned"}, false, PinGone, "The pin is strict"},
		{ExplainRequest{Connect: &SyntheticConnect{ClientID: strings.Repeat("x", 257)}}, false, KeyTooLong, "more than 256 bytes"},
	} {
		e := Explain(d.view(), tc.ask, Gateway{
			Device: d.Device, MayPlace: func() bool { return !tc.behind }, Full: func(*fsm.Cluster) bool { return false }, Health: d.cooling, Limit: 4,
		})
		if steps := strings.Join(e.Steps, "\n"); e.Refused != tc.want || len(e.Candidates) > 0 || e.Records || !strings.Contains(steps, tc.says) {
			t.Errorf("%+v, want %s and %q", e, tc.want, tc.says)
		}
		told[e.Refused] = true
	}
	none := newDeciding(t, fsm.Policy{Kind: fsm.PolicyWeighted})
	e := Explain(none.view(), ExplainRequest{Key: "unknown"}, Gateway{Device: none.Device, MayPlace: func() bool { return true }, Health: none.cooling, Limit: 4})
	told[e.Refused] = true
	none.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyAsk, URL: "http://registry", Fallback: fsm.FallbackLater}})
	for choice, says := range map[Choice]string{
		{}:                         "asks http://registry when the device connects",
		{Refusal: RegistryRefused}: "the registry refused the device lately",
		{Refusal: RegistryLater}:   "had no cluster for the device yet",
	} {
		e := Explain(none.view(), ExplainRequest{Key: "unknown"}, Gateway{
			Device: none.Device, MayPlace: func() bool { return true }, Health: none.cooling, Limit: 4, Choose: func(*View, fsm.DeviceKey, *Request) Choice { return choice },
		})
		if steps := strings.Join(e.Steps, "\n"); !strings.Contains(steps, says) {
			t.Errorf("%+v, want %q", e, says)
		}
		told[e.Refused] = true
	}
	for _, r := range Refusals() {
		if !told[r] {
			t.Errorf("%s was never explained", r)
		}
	}
}
