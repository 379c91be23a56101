package onebroker

import (
	"reflect"
	"slices"
	"testing"
)

// sharesB lets another device publish the message "b" on a shared topic, and ends the probe.
func sharesB(h *History, r *Record) {
	h.Shares, h.Clients[0].Filters = true, []string{roomTopic}
	r.Sent["b"].From, r.Sent["b"].Topic, r.Sent["b"].Stream = "meter-2", roomTopic, roomTopic
	r.receive(meter, "a", "b", "probe")
	r.receive(billing, "up 1", "up 2", "b")
}

func TestSharedMessageComesOnce(t *testing.T) {
	twice, twiceToBilling := gets(meter, "a", "b", "b", "probe"), gets(billing, "up 1", "up 2", "b", "b")
	late := func(_ *History, r *Record) { r.Sent["b"].Round = 3 }
	retained := func(_ *History, r *Record) { r.Sent["b"].Do = Retain }
	checkVerdicts(t, sharesB, map[string]verdict{
		"once":                          {},
		"twice":                         {Repeated, false, []change{twice}},
		"during a fault":                {"", false, []change{twice, killsGateway}},
		"during a carry":                {"", false, []change{twice, returns(1, 9, true)}},
		"long after a carry":            {Repeated, false, []change{twice, returns(0, 30, true), late}},
		"another client was carried":    {Repeated, false, []change{twiceToBilling, returns(1, 9, true)}},
		"and took the value along":      {"", false, []change{twiceToBilling, returns(1, 9, true), retained}},
		"a value twice without a carry": {Repeated, false, []change{twiceToBilling, retained}},
	})
}

func TestSharedMessageIsLostOnlyWithAnAlarm(t *testing.T) {
	var (
		lost, down = gets(meter, "a", "probe"), fails(StopBroker, "w1", 13, holdings{})
		told       = alarms(`shared_topic_loss: "rooms/#": west/w1 missed a message`)
		other      = alarms(`shared_topic_loss: "devices/+/inbox": west/w1 missed a message`)
		qos0       = func(_ *History, r *Record) { r.Sent["b"].Do, r.Sent["b"].Acknowledged = PublishQoS0, false }
		upgrade    = func(h *History, _ *Record) { h.Rounds = [][]Step{nil, {{Do: Upgrade}}} }
		heeds      = func(h *History, _ *Record) { h.Heeds = true }
	)
	checkVerdicts(t, sharesB, map[string]verdict{
		"a broker stays down":        {Lost, true, []change{lost, down, told, heeds}},
		"QoS 0 in a calm round":      {Lost, false, []change{lost, qos0}},
		"QoS 0 during an upgrade":    {Lost, true, []change{lost, qos0, upgrade}},
		"QoS 1 during an upgrade":    {Lost, false, []change{lost, upgrade}},
		"nobody is told":             {Lost, false, []change{lost, down}},
		"the alarm is about another": {Lost, false, []change{lost, down, other}},
		"only a gateway was killed":  {Lost, false, []change{lost, killsGateway, told}},
	})
}

func TestSharedMessagesKeepTheOrderOfOneConnection(t *testing.T) {
	shares := func(h *History, r *Record) {
		h.Shares, r.Sent["up 1"].Topic, r.Sent["up 2"].Topic = true, roomTopic, roomTopic
	}
	swap := gets(billing, "up 2", "up 1")
	checkVerdicts(t, shares, map[string]verdict{
		"one connection":          {Reordered, false, []change{swap}},
		"a new one between them":  {Reordered, true, []change{swap, returns(1, 0, true)}},
		"a new one after the two": {Reordered, false, []change{swap, returns(2, 0, true)}},
	})
}

func TestCarryMayReplayASharedValue(t *testing.T) {
	sees := func(payloads ...string) change {
		return func(h *History, r *Record) {
			h.Shares, r.Sent["old"].Topic, r.Sent["new"].Topic = true, sceneTopic, sceneTopic
			r.receive(meter, "a", "b", "probe")
			for _, p := range payloads {
				r.Received[meter] = append(r.Received[meter], Received{Topic: sceneTopic, Payload: p, Round: 1, Retained: p == "old"})
			}
		}
	}
	carried := returns(1, 0, true)
	checkVerdicts(t, sees("old", "new"), map[string]verdict{
		"it ends with the new value": {"", false, []change{sees("new", "old", "new"), carried}},
		"it ends with the old value": {WrongRetained, false, []change{sees("new", "old"), carried}},
		"without a carry":            {WrongRetained, false, []change{sees("new", "old", "new"), killsGateway}},
	})
}

func TestPanelAddsSharedTrafficAndLeavesTheRestAlone(t *testing.T) {
	kept, seen := slices.Concat(operatorSteps, gatewayFaults, brokerFaults, publishSteps), map[Step]bool{}
	for seed := range uint64(50) {
		with := Generate(seed, Profile{Rounds: 6, Roles: []Role{Panel}})
		without := Generate(seed, Profile{Rounds: 6, Roles: []Role{}})
		for i, round := range with.Rounds {
			others := slices.DeleteFunc(selectSteps(round, kept...), func(s Step) bool {
				filter := with.findShare(s.What)
				if filter != "" && !with.findClient(s.Who).Application {
					seen[Step{Do: s.Do, What: filter}] = true
				}
				return filter != ""
			})
			if !reflect.DeepEqual(others, selectSteps(without.Rounds[i], kept...)) {
				t.Errorf("seed %d: the panel changes round %d", seed, i)
			}
		}
	}
	if len(seen) != 8 { // QoS 0 and 1, values and deletions, each for the group and for a device
		t.Errorf("devices take only these steps: %v", seen)
	}
}
