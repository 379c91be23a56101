package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/devicelist"
	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// maxProblems is how many problems an answer lists.
	maxProblems = 100
	// maxRepeatedKeys limits the keys with several lines in one list: the check keeps their records in memory.
	maxRepeatedKeys = 1_000_000
)

// lineSet is a set of line numbers.
type lineSet []uint64

func (s *lineSet) add(line int) {
	for len(*s) <= line/64 {
		*s = append(*s, 0)
	}
	(*s)[line/64] |= 1 << (line % 64)
}

func (s lineSet) has(line int) bool { return line/64 < len(s) && s[line/64]&(1<<(line%64)) != 0 }

// listCheck is one pass that holds each line of a list against the tables.
type listCheck struct {
	tables   *fsm.Tables
	remove   bool
	repeated func(key string) bool // whether a key has several lines
	draft    *fsm.Draft            // the records of those keys after the lines so far
	keys     devicelist.Repeats
	warnings *listWarnings
	assessed listAssessment

	effect                        client.ImportEffect
	missing, rejected, duplicates int
	leftOut                       lineSet // lines that are not to be written
	problems                      []client.ListProblem
	first                         *problem // of the first rejected line
}

// checkList finds what a list would do, and refuses it if a line is wrong. Dry runs and real runs share this verdict.
func (im *importer) checkList(ctx context.Context, lines lineSource) *problem {
	c, p := im.checkLines(lines, func(string) bool { return false })
	if p == nil && c.keys.Count() > 0 { // a line may depend on an earlier line of its key
		c, p = im.checkLines(lines, c.keys.Filter())
	}
	if p != nil {
		return p
	}
	otherCases, p := c.warnings.listOtherCases(c.tables, lines)
	if p != nil {
		return p
	}
	r := &im.result
	r.Warnings = slices.Concat(r.Warnings, otherCases, c.warnings.listRefusals())
	r.Rejected += c.rejected
	total := len(r.Problems) + r.MoreProblems + c.rejected
	r.Problems = append(r.Problems, c.problems...)
	slices.SortStableFunc(r.Problems, func(a, b client.ListProblem) int { return a.Line - b.Line })
	r.Problems = r.Problems[:min(len(r.Problems), maxProblems)]
	r.MoreProblems = total - len(r.Problems)
	if im.dry {
		r.Changes, r.Missing = &c.effect, c.missing
	}
	if total == 0 || im.skipRejected {
		im.leftOut, im.created, r.Duplicates = c.leftOut, c.effect.New, c.duplicates
		r.Assessment = c.assessed.finishList(ctx)
		return nil
	}
	r.Line = r.Problems[0].Line
	if im.csv == nil {
		return c.first
	}
	return unprocessable("body", fmt.Sprintf("has %d problems, the first in line %d; nothing was written", total, r.Line))
}

// checkLines makes one pass over a list.
func (im *importer) checkLines(lines lineSource, repeated func(string) bool) (*listCheck, *problem) {
	c := &listCheck{tables: im.api.tables, remove: im.remove, repeated: repeated, draft: im.api.tables.NewDraft()}
	c.warnings, c.assessed = im.api.newListWarnings(), im.api.beginList(im.dry)
	return c, lines(func(line int, text []byte) *problem {
		drafted := c.draft.Len()
		change, p := parseLine(text)
		if p == nil {
			p = c.countChange(line, &change)
		}
		if p != nil {
			c.rejectLine(line, p)
		}
		if !im.memory.reserve(int64(checkedLineBytes + (c.draft.Len()-drafted)*(repeatedKeyBytes+2*len(change.Key)))) {
			return im.memory.refusal
		}
		if c.draft.Len() > maxRepeatedKeys {
			return unprocessable("body", fmt.Sprintf("repeats more than %d keys; send it in parts", maxRepeatedKeys))
		}
		return nil
	})
}

// countChange counts what a line would do, or returns why the tables would refuse it.
func (c *listCheck) countChange(line int, change *fsm.DeviceChange) *problem {
	if c.remove {
		change = &fsm.DeviceChange{Key: change.Key} // only the key counts
	}
	c.keys.Add(string(change.Key))
	repeated, again := c.repeated(string(change.Key)), c.draft.Has(change.Key)
	device, effect, err := c.draft.Try(change, repeated)
	if err != nil {
		return lineRefusal(err)
	}
	if effect == fsm.EffectNew {
		c.warnings.noteNewKey(change.Key)
	}
	if !c.remove {
		c.warnings.noteRecord(line, change, &device, repeated)
	}
	if again && !c.remove {
		c.duplicates++
	}
	if c.remove {
		c.assessed.addRecord(change.Key, nil, repeated)
	} else if effect != fsm.EffectNone {
		c.assessed.addRecord(change.Key, &device, repeated)
	}
	switch {
	case c.remove && again:
		c.leftOut.add(line)
	case c.remove && effect == fsm.EffectNew:
		c.missing++
	case c.remove:
		c.effect.Removed++
	case effect == fsm.EffectNew:
		c.effect.New++
	case effect == fsm.EffectMoved:
		c.effect.Moved++
	case effect == fsm.EffectChanged:
		c.effect.Changed++
	default:
		c.effect.Unchanged++
	}
	return nil
}

func (c *listCheck) rejectLine(line int, p *problem) {
	c.leftOut.add(line)
	if c.rejected++; c.rejected == 1 {
		c.first = p
	}
	if len(c.problems) == maxProblems {
		return
	}
	found := client.ListProblem{Line: line, Message: p.Detail}
	if len(p.Errors) > 0 {
		location := p.Errors[0].Location
		found.Column, found.Message = location[strings.LastIndexByte(location, '.')+1:], p.Errors[0].Message
	}
	c.problems = append(c.problems, found)
}
