package onebroker

import (
	"reflect"
	"slices"
	"testing"
)

// verdict is what a comparison should find after some changes on Turnout's side: one difference, or none.
type verdict struct {
	kind    Kind
	excused bool
	changes []change
}

// checkVerdicts applies common to both sides.
func checkVerdicts(t *testing.T, common change, cases map[string]verdict) {
	t.Helper()
	for name, tc := range cases {
		h := History{Clients: []Client{{ID: meter}, {ID: billing, Application: true}}}
		plain, turnout := newPerfectRecord(), newPerfectRecord()
		common(&h, plain)
		for _, change := range append([]change{common}, tc.changes...) {
			change(&h, turnout)
		}
		got := Compare(&h, plain, turnout, Scope{Before: at(9, 0), Round: 3})
		if tc.kind == "" && len(got) > 0 ||
			tc.kind != "" && (len(got) != 1 || got[0].Kind != tc.kind || got[0].Excuse != "" != tc.excused) {
			t.Errorf("%s: %v, of which these have no excuse: %v", name, got, ListUnexcused(got))
		}
	}
}

func breaks(client string, round int) change {
	return func(_ *History, r *Record) {
		r.Connections[client] = append(r.Connections[client], &Connection{Ending: Broken, EndRound: round})
	}
}

var killsGateway = fails(KillGateway, "gw-1", 1, holdings{})

func TestCollectorGetsAFloodInOneBatch(t *testing.T) {
	flood := func(h *History, r *Record) {
		h.Clients[1].Acks = InBatches
		for _, payload := range []string{"up 1", "up 2"} {
			r.Sent[payload].Do, r.Sent[payload].Round = Flood, 1
		}
	}
	split := func(_ *History, r *Record) { r.Received[billing][1].Batch = 1 }
	repeatsLater := func(_ *History, r *Record) {
		r.Received[billing] = append(r.Received[billing], Received{Topic: up, Payload: "up 2", Batch: 1})
	}
	checkVerdicts(t, flood, map[string]verdict{
		"one batch":                  {},
		"two batches":                {SmallWindow, false, []change{split}},
		"a duplicate in the next":    {"", false, []change{repeatsLater}},
		"two during a fault":         {"", false, []change{split, killsGateway}},
		"two around a reconnect":     {"", false, []change{split, breaks(billing, 1)}},
		"a reconnect in other times": {SmallWindow, false, []change{split, breaks(billing, 2)}},
		"a message is held up":       {Lost, false, []change{gets(billing, "up 1")}},
	})
}

func TestMessageBetweenBackendsComesOnce(t *testing.T) {
	twice := gets(billing, "up 1", "up 2", "up 2")
	for _, topic := range []string{requestTopic, answerTopic, unseenTopic} {
		between := func(_ *History, r *Record) { r.Sent["up 2"].From, r.Sent["up 2"].Topic = shop, topic }
		checkVerdicts(t, between, map[string]verdict{
			"once":                    {},
			"twice":                   {Repeated, false, []change{twice}},
			"during a fault":          {"", false, []change{twice, killsGateway}},
			"the publisher came back": {"", false, []change{twice, breaks(shop, 1)}},
			"the subscriber did":      {"", false, []change{twice, breaks(billing, 2)}},
			"it did so before":        {Repeated, false, []change{twice, breaks(billing, 0)}},
		})
	}
}

func TestResentMessageMustArrive(t *testing.T) {
	pending := func(_ *History, r *Record) {
		*r.Sent["b"] = Sent{Do: Publish, Topic: commands, Round: 1, At: at(1, 10)}
	}
	checkVerdicts(t, func(*History, *Record) {}, map[string]verdict{
		"resent for ever": {Lost, false, []change{pending, gets(meter, "a", "probe"), killsGateway}},
	})
}

func TestBridgeGetsNoEchoAndTheRetainFlag(t *testing.T) {
	bridge := func(h *History, r *Record) {
		h.Clients[1].Bridge, r.Sent["a"].From = true, billing
		r.Received[billing] = append(r.Received[billing], Received{Topic: config, Payload: "new", Retained: true})
	}
	echo := func(_ *History, r *Record) {
		r.Received[billing] = append(r.Received[billing], Received{Topic: commands, Payload: "a"})
	}
	checkVerdicts(t, bridge, map[string]verdict{
		"as at one broker": {},
		"an echo":          {Extra, false, []change{echo}},
		"no flag":          {NoRetainFlag, false, []change{gets(billing, "up 1", "up 2", "new")}},
		"no value":         {WrongRetained, false, []change{gets(billing, "up 1", "up 2")}},
	})
}

func TestHubSeesThePresentStatus(t *testing.T) {
	sees := func(values ...string) change {
		return func(h *History, r *Record) {
			h.Clients[0].Announces, r.Found[hub] = true, map[string][]string{deviceTopic(meter, statusLeaf): values}
		}
	}
	var (
		dead, both, back = sees(offline), sees(offline, online), returns(1, 7, true)
		emptied          = fails(EmptyBroker, "w1", 2, holdings{Sessions: []string{meter}})
		blind            = func(h *History, _ *Record) { h.BlindChannel = true }
		unread, left     = warns("channel_fails", 1, "", "west"), warns("sessions_left", 1, "", meter)
	)
	checkVerdicts(t, sees(online), map[string]verdict{
		"online":                         {},
		"a connected device is offline":  {WrongStatus, false, []change{dead}},
		"two values":                     {WrongStatus, false, []change{both}},
		"none":                           {WrongStatus, false, []change{sees()}},
		"it left":                        {WrongStatus, false, []change{dead, ends(Left, 1)}},
		"its DISCONNECT met a kill":      {WrongStatus, true, []change{dead, ends(Left, 1), killsGateway}},
		"it gave up":                     {WrongStatus, true, []change{dead, ends(GaveUp, 1)}},
		"and has two values":             {WrongStatus, false, []change{both, ends(GaveUp, 1)}},
		"it gave up and came back":       {WrongStatus, false, []change{dead, ends(GaveUp, 1), back}},
		"its broker restarted empty":     {WrongStatus, true, []change{sees(), ends(Left, 0), emptied}},
		"and it came back":               {WrongStatus, false, []change{sees(), ends(Left, 0), emptied, back}},
		"its session stayed behind":      {WrongStatus, true, []change{sees(), ends(Left, 0), left}},
		"and it has returned":            {WrongStatus, false, []change{sees(), ends(Left, 0), left, back}},
		"a failing channel leaves one":   {WrongStatus, true, []change{both, blind, unread}},
		"but must not hide the last one": {WrongStatus, false, []change{dead, blind, unread}},
	})
	checkVerdicts(t, sees(offline), map[string]verdict{
		"a dead device is online": {WrongStatus, false, []change{sees(online), ends(Died, 1), killsGateway}},
	})
}

func TestDeletionByAnApplicationReplacesTheValueOfADevice(t *testing.T) {
	s, state := newSide(&History{}, nil), deviceTopic(meter, "state")
	_, value := s.noteSent(Step{Do: Retain, Who: meter, What: state})
	s.noteSent(Step{Do: Delete, Who: string(Cleaner), What: state})
	if !s.record.isReplaced(value, func(later *Sent) bool { return later.From == string(Cleaner) }) {
		t.Error("the value is still the current one")
	}
}

func TestRolesLeaveTheOperatorAndTheFaultsAlone(t *testing.T) {
	kept, cast := slices.Concat(operatorSteps, gatewayFaults, brokerFaults), map[Role]bool{}
	for seed := range uint64(50) {
		with, without := Generate(seed, Profile{Rounds: 6}), Generate(seed, Profile{Rounds: 6, Roles: []Role{}})
		for i := range with.Rounds {
			if !reflect.DeepEqual(selectSteps(with.Rounds[i], kept...), selectSteps(without.Rounds[i], kept...)) {
				t.Errorf("seed %d: roles change round %d", seed, i)
			}
		}
		for _, role := range with.Roles {
			cast[role] = true
		}
	}
	if len(cast) != len(Roles) {
		t.Errorf("the seeds have only these roles: %v", cast)
	}
}
