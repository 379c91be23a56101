package checker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// Times in this file are seconds.

// stay has a device use a session, and the webhook announce it.
func (s *story) stay(from, to int, device string, n int, gateway, node string) {
	id := s.connect(from*1000, device, n, gateway, node)
	for i := range to - from + 1 {
		s.message((from+i)*1000+10, device, n, id, i+1)
	}
	s.add(to*1000+20, "load", history.Event{Kind: history.Left, Device: device, Attempt: n})
	s.notify(from, from+1, history.DeviceOnline, device, gateway, node)
}

// notify has gw-3 send a webhook event.
func (s *story) notify(time, arrival int, kind, device, gateway, node string) {
	s.add(arrival*1000, "load", history.Event{
		Kind: history.Webhook, Name: kind, Call: at(time * 1000), Device: device, Node: node,
		Gateway: addresses["gw-3"], Targets: []string{gateway}, GatewayID: gateway,
	})
}

// answer has gw-3 answer a question.
func (s *story) answer(time int, e history.Event) {
	e.Call, e.Gateway = at(time*1000), "gw-3"
	s.add(time*1000+5, "load", e)
}

func (s *story) list(time int, kind history.Kind, rows ...history.Row) {
	s.answer(time, history.Event{Kind: kind, Rows: rows})
}

func (s *story) command(time int, device, outcome, node string, reached ...string) {
	s.answer(time, history.Event{Kind: history.Command, Name: fmt.Sprint(time), Device: device, Text: outcome, Node: node})
	for _, n := range reached {
		s.add(time*1000+1, n, history.Event{Kind: history.BrokerCommand, Name: fmt.Sprint(time), Device: device, Node: n})
	}
}

// reportMove reports on a move of a, which stays in red, and b, which goes to blue.
func (s *story) reportMove(state string, counts history.MoveCounts) {
	s.add(15_000, "load", history.Event{
		Kind: history.MoveReport, Name: state, Call: at(9_000), Targets: []string{"a", "b"}, Cluster: "blue", Moves: &counts,
	})
}

func (s *story) beat(from, to int, kind history.Kind, node string) {
	for time := from; time < to; time++ {
		s.add(time*1000, node, history.Event{Kind: kind, Node: node})
	}
}

var rowOfA = history.Row{Name: "a", Gateway: "gw-1", Cluster: "red", Node: "red-1"}

// tellTrueReports is a run with true reports. Device a stays at red-1. Device b moves to blue-1 and leaves at 20. That
// node is dead from 100 to 140, refuses from 200 to 240, and loses its devices at 300.
func tellTrueReports() *story {
	s := &story{}
	for name, address := range addresses {
		s.add(0, "nemesis", history.Event{Kind: history.GatewayAt, Name: name, Gateway: address})
	}
	for _, c := range []string{"red", "blue"} {
		s.add(0, "nemesis", history.Event{Kind: history.Topology, Cluster: c})
		s.add(0, "nemesis", history.Event{Kind: history.Topology, Cluster: c, Node: c + "-1"})
	}
	for ms, kind := range map[int]history.Kind{
		0: history.Registry, 1: history.RunBegin, 340_000: history.RunEnd, 380_000: history.RestEnd,
	} {
		s.add(ms, "nemesis", history.Event{Kind: kind})
	}
	s.beat(0, 380, history.BrokerServing, "red-1")
	s.beat(0, 100, history.BrokerServing, "blue-1")
	s.beat(140, 200, history.BrokerServing, "blue-1")
	s.beat(200, 240, history.BrokerRefusing, "blue-1")
	s.beat(240, 380, history.BrokerServing, "blue-1")
	s.fault(100_000, 140_000, 0, 1, "blue-1", true, history.Node)
	s.fault(200_000, 240_000, 0, 2, "blue-1", true, history.Node)
	s.fault(300_000, 340_000, 0, 3, history.AllDevices, true)
	s.add(900, "load", history.Event{Kind: history.Placed, Device: "a", Cluster: "red"})
	s.stay(1, 380, "a", 1, "gw-1", "red-1")
	s.stay(1, 10, "b", 1, "gw-2", "red-1")
	s.stay(11, 20, "b", 2, "gw-2", "blue-1")
	s.notify(20, 24, history.DeviceOffline, "b", "gw-2", "blue-1")
	for i := range leastSessions {
		s.stay(198, 200, fmt.Sprint(i), 1, "gw-3", "blue-1")
		s.stay(298, 300, fmt.Sprint(i), 2, "gw-3", "blue-1")
		s.notify(300, 304, history.DeviceOffline, fmt.Sprint(i), "gw-3", "blue-1")
	}
	s.reportMove("done", history.MoveCounts{Moved: 1, Arrived: 1})
	s.list(40, history.SessionList, rowOfA)
	s.command(40, "a", "accepted", "red-1", "red-1")
	s.command(41, "b", "offline", "blue-1", "blue-1")
	s.list(135, history.NodeList, history.Row{Node: "blue-1", State: "down"}, history.Row{Node: "red-1", State: "up"})
	s.list(132, history.AlarmList, history.Row{Name: alarmDown, Text: "blue, blue-static: no node"})
	s.list(232, history.AlarmList, history.Row{Name: alarmRefusing, Text: "blue refuses"})
	s.list(332, history.AlarmList, history.Row{Name: alarmSessions, Text: "blue lost"})
	return s
}

func (s *story) dropEvents(kind, device string) {
	s.drop(func(e history.Event) bool { return e.Name == kind && e.Device == device })
}

func (s *story) cutOff(gateway string, effects ...history.Effect) {
	s.fault(45_000, 60_000, 61_000, 9, gateway, true, append(effects, history.Peers)...)
}

// reportCase changes the true story. want is a part of every violation; "": there is none.
type reportCase struct {
	want   string
	change func(*story)
}

func runReportCases(t *testing.T, cases map[string]reportCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			s := tellTrueReports()
			c.change(s)
			slices.SortStableFunc(s.events, func(a, b history.Event) int { return cmp.Compare(a.At, b.At) })
			found := 0
			for _, v := range CheckReports(s.events, Defaults()) {
				for _, x := range v.Violations {
					if found++; c.want == "" || !strings.Contains(x.What, c.want) {
						t.Errorf("%s: %s", v.Invariant, x.What)
					}
				}
			}
			if c.want != "" && found == 0 {
				t.Errorf("no violation says %q", c.want)
			}
		})
	}
}

func TestEveryKindOfReportIsNeeded(t *testing.T) {
	cases := map[string]reportCase{"all are there": {"", func(*story) {}}}
	for _, kind := range []history.Kind{
		history.SessionList, history.NodeList, history.AlarmList, history.Command, history.MoveReport, history.Placed,
	} {
		cases[string(kind)] = reportCase{"nothing was compared", func(s *story) {
			s.drop(func(e history.Event) bool { return e.Kind == kind })
		}}
	}
	runReportCases(t, cases)
}

func TestSessionLists(t *testing.T) {
	b := history.Row{Name: "b", Gateway: "gw-2", Cluster: "blue", Node: "blue-1"}
	elsewhere := history.Row{Name: "a", Gateway: "gw-2", Cluster: "red", Node: "red-1"}
	partial := history.Event{Kind: history.SessionList, Lagging: []string{"gw-1"}}
	runReportCases(t, map[string]reportCase{
		"just ended":          {"", func(s *story) { s.list(21, history.SessionList, rowOfA, b) }},
		"ended":               {"no broker had it", func(s *story) { s.list(30, history.SessionList, rowOfA, b) }},
		"wrong gateway":       {"no broker had it", func(s *story) { s.list(30, history.SessionList, rowOfA, elsewhere) }},
		"silently incomplete": {"does not list a", func(s *story) { s.cutOff("gw-1"); s.list(50, history.SessionList) }},
		"openly incomplete":   {"", func(s *story) { s.cutOff("gw-1"); s.answer(50, partial) }},
		"without a fault":     {"all gateways were well", func(s *story) { s.answer(50, partial) }},
	})
}

func TestCommandOutcomes(t *testing.T) {
	send := func(device, outcome, node string, reached ...string) func(*story) {
		return func(s *story) { s.command(50, device, outcome, node, reached...) }
	}
	runReportCases(t, map[string]reportCase{
		"twice":            {"more than once", send("a", "accepted", "red-1", "red-1", "red-1")},
		"never published":  {"did not get it", send("a", "accepted", "red-1")},
		"rejected but got": {"a broker got it", send("a", "rejected", "red-1", "red-1")},
		"no cause":         {"were well", send("a", "unknown", "red-1")},
		"wrong node":       {"was at red-1", send("a", "accepted", "blue-1", "blue-1")},
		"gone":             {"was offline", send("b", "accepted", "blue-1", "blue-1")},
		"offline behind a partition": {"was at red-1", func(s *story) {
			s.cutOff("gw-1")
			s.command(50, "a", "offline", "red-1", "red-1")
		}},
	})
}

func TestPresence(t *testing.T) {
	correctAt := func(arrival int) func(*story) {
		return func(s *story) {
			s.cutOff("gw-1")
			s.notify(50, 51, history.GatewayLost, "", "gw-1", "")
			s.notify(50, 54, history.DeviceOffline, "a", "gw-1", "red-1")
			s.notify(62, arrival, history.DeviceOnline, "a", "gw-1", "red-1")
		}
	}
	send := func(kind, device, node string) func(*story) {
		return func(s *story) { s.notify(10, 14, kind, device, "gw-2", node) }
	}
	runReportCases(t, map[string]reportCase{
		"corrected in time":  {"", correctAt(372)},
		"corrected too late": {"reported offline", correctAt(374)},
		"never offline":      {"is gone", func(s *story) { s.dropEvents(history.DeviceOffline, "b") }},
		"lost event":         {"no event says", func(s *story) { s.dropEvents(history.DeviceOnline, "b") }},
		"invented session":   {"never had", send(history.DeviceOnline, "b", "red-2")},
		"no crash":           {"did not crash", send(history.GatewayReset, "", "")},
		"out of order":       {"", func(s *story) { s.notify(11, 30, history.DeviceOnline, "b", "gw-2", "blue-1") }},
		"newer session": {"was at blue-1", func(s *story) {
			s.notify(10, 17, history.DeviceOffline, "b", "gw-2", "red-1")
		}},
		"old place": {"but is at", func(s *story) {
			s.stay(51, 55, "c", 1, "gw-1", "red-1")
			s.stay(56, 380, "c", 2, "gw-2", "red-1")
			s.notify(57, 58, history.DeviceOnline, "c", "gw-1", "red-1")
		}},
		"minority declares": {"with the majority", func(s *story) {
			s.cutOff("gw-3")
			s.notify(55, 56, history.GatewayLost, "", "gw-1", "")
		}},
		"reset after an orderly restart": {"no gateway crashed", func(s *story) {
			s.cutOff("gw-2", history.Restart)
			s.notify(60, 62, history.GatewayReset, "", "gw-2", "")
			s.events[len(s.events)-1].Text = "gateway_lost"
		}},
		"reset after a crash": {"", func(s *story) {
			s.cutOff("gw-2", history.Ended)
			s.dropEvents(history.DeviceOffline, "b")
			s.notify(60, 62, history.GatewayReset, "", "gw-2", "")
		}},
	})
}

func TestMoveCountsAndPlacements(t *testing.T) {
	claim := func(state string, n history.MoveCounts) reportCase {
		return reportCase{"blue had 1", func(s *story) { s.reportMove(state, n) }}
	}
	runReportCases(t, map[string]reportCase{
		"too many moved":    claim("done", history.MoveCounts{Moved: 2, Arrived: 1}),
		"too many returned": claim("reverted", history.MoveCounts{Moved: 2}),
		"too many arrived":  claim("stopped", history.MoveCounts{Moved: 1, Arrived: 2}),
		"too many missing":  claim("done", history.MoveCounts{Moved: 1, Missing: 2}),
		"too few moved":     claim("done", history.MoveCounts{}),
		"against the registry": {"registry said red", func(s *story) {
			s.add(900, "load", history.Event{Kind: history.Placed, Device: "b", Cluster: "red"})
		}},
	})
}

func TestNodeStatesAndAlarms(t *testing.T) {
	state := func(time int, state string) func(*story) {
		return func(s *story) { s.list(time, history.NodeList, history.Row{Node: "blue-1", State: state}) }
	}
	alarm := func(time int, name, text string) func(*story) {
		return func(s *story) { s.list(time, history.AlarmList, history.Row{Name: name, Text: text}) }
	}
	quiet := func(time int) func(*story) { return func(s *story) { s.list(time, history.AlarmList) } }
	cases := map[string]reportCase{
		"just died":          {"", state(110, "up")},
		"dead and up":        {"was dead", state(135, "up")},
		"well and down":      {"but it ran", state(50, "down")},
		"back and down":      {"but it ran", state(175, "down")},
		"refusing and down":  {"but it ran", state(220, "down")},
		"alarm not yet due":  {"", quiet(125)},
		"dead and quiet":     {"no alarm " + alarmDown, quiet(132)},
		"refusing and quiet": {"no alarm " + alarmRefusing, quiet(232)},
		"empty and quiet":    {"no alarm " + alarmSessions, quiet(332)},
		"only the mirror":    {"no alarm", alarm(132, alarmDown, "blue-static")},
		"wrong cluster":      {"without a cause", alarm(110, alarmDown, "blue, red")},
		"visitors left":      {"", alarm(377, alarmSessions, "fake lost; mosquitto lost")},
		"visitors and red":   {"without a cause", alarm(377, alarmSessions, "fake lost; red lost")},
		"alarm stays on":     {"without a cause", alarm(175, alarmDown, "blue")},
	}
	for _, name := range []string{alarmRefusing, alarmSessions, "standby", "webhook", "registry", "no_leader", "move"} {
		cases["false "+name] = reportCase{"without a cause", alarm(50, name, "blue")}
	}
	runReportCases(t, cases)
}

// A device that begins at a standby may leave it only if the registry named the lost cluster.
func TestRegistryNamesALostCluster(t *testing.T) {
	for cluster, want := range map[string]int{"red": 0, "blue": 1} {
		s := good()
		s.add(171_000, "load", history.Event{Kind: history.Placed, Device: "n", Cluster: cluster})
		s.session(172_000, "n", 1, "gw-1", "blue-1")
		s.session(180_000, "n", 2, "gw-1", "red-2")
		if got := s.judged().Violations(); len(got) != want {
			t.Errorf("placed in %s: %v", cluster, got)
		}
	}
}
