package devicelist

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
)

// maxProblems is how many problems a report lists. The others are counted.
const maxProblems = 100

// Report is the judgement on a list.
type Report struct {
	Devices  int // rows without a problem
	Rejected int // rows with one
	Problems []client.ListProblem
	More     int // problems that are not listed
	// Warnings are about rows that could be read in two ways. There is one of each kind, for the first such row.
	Warnings []client.ListProblem
}

func (r *Report) add(p ...client.ListProblem) {
	room := min(maxProblems-len(r.Problems), len(p))
	r.Problems = append(r.Problems, p[:room]...)
	r.More += len(p) - room
}

// Check reads the whole list and says what is wrong with it. Columns that look like a mistyped known one are problems. So are rows that contradict
// an earlier row of their key, but not in NDJSON, where programs may add later changes below earlier ones.
func (l *List) Check() (*Report, error) {
	report := &Report{}
	report.add(l.unknownColumns()...)
	var keys Repeats
	var keyBytes int
	var rounded rounding
	var hex hexSurvey
	changed := lookalikes()
	warned := map[string]int{} // rows by message
	for row, err := range l.allRows() {
		if err != nil {
			return nil, err
		}
		if len(row.Problems) > 0 {
			report.Rejected++
			report.add(row.Problems...)
			continue
		}
		for _, w := range row.warnings {
			if warned[w.Message]++; warned[w.Message] == 1 {
				report.Warnings = append(report.Warnings, w)
			}
		}
		if row.skipped {
			continue
		}
		report.Devices++
		if err := l.options.reserveMemory(rowBytes); err != nil {
			return nil, err
		}
		keys.Add(row.Device.Key)
		keyBytes += len(row.Device.Key)
		if l.Form.Format == CSV || l.Form.Format == XLSX {
			hex.add(l, &row)
		}
		if (l.Form.Format == CSV || l.Form.Format == XLSX) && !row.keptKey {
			rounded.add(row.Device.Key, row.Line)
			for i := range changed {
				changed[i].add(Ordinary(row.Device.Key), row.Line)
			}
		}
	}
	if verdict := hex.judge(); len(l.hex.suspects) == 0 && len(verdict.suspects) > 0 {
		l.hex = verdict
		return l.Check() // only the whole list shows which rows are concerned
	}
	for i, w := range report.Warnings {
		if rows := warned[w.Message]; rows > 1 {
			report.Warnings[i].Message += fmt.Sprintf(" (%d such rows)", rows)
		}
	}
	report.Warnings = slices.Concat(l.notes, report.Warnings)
	if err := cmp.Or(rounded.err(), changed[0].err(), changed[1].err()); err != nil {
		return nil, err
	}
	if l.Form.Format != NDJSON && !l.options.KeysOnly {
		repeats := keys.Count()
		repeated := min(repeats, report.Devices-repeats) // at most so many keys have several rows
		if err := l.options.reserveMemory(int64(repeated) * int64(repeatBytes+keyBytes/max(1, report.Devices))); err != nil {
			return nil, err
		}
		l.repeated = keys.hashes()
	}
	if len(l.repeated) > 0 {
		if err := l.duplicates(report); err != nil {
			return nil, err
		}
	}
	l.sound = len(report.Problems) == 0 && !l.tidied
	slices.SortStableFunc(report.Problems, func(a, b client.ListProblem) int { return a.Line - b.Line })
	return report, nil
}

// unknownColumns lists the columns with an unknown name that must not be ignored, and those that are there twice.
func (l *List) unknownColumns() (out []client.ListProblem) {
	if l.Form.Format == JSON {
		return nil // each entry has its own members
	}
	for i, name := range l.header.names {
		original := clean(l.header.original[i])
		switch {
		case name == "" && original != "" && !l.foreign && l.judgeTitle(original) != "":
			shown, _, _ := strings.Cut(original, doubtMark)
			out = append(out, client.ListProblem{
				Line: l.header.line, Column: strconv.Itoa(i + 1), Value: short(shown), Message: l.judgeTitle(original),
			})
		case name != "" && slices.Contains(l.header.names[:i], name):
			out = append(out, client.ListProblem{Line: l.header.line, Column: name, Value: short(original), Message: "the column is there twice"})
		}
	}
	return out
}

// duplicates reads the list again and reports each row that contradicts an earlier one.
func (l *List) duplicates(report *Report) error {
	earlier := l.newEarlier()
	for row, err := range l.Rows() {
		if err != nil {
			return err
		}
		if len(row.Problems) > 0 {
			continue
		}
		if at := earlier.findConflict(row); at > 0 {
			report.Devices--
			report.Rejected++
			report.add(client.ListProblem{Line: row.Line, Column: "key", Value: short(row.Device.Key), Message: fmt.Sprintf("the key is in line %d already, with other values", at)})
		}
	}
	return nil
}

// earlier tells for each row of a pass whether its key came before. Hashes of different keys may be the same, so the keys decide.
type earlier struct {
	hashes map[uint64]bool
	first  map[string]*mergedRows
}

// mergedRows is what the rows of one key have said so far.
type mergedRows struct {
	line   int // of the first one
	device client.DeviceLine
}

func (l *List) newEarlier() earlier { return earlier{l.repeated, map[string]*mergedRows{}} }

// findConflict returns the line in which the key came first if the row contradicts earlier ones, otherwise 0.
func (e earlier) findConflict(row Row) int {
	d := row.Device
	if len(e.hashes) == 0 || !e.hashes[hashOf(d.Key)] {
		return 0
	}
	// The values are parts of the row's text, which may be far longer.
	d.Key, d.Cluster, d.Pin = strings.Clone(d.Key), cloneText(d.Cluster), cloneText(d.Pin)
	before := e.first[d.Key]
	if before == nil {
		e.first[d.Key] = &mergedRows{row.Line, d}
		return 0
	}
	if !mergeValue(&d.Cluster, before.device.Cluster) || !mergeValue(&d.Pin, before.device.Pin) ||
		!mergeValue(&d.PinStrict, before.device.PinStrict) || !mergeValue(&d.Blocked, before.device.Blocked) {
		return before.line
	}
	before.device = d
	return 0
}

func cloneText(text *string) *string {
	if text == nil {
		return nil
	}
	return new(strings.Clone(*text))
}

// mergeValue fills a missing value with the earlier one, and reports whether the two agree.
func mergeValue[T comparable](value **T, before *T) bool {
	*value = cmp.Or(*value, before)
	return before == nil || **value == *before
}
