package limit

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

func tryLogin(l *Loops, now time.Time, key, id, password string, o Outcome) bool {
	client := Client{Key: fsm.DeviceKey(key), ClientID: id, Remote: netip.MustParseAddrPort("192.0.2.1:1")}
	ticket, ok := l.Admit(now, &Login{Client: client, Password: []byte(password)})
	if ok {
		l.Settle(now, ticket, o)
	}
	return ok
}

// Each client tries 1,000 times in ten seconds. Then the owner of the key comes from the same address.
func TestLoopsAndTheOwner(t *testing.T) {
	for name, c := range map[string]struct {
		key, id, password  string // "*" changes with each try
		outcome            Outcome
		passed, ownerTries int
	}{
		"one wrong password":         {"m", "m", "x", Rejected, 5, 1},
		"changing passwords":         {"m", "m", "*", Rejected, 5, 2},
		"changing valid tokens":      {"m", "m", "*", Accepted, 5, 2},
		"changing IDs, wrong login":  {"*", "*", "x", Rejected, 5, 1},
		"changing IDs under one key": {"m", "*", "x", Accepted, 5, 2},
		"no name, wrong login":       {"", "", "x", Rejected, 5, 1},
		"many without a name":        {"", "", "x", Accepted, 1000, 1},
		"many with one login":        {"*", "*", "right", Accepted, 1000, 1},
		"many with one key":          {"m", "*", "right", AcceptedBeside, 1000, 1},
		"the owner in a storm":       {"m", "m", "right", Unspent, 1000, 1},
	} {
		l, now, passed := NewLoops(NewOffenders()), time.Now(), 0
		for i := range 1000 {
			vary := func(text string) string {
				if text == "*" {
					return fmt.Sprint(i)
				}
				return text
			}
			if now = now.Add(10 * time.Millisecond); tryLogin(l, now, vary(c.key), vary(c.id), vary(c.password), c.outcome) {
				passed++
			}
		}
		tries := 1
		for tries < 9 && !tryLogin(l, now, "m", "m", "right", Accepted) {
			tries++
		}
		if passed != c.passed || tries != c.ownerTries {
			t.Errorf("%s: %d passed, and the owner needed %d tries", name, passed, tries)
		}
	}
}

func TestNewNamesDoNotFreeALoop(t *testing.T) {
	l, now := NewLoops(NewOffenders()), time.Now()
	for tryLogin(l, now, "m", "m", "x", Accepted) {
	}
	for i := range 500_000 {
		l.buckets.setDebt(now, hashWith(l.buckets, 0, i), loopInterval)
	}
	if tryLogin(l, now, "m", "m", "x", Accepted) || !tryLogin(l, now.Add(loopInterval), "m", "m", "x", Accepted) {
		t.Error("the loop did not have to wait for exactly its next token")
	}
}

func TestOffendersKeepTheWorst(t *testing.T) {
	o, now := NewOffenders(), time.Now()
	for i := range 5 * maxOffenders {
		now = now.Add(10 * time.Millisecond)
		o.noteExcess(now, Client{Key: "worst"}, KindBytes, ActionSlowed, 1)
		o.noteExcess(now, Client{ClientID: fmt.Sprint(i)}, KindLoop, ActionRefused, 1)
	}
	if list := o.List(now); len(list) != maxOffenders || list[0].Count != 5*maxOffenders {
		t.Errorf("%d offenders, the first is %+v", len(list), list[0])
	}
	if left := o.List(now.Add(time.Hour)); len(left) > 0 {
		t.Errorf("%d are left an hour later", len(left))
	}
}
