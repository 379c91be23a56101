package onebroker

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

// newPerfectRecord has three commands that reach the device "meter", of which the last is a probe.
func newPerfectRecord() *Record {
	r := newRecord()
	for n, payload := range []string{"a", "b", "probe"} {
		r.Sent[payload] = Sent{Topic: commandTopic("meter"), Round: n, Number: n + 1, Acknowledged: true, Probe: n == 2}
	}
	r.Sent["value"] = Sent{Topic: configTopic("meter"), Number: 1, Acknowledged: true}
	r.Retained[configTopic("meter")] = "value"
	r.receive("a", "b", "probe")
	return r
}

func (r *Record) receive(payloads ...string) {
	r.Received["meter"] = nil
	for _, p := range payloads {
		r.Received["meter"] = append(r.Received["meter"], Received{Topic: commandTopic("meter"), Payload: p})
	}
}

func (r *Record) refuse(payload string) {
	sent := r.Sent[payload]
	sent.Acknowledged = false
	r.Sent[payload] = sent
}

func TestCompare(t *testing.T) {
	loseB := func(r *Record) { r.receive("a", "probe") }
	will := func(r *Record) {
		r.Received["billing"] = []Received{{Topic: willTopic("meter"), Payload: "will", Round: 1}}
	}
	for _, tc := range []struct {
		name    string
		clean   bool
		change  func(*Record)
		kind    Kind
		excused bool
	}{
		{name: "the same", change: func(*Record) {}},
		{name: "a duplicate", change: func(r *Record) { r.receive("a", "b", "a", "probe") }},
		{name: "duplicates never end", change: func(r *Record) { r.receive("a", "b", "probe", "probe") }, kind: Repeated},
		{name: "another order", change: func(r *Record) { r.receive("b", "a", "probe") }, kind: Reordered},
		{name: "a loss", change: loseB, kind: Lost},
		{name: "a refusal", change: func(r *Record) { loseB(r); r.refuse("b") }, kind: Lost, excused: true},
		{name: "a refusal after all faults", change: func(r *Record) { r.receive("a", "b"); r.refuse("probe") }, kind: Lost},
		{name: "a warning before", change: func(r *Record) { loseB(r); r.Warnings = []Notice{{Round: 1}} }, kind: Lost, excused: true},
		{name: "a warning afterwards", change: func(r *Record) { loseB(r); r.Warnings = []Notice{{Round: 2}} }, kind: Lost},
		{name: "an alarm", change: func(r *Record) { loseB(r); r.Alarms = []Notice{{1, "meter is deaf"}} }, kind: Lost, excused: true},
		{name: "another alarm", change: func(r *Record) { loseB(r); r.Alarms = []Notice{{1, "disk full"}} }, kind: Lost},
		{name: "a persistent client reconnects", change: func(r *Record) { loseB(r); r.Dropped["meter"] = []int{1} }, kind: Lost},
		{name: "a clean one does", clean: true, change: func(r *Record) { loseB(r); r.Dropped["meter"] = []int{1} }, kind: Lost, excused: true},
		{name: "in another round", clean: true, change: func(r *Record) { loseB(r); r.Dropped["meter"] = []int{0} }, kind: Lost},
		{name: "a false will", change: will, kind: Extra},
		{name: "a true will", change: func(r *Record) { will(r); r.Dropped["meter"] = []int{1} }, kind: Extra, excused: true},
		{name: "a forgotten session", change: func(r *Record) { r.Amnesia["meter"] = []int{1} }, kind: NoSession},
		{name: "a lost retained value", change: func(r *Record) { clear(r.Retained) }, kind: WrongRetained},
		{name: "a refused one", change: func(r *Record) { clear(r.Retained); r.refuse("value") }, kind: WrongRetained, excused: true},
	} {
		h, turnout := History{Clients: []Client{{ID: "meter", Clean: tc.clean}, {ID: "billing"}}}, newPerfectRecord()
		tc.change(turnout)
		got := Compare(&h, newPerfectRecord(), turnout)
		if tc.kind == "" && len(got) > 0 || tc.kind != "" && (len(got) != 1 || got[0].Kind != tc.kind || got[0].Excuse != "" != tc.excused) {
			t.Errorf("%s: %#v", tc.name, got)
		}
	}
}

func TestSeedsRepeatAndCoverEveryAction(t *testing.T) {
	used := map[Action]bool{}
	for seed := range uint64(50) {
		h := Generate(seed, 6)
		if !reflect.DeepEqual(h, Generate(seed, 6)) {
			t.Fatalf("seed %d gives two histories", seed)
		}
		for _, step := range slices.Concat(h.Rounds...) {
			used[step.Do] = true
		}
	}
	for _, do := range []Action{
		Wake, Sleep, Die, Nap, GiveUp, Publish, Retain, Delete, Move, Revert, Assign, Drain, Upgrade, KillGateway, FreezeGateway, RestartBroker,
	} {
		if !used[do] {
			t.Errorf("no seed has the step %q", do)
		}
	}
}

func TestShrinkKeepsOnlyWhatFails(t *testing.T) {
	h, first, second := Generate(3, 6), Step{Do: Move, What: "north"}, Step{Do: Drain, Who: "n1"}
	h.Rounds[1], h.Rounds[4] = append(h.Rounds[1], first), append(h.Rounds[4], second)
	plays := 0
	fails := func(h History) bool {
		plays++
		steps := slices.Concat(h.Rounds...)
		return slices.Contains(steps, first) && slices.Contains(steps, second)
	}
	if got, want := fmt.Sprint(Shrink(h, 100, fails).Rounds), fmt.Sprint([][]Step{{first}, {second}}); got != want {
		t.Errorf("%s after %d plays", got, plays)
	}
	if plays = 0; !fails(Shrink(h, 3, fails)) || plays != 3+1 {
		t.Errorf("%d plays, or the result does not fail", plays)
	}
}
