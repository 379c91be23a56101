package offenders

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

func TestFindFights(t *testing.T) {
	for name, c := range map[string]struct {
		addresses    string // one session a second, at two gateways in turn
		overlap, age time.Duration
		want         string
	}{
		"twins":                      {"abababab", time.Millisecond, 0, "a b"},
		"twins behind one address":   {"aaaaaaaa", time.Millisecond, 0, "a"},
		"overlap within the slack":   {"abababab", -time.Millisecond, 0, "a b"},
		"a few takeovers":            {"abab", time.Millisecond, 0, ""},
		"a fight that is over":       {"abababab", time.Millisecond, time.Minute, ""},
		"thrown out by the broker":   {"abababab", -100 * time.Millisecond, 0, ""},
		"mobile device, new address": {"abcdefgh", time.Millisecond, 0, ""},
	} {
		now := time.Now()
		answers := []rpc.Answer[testimony]{{Gateway: "g2"}, {Gateway: "g1"}}
		for i := range answers {
			answers[i].Reply = testimony{suspectsReply{make([]suspect, 1)}, now, time.Millisecond}
		}
		for i, address := range c.addresses {
			s, ago := &answers[i%2].Reply.Suspects[0], c.age+time.Duration(i)*time.Second
			s.Kicks = append(s.Kicks, kick{string(address), ago + time.Second + c.overlap, ago})
		}
		got := ""
		for _, f := range findFights(now, answers) {
			if got += strings.Join(f.Addresses, " "); f.reporter != "g1" {
				t.Errorf("%s: %q reports it", name, f.reporter)
			}
		}
		if got != c.want {
			t.Errorf("%s: a fight of %q, want %q", name, got, c.want)
		}
	}
}
