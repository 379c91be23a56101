package client

import "testing"

func TestAcceptedCoversOnlyWhatWasSeen(t *testing.T) {
	left := func(message string, count int, examples ...string) Finding {
		return Finding{Kind: "sessions_left", Unit: "device", Message: message, Count: count, Examples: examples}
	}
	away := func(count int, examples ...string) Finding {
		return Finding{Kind: "application_away", Unit: "application", Count: count, Examples: examples}
	}
	seen := Accept([]Finding{left("20 devices in west", 20, "a"), away(2, "billing", "audit")})
	for _, tc := range []struct {
		name     string
		accepted Accepted
		finding  Finding
		isNew    bool
	}{
		{"a tenth more, and other devices", seen, left("22 devices in west", 22, "b"), false},
		{"over a tenth more", seen, left("23 devices in west", 23, "a"), true},
		{"another place", seen, left("1 device in east", 1, "a"), true},
		{"fewer applications", seen, away(1, "audit"), false},
		{"another application", seen, away(1, "search"), true},
		{"a dry run without findings", Accept(nil), away(1, "audit"), true},
		{"a damaged text", "x,.,1.", away(1, "audit"), true},
	} {
		if got := tc.accepted.ListNew([]Finding{tc.finding}); (len(got) == 1) != tc.isNew {
			t.Errorf("%s: the new findings are %v", tc.name, got)
		}
	}
}
