package checker

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/linear"
)

// Invariants, by how they begin.
const (
	substance  = "the run had"
	lostWrites = "no acknowledged admin write"
	linearity  = "histories of the admin API"
	tables     = "tables of all gateways"
	named      = "devices reached only clusters"
	kept       = "devices changed their node"
	up         = "messages to brokers"
	down       = "messages to devices"
	breaks     = "sessions break only"
	tries      = "devices are back"
	away       = "no device is kept out"
	back       = "every device is back"
	writeless  = "writes go on"
	settle     = "gateways settle"
	guests     = "devices of a lost cluster"
)

func violated(r *Report) (out []string) {
	for _, v := range r.Verdicts {
		if v.Count > 0 {
			out = append(out, v.Invariant)
		}
	}
	return out
}

func TestGoodHistory(t *testing.T) {
	r := good().judged()
	for _, text := range r.Violations() {
		t.Error(text)
	}
	if len(r.Verdicts) != 15 {
		t.Errorf("%d verdicts", len(r.Verdicts))
	}
	for _, v := range r.Verdicts {
		if v.Checked == 0 {
			t.Errorf("nothing was checked for %q", v.Invariant)
		}
	}
	f := r.Figures
	if f.Devices != 3 || f.Sessions != 11 || f.Up != 14 || f.Down != 14 || f.Writes != 33 || f.Strong != 62 || f.Faults["fault"] != 3 {
		t.Errorf("figures %+v", f)
	}
}

// TestRulesAndMovesLead: a rule names the cluster of a device, and while a move runs, two clusters are possible.
func TestRulesAndMovesLead(t *testing.T) {
	s := good()
	s.steer(40_000, "c", history.ByRule, "red", 8)
	s.session(50_000, "c", 1, "gw-1", "red-1")
	s.steer(60_000, "c", history.ByRule, "blue", 9)
	s.session(70_000, "c", 2, "gw-2", "blue-1")
	s.session(50_000, "d", 1, "gw-1", "red-1")
	s.steer(60_000, "d", history.ByMove, "blue", 0)
	s.session(61_000, "d", 2, "gw-1", "red-1")
	s.session(62_000, "d", 3, "gw-1", "blue-2")
	for _, text := range s.judged().Violations() {
		t.Error(text)
	}
}

// Each history is wrong in one place, and one invariant notices it, with the events around it.
func TestBrokenHistories(t *testing.T) {
	for name, c := range map[string]struct {
		want  string
		spoil func(*story)
	}{
		"nothing was broken": {substance, func(s *story) {
			s.drop(func(e history.Event) bool {
				return e.Kind == history.FaultBegin || e.Kind == history.Standby || e.Device == "a" || e.Device == "g" || e.Kind == history.FaultEnd || e.Kind == history.Settled
			})
			s.session(5_000, "a", 1, "gw-1", "red-1")
		}},
		"no end": {substance, func(s *story) {
			s.drop(func(e history.Event) bool { return e.Kind == history.Final || e.Kind == history.Table })
			s.drop(func(e history.Event) bool { return e.Kind == history.Write && e.Index == 9 })
			s.drop(func(e history.Event) bool { return e.Device == "b" && e.Attempt == 3 })
		}},
		"write lost": {lostWrites, func(s *story) {
			s.drop(func(e history.Event) bool { return e.Kind == history.Final && e.Device == "b" })
			for name := range addresses {
				s.final(name, "b", "red", "red-2", 7)
			}
		}},
		"record lost": {lostWrites, func(s *story) {
			s.drop(func(e history.Event) bool { return e.Kind == history.Final && e.Device == "b" })
		}},
		"record older than acknowledged": {lostWrites, func(s *story) {
			s.drop(func(e history.Event) bool { return e.Kind == history.Final && e.Device == "b" })
			for name := range addresses {
				s.final(name, "b", "blue", "blue-2", 8)
			}
		}},
		"record that was removed": {lostWrites, func(s *story) { s.write(225_000, "b", "", 10) }},
		"stale read": {linearity, func(s *story) {
			s.operation(250_000, linear.Operation{Kind: linear.Read, Key: "k", Value: "v0", Version: 10, Index: 1000})
		}},
		"clients could not work": {linearity, func(s *story) { s.add(2_000, "load", history.Event{Kind: history.Operation, Text: "no gateways"}) }},
		"checksum": {tables, func(s *story) {
			s.change(func(e history.Event) bool { return e.Kind == history.Table }, func(e *history.Event) { e.Checksum = "bad" })
		}},
		"record differs": {tables, func(s *story) {
			s.change(func(e history.Event) bool { return e.Kind == history.Final && e.Device == "a" }, func(e *history.Event) { e.Node = "red-2" })
		}},
		"cluster that was left": {named, func(s *story) { s.session(230_000, "b", 4, "gw-1", "red-2") }},
		"cluster that nobody named yet": {named, func(s *story) {
			s.session(40_000, "c", 1, "gw-1", "green-1")
		}},
		"cluster that the rule does not name": {named, func(s *story) {
			s.steer(40_000, "c", history.ByRule, "red", 8)
			s.session(60_000, "c", 1, "gw-1", "blue-1")
		}},
		"cluster that the move has emptied": {named, func(s *story) {
			s.steer(40_000, "c", history.ByMove, "red", 8)
			s.session(60_000, "c", 1, "gw-1", "blue-1")
			for name := range addresses {
				s.final(name, "c", "red", "red-1", 8)
			}
		}},
		"around the gateways": {named, func(s *story) {
			s.change(is(history.BrokerConnect, "a", 3), func(e *history.Event) { e.Gateway = "10.0.0.99" })
		}},
		"other node for no reason":            {kept, func(s *story) { s.session(230_000, "a", 7, "gw-1", "red-2") }},
		"other cluster for no reason":         {kept, func(s *story) { s.session(230_000, "a", 7, "gw-1", "blue-1") }},
		"other node long after it was back":   {kept, func(s *story) { s.session(150_000, "a", 7, "gw-1", "red-2") }},
		"back to a node that was no fallback": {kept, func(s *story) { s.session(230_000, "b", 4, "gw-1", "blue-1") }},
		"gap to the broker": {up, func(s *story) {
			s.drop(func(e history.Event) bool {
				return e.Kind == history.BrokerMessage && e.Device == "a" && e.Attempt == 3 && e.Seq == 1
			})
			s.drop(func(e history.Event) bool { return e.Kind == history.Acked && e.Device == "a" && e.Attempt == 3 })
		}},
		"twice at the broker": {up, func(s *story) {
			s.add(20_525, "red-1", history.Event{Kind: history.BrokerMessage, Device: "a", Attempt: 3, Session: "red-1/a/3", Seq: 2})
		}},
		"never sent": {up, func(s *story) {
			s.add(20_527, "red-1", history.Event{Kind: history.BrokerMessage, Device: "a", Attempt: 3, Session: "red-1/a/3", Seq: 3})
		}},
		"of another device at the broker": {up, func(s *story) {
			s.change(is(history.BrokerMessage, "a", 3), func(e *history.Event) { e.Text = "b/1" })
		}},
		"acknowledged and not there": {up, func(s *story) {
			s.drop(func(e history.Event) bool {
				return e.Kind == history.BrokerMessage && e.Device == "a" && e.Attempt == 3 && e.Seq == 2
			})
		}},
		"one connection at two sessions": {up, func(s *story) {
			s.add(20_502, "red-1", history.Event{
				Kind: history.BrokerConnect, Device: "a", Attempt: 3, Session: "red-1/x", Node: "red-1", Cluster: "red", Gateway: "10.0.0.2",
			})
			s.add(20_511, "red-1", history.Event{Kind: history.BrokerMessage, Device: "a", Attempt: 3, Session: "red-1/x", Seq: 1})
		}},
		"attempt that nobody made": {up, func(s *story) {
			s.add(60_000, "red-1", history.Event{
				Kind: history.BrokerConnect, Device: "a", Attempt: 99, Session: "red-1/x", Node: "red-1", Cluster: "red", Gateway: "10.0.0.2",
			})
		}},
		"gap to the device": {down, func(s *story) {
			s.drop(func(e history.Event) bool {
				return e.Kind == history.Received && e.Device == "a" && e.Attempt == 3 && e.Seq == 1
			})
			s.drop(func(e history.Event) bool { return e.Kind == history.BrokerAcked && e.Device == "a" && e.Attempt == 3 })
		}},
		"of another session at the device": {down, func(s *story) {
			s.change(is(history.Received, "a", 3), func(e *history.Event) { e.Session = "blue-2/b/1" })
		}},
		"never sent to the device": {down, func(s *story) {
			s.drop(func(e history.Event) bool {
				return e.Kind == history.BrokerSent && e.Device == "a" && e.Attempt == 3 && e.Seq == 2
			})
		}},
		"acknowledged and not received": {down, func(s *story) {
			s.drop(func(e history.Event) bool {
				return e.Kind == history.Received && e.Device == "a" && e.Attempt == 3 && e.Seq == 2
			})
		}},
		"session broke for no reason": {breaks, func(s *story) {
			s.lost(230_000, 231_000, "a", 7, "gw-2", "red-1")
			s.session(231_500, "a", 8, "gw-2", "red-1")
		}},
		"session at another gateway broke": {breaks, func(s *story) {
			s.lost(10_000, 20_010, "c", 1, "gw-2", "red-1")
			s.session(20_500, "c", 2, "gw-2", "red-1")
		}},
		"session broke long after its gateway was well": {breaks, func(s *story) { s.lost(10_000, 60_000, "c", 1, "gw-1", "red-1") }},
		"session broke long after its node was well":    {breaks, func(s *story) { s.lost(90_000, 125_000, "c", 1, "gw-2", "red-1") }},
		"session broke long after the operator's write": {breaks, func(s *story) { s.lost(205_000, 235_000, "b", 4, "gw-3", "red-2") }},
		"many attempts": {tries, func(s *story) {
			for i := range 9 {
				s.fail(230_000+i*500, "a", 7+i)
			}
			s.session(235_000, "a", 16, "gw-2", "red-1")
		}},
		"three attempts with a gateway killed": {tries, func(s *story) {
			s.fault(219_000, 223_000, 224_000, 3, "gw-2", true, history.Serving, history.Ended)
			s.fail(220_200, "a", 7)
			s.fail(220_900, "a", 8)
			s.session(221_600, "a", 9, "gw-3", "red-1")
		}},
		"three attempts with a gateway killed, long after a node left": {tries, func(s *story) {
			s.fault(150_000, 0, 0, 4, "red-2", true, history.Node)
			s.fault(219_000, 223_000, 224_000, 3, "gw-2", true, history.Serving, history.Ended)
			s.fail(220_200, "a", 7)
			s.fail(220_900, "a", 8)
			s.session(221_600, "a", 9, "gw-3", "red-1")
		}},
		"never back": {away, func(s *story) {
			s.fail(201_000, "a", 7)
			s.session(239_000, "c", 1, "gw-2", "red-1")
		}},
		"long until back": {away, func(s *story) {
			s.fail(201_000, "a", 7)
			s.session(240_000, "a", 8, "gw-2", "red-1")
		}},
		"not back from the last fault": {back, func(s *story) {
			s.fail(239_000, "a", 7)
			s.session(261_000, "a", 8, "gw-2", "red-1")
		}},
		"lost in the end": {back, func(s *story) {
			for i := range 3 {
				s.fail(250_000+i*500, "a", 7+i)
			}
			s.add(262_000, "load", history.Event{Kind: history.Left, Device: "a", Attempt: 9})
		}},
		"no writes": {writeless, func(s *story) {
			s.drop(func(e history.Event) bool {
				return (e.Kind == history.Operation || e.Kind == history.Write && e.Device == "c") && e.At > at(120_000) && e.At < at(145_000)
			})
		}},
		"no writes any more": {writeless, func(s *story) {
			s.drop(func(e history.Event) bool { return e.Kind == history.Operation && e.At > at(235_000) })
		}},
		"nobody comes to the standby": {guests, func(s *story) {
			s.drop(func(e history.Event) bool { return e.Device == "g" })
		}},
		"the standby waits for the quorum": {guests, func(s *story) {
			s.fault(160_000, 170_500, 170_800, 3, "gw-1", false, history.Peers)
		}},
		"device stays at the standby": {guests, func(s *story) {
			s.change(is(history.Lost, "g", 11), func(e *history.Event) { e.Kind, e.At = history.Left, at(195_000) })
			s.drop(is(history.Attempt, "g", 12))
			s.drop(is(history.Accepted, "g", 12))
			s.drop(func(e history.Event) bool { return e.Device == "g" && e.Attempt == 12 })
		}},
		"device at a standby that is not in use": {named, func(s *story) {
			s.write(150_000, "c", "red", 8)
			s.session(185_000, "c", 1, "gw-1", "blue-1")
			for name := range addresses {
				s.final(name, "c", "red", "red-1", 8)
			}
		}},
		"standby that does not serve": {tries, func(s *story) {
			for i := range 9 {
				s.fail(173_500+i*300, "c", 1+i)
			}
			s.session(177_000, "c", 10, "gw-2", "blue-1")
		}},
		"not settled": {settle, func(s *story) { s.fault(235_000, 236_000, 0, 3, "gw-2", true, history.Peers) }},
		"settled too late": {settle, func(s *story) {
			s.add(31_500, "nemesis", history.Event{Kind: history.Unsettled, Fault: 1, Name: "fault"})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := good()
			c.spoil(s)
			r := s.judged()
			if got := violated(r); len(got) != 1 || !strings.HasPrefix(got[0], c.want) {
				t.Fatalf("violated: %q, want %q alone\n%s", got, c.want, strings.Join(r.Violations(), "\n"))
			}
			for _, v := range r.Verdicts {
				if v.Count > 0 && (len(v.Violations) == 0 || v.Violations[0].What == "" || len(v.Violations[0].Events) == 0) {
					t.Errorf("no events around %+v", v)
				}
			}
		})
	}
}

// A device whose record was removed gets a new one when it comes back.
func TestRecordAfterRemoval(t *testing.T) {
	s := good()
	s.write(225_000, "b", "", 8)
	s.change(func(e history.Event) bool { return e.Kind == history.Write && e.Index == 9 }, func(e *history.Event) { e.Index, e.Version = 7, 7 })
	for _, text := range s.judged().Violations() {
		t.Error(text)
	}
}

// What a fault may cause, and what nobody can know, is no violation.
func TestExcuses(t *testing.T) {
	for name, add := range map[string]func(*story){
		"gateway that lags behind a write": func(s *story) {
			s.session(6_000, "c", 1, "gw-2", "red-1")
			s.write(50_000, "c", "blue", 8, "gw-2")
			s.session(60_000, "c", 2, "gw-2", "red-1")
			s.session(61_000, "c", 3, "gw-1", "blue-1")
		},
		"write of unknown outcome": func(s *story) {
			s.session(6_000, "c", 1, "gw-2", "red-1")
			s.add(50_010, "load", history.Event{Kind: history.Write, Device: "c", Cluster: "blue", Call: at(50_000), Outcome: history.Unknown})
			s.session(60_000, "c", 2, "gw-2", "red-1")
			s.session(61_000, "c", 3, "gw-1", "blue-1")
		},
		"removed, and placed anew": func(s *story) {
			s.session(6_000, "c", 1, "gw-2", "red-1")
			s.write(50_000, "c", "", 8)
			s.session(60_000, "c", 2, "gw-2", "blue-1")
		},
		"gateway that was killed, and may be behind": func(s *story) {
			s.session(5_000, "c", 1, "gw-2", "red-1")
			s.write(15_000, "c", "blue", 8)
			s.session(30_500, "c", 2, "gw-1", "red-1")
		},
		"node removed": func(s *story) {
			s.session(5_000, "c", 1, "gw-2", "blue-1")
			s.fault(150_000, 0, 0, 3, "blue-1", true, history.Node)
			s.session(160_000, "c", 2, "gw-2", "blue-2")
			s.session(230_000, "c", 3, "gw-2", "blue-2")
		},
		"drained, and stays where it went": func(s *story) {
			s.session(105_000, "c", 1, "gw-2", "red-2")
			s.session(200_000, "c", 2, "gw-2", "red-1") // red-2 stood in
			s.session(201_000, "c", 3, "gw-2", "red-1")
		},
		"new device that a gateway took along": func(s *story) {
			s.session(19_900, "c", 1, "gw-1", "blue-1")
			s.add(60_000, "nemesis", history.Event{Kind: history.Topology, Cluster: "blue", Node: "blue-3"})
			s.session(90_000, "c", 2, "gw-2", "blue-3")
		},
		"attempt that the device gave up": func(s *story) {
			s.fail(150_000, "c", 1)
			s.session(150_500, "c", 2, "gw-1", "blue-1")
			s.add(152_000, "red-1", history.Event{
				Kind: history.BrokerConnect, Device: "c", Attempt: 1, Session: "red-1/c/1", Node: "red-1", Cluster: "red", Gateway: addresses["gw-1"],
			})
		},
		"attempt at the lost cluster that the device gave up": func(s *story) {
			s.fail(165_000, "c", 1)
			s.session(171_000, "c", 2, "gw-1", "blue-1")
			s.add(175_000, "red-1", history.Event{
				Kind: history.BrokerConnect, Device: "c", Attempt: 1, Session: "red-1/c/1", Node: "red-1", Cluster: "red", Gateway: addresses["gw-1"],
			})
			s.connect(177_000, "c", 3, "gw-1", "blue-1")
			s.add(199_000, "load", history.Event{Kind: history.Left, Device: "c", Attempt: 3})
		},
		"nobody well": func(s *story) {
			for i, g := range []string{"gw-1", "gw-2", "gw-3"} {
				s.fault(225_000, 300_000, 300_001, 3+i, g, false, history.Serving, history.Peers)
			}
			for i := range 20 {
				s.fail(230_000+i*500, "a", 7+i)
			}
			s.add(299_000, "load", history.Event{Kind: history.Attempt, Device: "a", Attempt: 99})
		},
		"three attempts with a gateway killed and a node gone": func(s *story) {
			s.fault(219_000, 223_000, 224_000, 3, "gw-2", true, history.Serving, history.Ended)
			s.fault(218_000, 222_000, 0, 4, "red-2", true, history.Node)
			s.fail(220_200, "a", 7)
			s.fail(220_900, "a", 8)
			s.session(221_600, "a", 9, "gw-3", "red-1")
		},
		"device that comes and goes in the end": func(s *story) {
			s.fail(250_000, "c", 1)
			s.add(250_200, "load", history.Event{Kind: history.Left, Device: "c", Attempt: 1})
			s.fail(259_900, "d", 1)
			s.session(260_001, "d", 2, "gw-1", "red-1")
			s.add(260_000, "nemesis", history.Event{Kind: history.RestEnd})
		},
		"device that is not seen again": func(s *story) {
			s.fail(230_000, "c", 1)
			s.add(231_000, "load", history.Event{Kind: history.Left, Device: "c", Attempt: 1})
			s.session(290_000, "b", 4, "gw-1", "blue-2")
		},
		"session that a write closes late": func(s *story) {
			s.write(150_000, "c", "red", 50, "gw-2")
			s.lost(140_000, 190_000, "c", 1, "gw-2", "blue-1")
		},
		"operator closes a session": func(s *story) {
			s.write(229_000, "a", "red", 50)
			s.lost(228_000, 231_000, "a", 7, "gw-2", "red-1")
			s.session(231_500, "a", 8, "gw-2", "red-1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := good()
			s.drop(func(e history.Event) bool { return e.Kind == history.Final && e.Device != "" })
			s.drop(func(e history.Event) bool { return e.Kind == history.Table || e.Kind == history.RestEnd })
			add(s)
			unfinished := []string{substance, lostWrites} // of whom the end is missing here
			for _, v := range s.judged().Verdicts {
				if v.Count > 0 && !slices.ContainsFunc(unfinished, func(p string) bool { return strings.HasPrefix(v.Invariant, p) }) {
					t.Errorf("%s: %v", v.Invariant, v.Violations)
				}
			}
		})
	}
}

func TestReport(t *testing.T) {
	s := good()
	s.add(3_000, "nemesis", history.Event{Kind: history.LeftOut, Fault: 3, Name: "hung-sync", Text: "no FUSE"})
	for i := range 20 {
		s.session(230_000+100*i, "b", 4+i, "gw-1", "red-2")
	}
	r := s.judged()
	r.Seed = 42
	text := r.Table()
	for _, want := range []string{"seed 42", "left out: hung-sync: no FUSE", "VIOLATIONS", "fault 3"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in\n%s", want, text)
		}
	}
	if all := r.Violations(); len(all) != Defaults().Show+1 || !strings.Contains(all[len(all)-1], "15 more") {
		t.Errorf("%d violations shown", len(all))
	}
	if line := r.Line(); !strings.Contains(line, "seed 42: 3 faults") || !strings.Contains(line, "VIOLATED: "+named) {
		t.Error(line)
	}
	if line := good().judged().Line(); !strings.HasSuffix(line, ": ok") {
		t.Error(line)
	}
	file := filepath.Join(t.TempDir(), "report.json")
	if err := r.Save(file); err != nil {
		t.Fatal(err)
	}
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var back Report
	if err := json.Unmarshal(raw, &back); err != nil || back.Seed != 42 || len(back.Verdicts) != len(r.Verdicts) {
		t.Errorf("read back %+v, %v", back, err)
	}
}
