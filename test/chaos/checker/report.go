package checker

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// Report is the judgement on a run.
type Report struct {
	Seed     uint64        `json:"seed"`
	Duration time.Duration `json:"duration"`
	Figures  Figures       `json:"figures"`
	Verdicts []*Verdict    `json:"verdicts"`
}

// Figures say how much there was in the run.
type Figures struct {
	Seconds  float64           `json:"seconds"`
	Faults   map[string]int    `json:"faults"`   // by kind
	LeftOut  map[string]string `json:"left_out"` // why, by kind
	Devices  int               `json:"devices"`
	Sessions int               `json:"sessions"`
	Up       int               `json:"messages_up"`
	Down     int               `json:"messages_down"`
	Writes   int               `json:"writes"` // acknowledged
	Strong   int               `json:"operations"`
}

// Verdict is the judgement on one invariant.
type Verdict struct {
	Invariant  string      `json:"invariant"`
	Checked    int         `json:"checked"`
	Note       string      `json:"note,omitempty"`
	Worst      float64     `json:"worst_seconds,omitempty"` // where a time is judged
	Count      int         `json:"violations"`
	Violations []Violation `json:"shown,omitempty"` // the first ones
}

// Violation is one thing that must not be, with the events around it.
type Violation struct {
	What   string   `json:"what"`
	Events []string `json:"events"`
}

func (v Violation) String() string { return v.What + "\n    " + strings.Join(v.Events, "\n    ") }

// shown bounds the events around a violation, before and after.
const shown = 15

// add notes a violation, with the events at that time that are about the device, or about no device.
func (v *Verdict) add(w *world, at int64, device, format string, args ...any) {
	x := Violation{What: fmt.Sprintf(format, args...)}
	if len(v.Violations) < w.limits.Show {
		x.Events = w.around(at, device)
	}
	v.Violations = append(v.Violations, x)
}

// trimViolations counts the violations and keeps the first ones.
func (v *Verdict) trimViolations(keep int) {
	v.Count = len(v.Violations)
	v.Violations = v.Violations[:min(v.Count, keep)]
}

func (w *world) around(at int64, device string) []string {
	about := func(e history.Event) bool {
		switch e.Kind {
		case history.Operation, history.Final, history.BrokerServing, history.BrokerRefusing,
			history.SessionList, history.NodeList, history.AlarmList:
			return false
		}
		return e.Device == device || e.Device == ""
	}
	i, _ := slices.BinarySearchFunc(w.events, at, func(e history.Event, at int64) int { return cmp.Compare(e.At, at) })
	var before, after []string
	for j := i - 1; j >= 0 && len(before) < shown; j-- {
		if about(w.events[j]) {
			before = append(before, w.events[j].Line(w.begin))
		}
	}
	for j := i; j < len(w.events) && len(after) < shown; j++ {
		if about(w.events[j]) {
			after = append(after, w.events[j].Line(w.begin))
		}
	}
	slices.Reverse(before)
	return append(before, after...)
}

func (w *world) figures() Figures {
	f := Figures{Faults: map[string]int{}, LeftOut: map[string]string{}, Sessions: len(w.sessions), Writes: len(w.acknowledgements())}
	f.Seconds = time.Duration(w.end - w.begin).Seconds()
	counted := map[int]bool{}
	for _, s := range w.spans {
		if !counted[s.number] {
			f.Faults[s.name]++
		}
		counted[s.number] = true
	}
	devices := map[string]bool{}
	for _, e := range w.events {
		switch e.Kind {
		case history.LeftOut:
			f.LeftOut[e.Name] = e.Text
		case history.Attempt:
			devices[e.Device] = true
		case history.BrokerMessage:
			f.Up++
		case history.Received:
			f.Down++
		case history.Operation:
			f.Strong++
		}
	}
	f.Devices = len(devices)
	return f
}

// Table shows the report for people.
func (r *Report) Table() string {
	var b strings.Builder
	f := r.Figures
	fmt.Fprintf(&b, "seed %d, faults for %s, %.0f s in all\n", r.Seed, r.Duration, f.Seconds)
	fmt.Fprintf(&b, "%d devices, %d sessions, %d messages to brokers, %d to devices, %d admin writes acknowledged, %d operations judged\n",
		f.Devices, f.Sessions, f.Up, f.Down, f.Writes, f.Strong)
	fmt.Fprintf(&b, "faults: %s\n", counts(f.Faults))
	for _, kind := range slices.Sorted(maps.Keys(f.LeftOut)) {
		fmt.Fprintf(&b, "left out: %s: %s\n", kind, f.LeftOut[kind])
	}
	for _, v := range r.Verdicts {
		said := "ok"
		if v.Count > 0 {
			said = fmt.Sprintf("%d VIOLATIONS", v.Count)
		}
		fmt.Fprintf(&b, "  %-62s %8d  %-14s %s\n", v.Invariant, v.Checked, said, v.Note)
	}
	return b.String()
}

// Line is the report in one line, for a table of many runs.
func (r *Report) Line() string {
	said, worst := "ok", map[string]float64{}
	for _, v := range r.Verdicts {
		if worst[v.Invariant] = v.Worst; v.Count > 0 {
			said = "VIOLATED: " + v.Invariant
		}
	}
	faults := 0
	for _, n := range r.Figures.Faults {
		faults += n
	}
	return fmt.Sprintf("seed %d: %d faults, %d sessions, %d messages, %d writes, longest away %.1f s, without writes %.1f s, to settle %.1f s: %s",
		r.Seed, faults, r.Figures.Sessions, r.Figures.Up+r.Figures.Down, r.Figures.Writes, worst[keptOut], worst[withoutWrites], worst[toSettle], said)
}

// Invariants of which a time is judged.
const (
	keptOut       = "no device is kept out for long"
	withoutWrites = "writes go on while a quorum is there"
	toSettle      = "gateways settle after every fault"
)

// Violations returns what is wrong, each with the events around it.
func (r *Report) Violations() []string {
	var out []string
	for _, v := range r.Verdicts {
		for _, x := range v.Violations {
			out = append(out, v.Invariant+": "+x.String())
		}
		if more := v.Count - len(v.Violations); more > 0 {
			out = append(out, fmt.Sprintf("%s: %d more", v.Invariant, more))
		}
	}
	return out
}

// Save writes the report as JSON.
func (r *Report) Save(file string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
