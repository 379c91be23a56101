package onebroker

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// at returns a time within a round. A round lasts a minute here.
func at(round, second int) time.Time { return time.Unix(int64(60*round+second), 0) }

const meter = "meter-1"

var commands, config, up = deviceTopic(meter, "commands"), deviceTopic(meter, "config"), deviceTopic(meter, "up")

// newPerfectRecord has three commands in three rounds, two messages of the device, and two retained values.
func newPerfectRecord() *Record {
	r := newRecord()
	add := func(do Action, from, topic string, payloads ...string) {
		for n, payload := range payloads {
			r.Sent[payload] = &Sent{
				Do: do, From: from, Topic: topic, Stream: topic, Number: n + 1, Round: n, At: at(n, 10), Answered: at(n, 11),
				Acknowledged: true, Probe: payload == "probe",
			}
		}
	}
	add(Publish, sender, commands, "a", "b", "probe")
	add(Publish, meter, up, "up 1", "up 2")
	add(Retain, sender, config, "old", "new")
	r.Connections[meter] = []*Connection{{Gateway: "gw-1", Began: at(0, 0), Ready: at(0, 0), Accepted: true, Will: "will"}}
	r.receive(meter, "a", "b", "probe")
	r.receive(billing, "up 1", "up 2")
	r.Found[meter], r.Found[inspector] = map[string][]string{config: {"new"}}, map[string][]string{config: {"new"}}
	return r
}

func (r *Record) receive(client string, payloads ...string) {
	r.Received[client] = nil
	for _, p := range payloads {
		topic := deviceTopic(meter, "will")
		if sent := r.Sent[p]; sent != nil {
			topic = sent.Topic
		}
		r.Received[client] = append(r.Received[client], Received{Topic: topic, Payload: p, Round: 1})
	}
}

// change is one thing that happens on Turnout's side.
type change func(*History, *Record)

func gets(client string, payloads ...string) change {
	return func(_ *History, r *Record) { r.receive(client, payloads...) }
}

func finds(client string, payloads ...string) change {
	return func(_ *History, r *Record) { r.Found[client][config] = payloads }
}

func refuses(payload string) change {
	return func(_ *History, r *Record) { r.Sent[payload].Acknowledged = false }
}

// expires makes "b" a message that expires, whose acknowledgement took some seconds.
func expires(seconds int) change {
	return func(_ *History, r *Record) { r.Sent["b"].Do, r.Sent["b"].Answered = PublishExpiring, at(1, 10+seconds) }
}

func alarms(text string) change {
	return func(_ *History, r *Record) { r.Alarms = append(r.Alarms, text) }
}

func ends(how Ending, round int) change {
	return func(_ *History, r *Record) {
		c := r.Connections[meter][0]
		c.Ending, c.Ended, c.EndRound = how, at(round, 5), round
	}
}

func returns(round, second int, present bool) change {
	return func(_ *History, r *Record) {
		r.Connections[meter] = append(r.Connections[meter], &Connection{
			Round: round, Began: at(round, second), Ready: at(round, second), Accepted: true, MustResume: true, Present: present,
		})
	}
}

// fails begins in round 1, before its messages.
func fails(do Action, who string, seconds int, held holdings) change {
	return func(_ *History, r *Record) {
		r.Outages = append(r.Outages, &Outage{Step: Step{Do: do, Who: who}, Round: 1, Began: at(1, 4), Ended: at(1, 4+seconds), Held: held})
	}
}

func TestCompare(t *testing.T) {
	var (
		loseA, loseB, swap = gets(meter, "b", "probe"), gets(meter, "a", "probe"), gets(meter, "b", "a", "probe")
		will, swapUp       = gets(billing, "up 1", "up 2", "will"), gets(billing, "up 2", "up 1")
		clean              = func(h *History, _ *Record) { h.Clients[0].Session = Clean }
		heeds              = func(h *History, _ *Record) { h.Heeds = true }
		blind              = func(h *History, _ *Record) { h.BlindChannel = true }
		qos0               = func(_ *History, r *Record) { r.Sent["b"].Do, r.Sent["b"].Acknowledged = PublishQoS0, false }
		expired            = func(_ *History, r *Record) { c := r.Connections[meter][0]; c.MustNotResume, c.Present = true, true }
		deletes            = func(_ *History, r *Record) { r.Sent["new"].Do = Delete }
		noReply            = func(_ *History, r *Record) { r.Unanswered = []string{"b"} }
		unknown            = warns("subscriptions_unknown", 1, "", meter)
		unread             = warns("channel_fails", 1, "", "west")
		heldA              = holdings{Sessions: []string{meter}, Messages: []string{"a"}}
		heldNothing        = holdings{Sessions: []string{meter}, Messages: []string{}}
		emptiedAgain       = func(_ *History, r *Record) {
			again := Outage{Step: Step{Do: EmptyBroker, Who: "w1"}, Round: 2, Began: at(2, 4), Ended: at(2, 6)}
			r.Outages = append(r.Outages, &again)
		}
		lateOverload = func(_ *History, r *Record) {
			r.Outages = append(r.Outages, &Outage{Step: Step{Do: overload}, Round: 1, Began: at(1, 50), AfterSteps: true})
		}
		emptiedTwice = []change{finds(meter), fails(EmptyBroker, "w1", 2, heldNothing), emptiedAgain}
	)
	const excused = true
	for name, tc := range map[string]struct {
		kind    Kind
		excused bool
		changes []change
	}{
		"the same":                        {},
		"a duplicate":                     {"", false, []change{gets(meter, "a", "b", "a", "probe")}},
		"duplicates never end":            {Repeated, false, []change{gets(meter, "a", "b", "probe", "probe")}},
		"another order":                   {Reordered, false, []change{swap}},
		"a loss":                          {Lost, false, []change{loseB}},
		"another client's message":        {Extra, false, []change{gets(billing, "up 1", "up 2", "a")}},
		"the guest gets a message":        {Extra, false, []change{gets(guest, "a")}},
		"an expired session returns":      {FalseSession, false, []change{expired}},
		"a reply is not shown":            {NoReply, false, []change{noReply}},
		"a refusal":                       {Lost, excused, []change{loseB, refuses("b")}},
		"a refusal after all faults":      {Lost, false, []change{gets(meter, "a", "b"), refuses("probe")}},
		"it expired during a fault":       {Lost, excused, []change{loseB, expires(2), fails(KillGateway, "gw-2", 1, holdings{})}},
		"it had time left":                {Lost, false, []change{loseB, expires(1), fails(KillGateway, "gw-2", 1, holdings{})}},
		"it expired in calm times":        {Lost, false, []change{loseB, expires(4)}},
		"QoS 0 in calm times":             {Lost, false, []change{loseB, qos0}},
		"QoS 0 during a fault":            {Lost, excused, []change{loseB, qos0, fails(KillGateway, "gw-2", 1, holdings{})}},
		"QoS 0 long before an overload":   {Lost, false, []change{loseB, qos0, lateOverload}},
		"a will long before an overload":  {FalseWill, false, []change{will, ends(Broken, 1), lateOverload}},
		"a will after a fault":            {FalseWill, excused, []change{will, ends(Broken, 1), fails(KillGateway, "gw-1", 1, holdings{})}},
		"a lasting session reconnects":    {Lost, false, []change{loseB, ends(Broken, 1)}},
		"a clean one does":                {Lost, excused, []change{clean, loseB, ends(Broken, 1)}},
		"in another round":                {Lost, false, []change{clean, loseB, ends(Broken, 0)}},
		"a heeding operator":              {Lost, false, []change{heeds, clean, loseB, ends(Broken, 1)}},
		"a will in a move":                {FalseWill, false, []change{will, ends(Broken, 1)}},
		"a will after giving up":          {FalseWill, excused, []change{will, ends(GaveUp, 1)}},
		"a DISCONNECT races with a kill":  {FalseWill, excused, []change{will, ends(Left, 1), fails(KillGateway, "gw-1", 1, holdings{})}},
		"with that of another gateway":    {FalseWill, false, []change{will, ends(Left, 1), fails(KillGateway, "gw-2", 1, holdings{})}},
		"it came before the kill":         {FalseWill, false, []change{will, ends(Left, 0), fails(KillGateway, "gw-1", 1, holdings{})}},
		"order after a long outage":       {Reordered, excused, []change{swap, fails(StopBroker, "w1", 13, heldA)}},
		"order after a short one":         {Reordered, false, []change{swap, fails(RestartBroker, "w1", 2, heldA)}},
		"a loss after a long one":         {Lost, false, []change{loseA, fails(StopBroker, "w1", 13, heldA)}},
		"an emptied broker had it":        {Lost, excused, []change{loseA, fails(EmptyBroker, "w1", 2, heldA)}},
		"it had not":                      {Lost, false, []change{loseA, fails(EmptyBroker, "w1", 2, heldNothing)}},
		"it had the subscription":         {Lost, excused, []change{loseB, fails(EmptyBroker, "w1", 2, heldNothing)}},
		"the device had a new one":        {Lost, false, []change{loseB, fails(EmptyBroker, "w1", 2, heldNothing), returns(1, 7, true)}},
		"it had the session":              {NoSession, excused, []change{returns(1, 7, false), fails(EmptyBroker, "w1", 2, heldNothing)}},
		"it had other sessions":           {NoSession, false, []change{returns(1, 7, false), fails(EmptyBroker, "w1", 2, holdings{})}},
		"it had the retained value":       {WrongRetained, excused, []change{finds(meter), fails(EmptyBroker, "w1", 9, heldNothing)}},
		"the value came later":            {WrongRetained, false, []change{finds(meter), fails(EmptyBroker, "w1", 2, heldNothing)}},
		"and went with a second restart":  {WrongRetained, excused, emptiedTwice},
		"unless the device had moved":     {WrongRetained, false, append(emptiedTwice, returns(1, 7, true))},
		"unknown subscriptions":           {NoSession, excused, []change{unknown, returns(1, 7, false)}},
		"a warning afterwards":            {NoSession, false, []change{unknown, returns(0, 7, false)}},
		"a warning, and a deaf device":    {Lost, false, []change{unknown, loseB, returns(1, 7, true)}},
		"a warning, and another order":    {Reordered, false, []change{unknown, swap}},
		"an outdated value":               {WrongRetained, false, []change{finds(meter, "old")}},
		"the new one was refused":         {WrongRetained, excused, []change{finds(meter, "old"), refuses("new")}},
		"and the old one is gone":         {WrongRetained, false, []change{finds(meter), refuses("new")}},
		"a value stays behind":            {WrongRetained, excused, []change{blind, unread, finds(meter)}},
		"and outlives its deletion":       {WrongRetained, excused, []change{blind, unread, finds(inspector, "old"), deletes}},
		"and is hidden from applications": {WrongRetained, false, []change{blind, unread, finds(inspector)}},
		"an application's order":          {Reordered, false, []change{swapUp, returns(1, 7, true)}},
		"with an alarm":                   {Reordered, excused, []change{swapUp, returns(1, 7, true), alarms(`application_order: "billing"`)}},
		"for a device that stayed":        {Reordered, false, []change{swapUp, alarms(`application_order: "billing"`)}},
		"with another alarm":              {Reordered, false, []change{swapUp, returns(1, 7, true), alarms(`application_leg: "billing"`)}},
	} {
		h, turnout := History{Clients: []Client{{ID: meter}, {ID: billing, Application: true}}}, newPerfectRecord()
		for _, change := range tc.changes {
			change(&h, turnout)
		}
		got := Compare(&h, newPerfectRecord(), turnout, Scope{Before: at(9, 0), Round: 3})
		if tc.kind == "" && len(got) > 0 || tc.kind != "" && (len(got) != 1 || got[0].Kind != tc.kind || got[0].Excuse != "" != tc.excused) {
			t.Errorf("%s: %v, of which these have no excuse: %v", name, got, ListUnexcused(got))
		}
	}
}

func TestRefusedValueNeedNotArrive(t *testing.T) {
	for _, refused := range []bool{false, true} {
		h, plain, turnout := History{Clients: []Client{{ID: meter}}}, newPerfectRecord(), newPerfectRecord()
		plain.Received[meter] = append(plain.Received[meter], Received{Topic: config, Payload: "new", Retained: true})
		turnout.Sent["new"].Acknowledged = !refused
		got := Compare(&h, plain, turnout, Scope{Before: at(9, 0), Round: 3})
		if len(got) != 1 || got[0].Excuse != "" != refused {
			t.Errorf("refused %v: %v, of which these have no excuse: %v", refused, got, ListUnexcused(got))
		}
	}
}

func TestManualHasTheExcusesAndGroups(t *testing.T) {
	text, err := os.ReadFile("../../docs/development/one-broker.md")
	if err != nil {
		t.Fatal(err)
	}
	guarantees, err := os.ReadFile("../../docs/reference/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}
	// Operators do not know this test's words for sessions and time.
	forOperators := strings.NewReplacer("lasting session", "persistent session", "of a round in which", "from a time when")
	table := "|---|---|\n"
	for _, e := range excuses {
		table += fmt.Sprintf("| %s | %s |\n", e.told, forOperators.Replace(e.covers))
	}
	_, section, _ := strings.Cut(string(guarantees), "## Differences from one broker")
	if !strings.Contains(section, table+"\n") {
		t.Errorf("guarantees.md must have exactly this table:\n%s", table)
	}
	for _, role := range AllRoles {
		if !strings.Contains(string(text), "| `"+string(role)+"` |") {
			t.Errorf("the manual lacks the role %s", role)
		}
	}
	for _, group := range Groups {
		if !strings.Contains(string(text), "| `"+string(group)+"` |") {
			t.Errorf("the manual lacks the group %s", group)
		}
	}
}

func TestSeedsRepeatAndCoverEveryAction(t *testing.T) {
	used := map[Action]bool{}
	for seed := range uint64(200) {
		profile := Profile{Rounds: 6, Groups: Groups[:seed%2*uint64(len(Groups))]}
		h := Generate(seed, profile)
		if !reflect.DeepEqual(h, Generate(seed, profile)) {
			t.Fatalf("seed %d gives two histories", seed)
		}
		for _, step := range slices.Concat(h.Rounds...) {
			used[step.Do] = true
		}
	}
	for _, do := range slices.Concat(connectionSteps, publishSteps, operatorSteps, gatewayFaults, brokerFaults, []Action{Impersonate}) {
		if !used[do] {
			t.Errorf("no seed has the step %q", do)
		}
	}
}

func TestShrinkKeepsOnlyWhatFails(t *testing.T) {
	h, first, second := Generate(3, Profile{Rounds: 6}), Step{Do: Move, What: "north"}, Step{Do: Sleep, Who: meter, After: 1}
	h.Rounds[1], h.Rounds[4] = append(h.Rounds[1], first), append(h.Rounds[4], second)
	fails := func(h History) bool {
		steps := slices.Concat(h.Rounds...)
		return slices.Contains(steps, first) && slices.Contains(steps, second)
	}
	got := Shrink(h, 100, 4, fails)
	if !reflect.DeepEqual(got.Rounds, [][]Step{{first}, {second}}) || len(got.Clients) != 2 || got.Broadcast {
		t.Errorf("%+v", got)
	}
	plays := 0
	if got := Shrink(h, 3, 1, func(h History) bool { plays++; return fails(h) }); plays != 3 || !fails(got) {
		t.Errorf("%d plays, or the result does not fail", plays)
	}
}

func TestHoldingsOfMosquitto(t *testing.T) {
	saved := "\x00\xb5\x00mosquitto db\x00\x00\x00\x00\x00\x00\x00\x06" +
		"\x00\x00\x00\x02\x00\x00\x00\x07..hello" + // a message
		"\x00\x00\x00\x06\x00\x00\x00\x1f" + strings.Repeat("\x00", 15) + "\x03" + strings.Repeat("\x00", 8) + "vanuser" // a session
	if held := parseHoldings([]byte(saved)); !slices.Equal(held.Sessions, []string{"van"}) || !held.mayHave("hello") || held.mayHave("van") {
		t.Errorf("%+v", held)
	}
}
