package api

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// maxCaseWarnings is how many keys with another letter case an answer names.
const maxCaseWarnings = 10

// refusalJudge is an optional part of [Rules].
type refusalJudge interface {
	// JudgeRefusals returns a function that says why a device that is not blocked will be refused, or "".
	JudgeRefusals() func(*fsm.Device) string
}

// listWarnings finds lines that are valid but will hardly have the intended effect.
type listWarnings struct {
	judge   func(*fsm.Device) string // may be nil
	refused map[string]refusedLines  // by reason
	last    map[fsm.DeviceKey]refusedLine
	folded  [256][]uint64 // hashes of the keys without a record, in one letter case; in parts, so growing copies little
	anyNew  bool
	scratch []byte
}

type refusedLine struct {
	line   int
	reason string
}

type refusedLines struct {
	first client.ListProblem
	count int
}

func (a *API) newListWarnings() *listWarnings {
	w := &listWarnings{refused: map[string]refusedLines{}, last: map[fsm.DeviceKey]refusedLine{}}
	if rules, ok := a.opts.Rules.(refusalJudge); ok {
		w.judge = rules.JudgeRefusals()
	}
	return w
}

// noteRecord takes the record that a line leaves. Of a repeated key, the last line counts.
func (w *listWarnings) noteRecord(line int, change *fsm.DeviceChange, d *fsm.Device, repeated bool) {
	found := refusedLine{line: line}
	before, again := w.last[d.Key]
	switch {
	case d.Blocked && !d.BlockIsOver(fsm.UnixTime(time.Now().Unix())) && change.Blocked == nil && (!again || before.reason != ""):
		found.reason = "it stays blocked"
	case !d.Blocked && w.judge != nil:
		found.reason = w.judge(d)
	}
	if repeated {
		w.last[d.Key] = found
	} else {
		w.countRefusal(d.Key, found)
	}
}

func (w *listWarnings) countRefusal(key fsm.DeviceKey, r refusedLine) {
	if r.reason == "" {
		return
	}
	lines := w.refused[r.reason]
	if lines.count++; lines.count == 1 || r.line < lines.first.Line {
		lines.first = client.ListProblem{Line: r.line, Column: "key", Value: string(key)}
	}
	w.refused[r.reason] = lines
}

// listRefusals returns one warning for each reason. Call it once, after the last line.
func (w *listWarnings) listRefusals() (out []client.ListProblem) {
	for key, r := range w.last {
		w.countRefusal(key, r)
	}
	for _, reason := range slices.Sorted(maps.Keys(w.refused)) {
		lines := w.refused[reason]
		lines.first.Message = "the device will still be refused: " + reason
		if lines.count > 1 {
			lines.first.Message += fmt.Sprintf(" (%d such devices)", lines.count)
		}
		out = append(out, lines.first)
	}
	return out
}

// noteNewKey takes a key that has no record.
func (w *listWarnings) noteNewKey(key fsm.DeviceKey) {
	if h, hasLetter := w.hashFolded(key); hasLetter {
		w.folded[h>>56], w.anyNew = append(w.folded[h>>56], h), true
	}
}

// hashFolded returns the same hash for keys that differ only in letter case.
func (w *listWarnings) hashFolded(key fsm.DeviceKey) (hash uint64, hasLetter bool) {
	w.scratch = append(w.scratch[:0], key...)
	for i, c := range w.scratch {
		if c >= utf8.RuneSelf {
			return xxhash.Sum64String(strings.ToLower(strings.ToUpper(string(key)))), true
		}
		if lower := c | 0x20; 'a' <= lower && lower <= 'z' {
			w.scratch[i], hasLetter = lower, true
		}
	}
	return xxhash.Sum64(w.scratch), hasLetter
}

// listOtherCases warns of new keys that differ from recorded ones only in letter case. It makes one pass over the
// recorded keys and, if it finds any, one over the list.
func (w *listWarnings) listOtherCases(tables *fsm.Tables, lines lineSource) (out []client.ListProblem, _ *problem) {
	if !w.anyNew || tables.Len() == 0 {
		return nil, nil
	}
	for _, part := range w.folded {
		slices.Sort(part)
	}
	examples, total := map[uint64]string{}, 0
	tables.EachKey(func(key fsm.DeviceKey) {
		h, _ := w.hashFolded(key)
		if _, found := slices.BinarySearch(w.folded[h>>56], h); found {
			if total++; len(examples) < maxCaseWarnings {
				examples[h] = strings.Clone(string(key))
			}
		}
	})
	if total == 0 {
		return nil, nil
	}
	p := lines(func(line int, text []byte) *problem {
		change, p := parseLine(text)
		h, _ := w.hashFolded(change.Key)
		if recorded, found := examples[h]; found && p == nil {
			if _, known := tables.Device(change.Key); !known {
				delete(examples, h)
				out = append(out, client.ListProblem{Line: line, Column: "key", Value: string(change.Key), Message: fmt.Sprintf(
					"the key differs from the recorded device %q only in letter case, so it names another device", recorded)})
			}
		}
		return nil
	})
	if n := len(out); n > 0 && total > n {
		out[n-1].Message += fmt.Sprintf(" (%d such recorded devices in all)", total)
	}
	return out, p
}
