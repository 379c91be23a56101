package connlog

import (
	"math"
	"slices"
	"time"
)

// maxMarks is how many times a refusal remembers between its first and its last.
const maxMarks = 15

// mark says that a record had reached a count at a time, in Unix nanoseconds.
type mark struct{ at, count int64 }

// appendTimeline appends the first time, the marks and the last time.
func (r *record) appendTimeline(line []mark) []mark {
	line = append(line, mark{r.first, 1})
	if r.marks != nil {
		line = append(line, *r.marks...)
	}
	return append(line, mark{r.last, int64(r.count)})
}

// inheritMarks continues the history of the record that r replaces. When there are too many marks, it drops the one
// that its neighbours predict best, so the edges of bursts and pauses stay.
func (r *record) inheritMarks(old *record) {
	if r.event != Refused || old.count < 2 {
		return
	}
	if r.marks = old.marks; r.marks == nil {
		r.marks = new([]mark)
	}
	if *r.marks = append(*r.marks, mark{old.last, int64(old.count)}); len(*r.marks) <= maxMarks {
		return
	}
	line := r.appendTimeline(make([]mark, 0, maxMarks+3))
	drop, least := 1, math.Inf(1)
	for i := 1; i < len(line)-1; i++ {
		miss := math.Abs(interpolateCount(line[i-1], line[i+1], line[i].at) - float64(line[i].count))
		if relative := miss / float64(int64(r.count)-line[i].count+1); relative < least {
			drop, least = i, relative
		}
	}
	*r.marks = slices.Delete(*r.marks, drop-1, drop)
}

func interpolateCount(a, b mark, at int64) float64 {
	return float64(a.count) + float64(b.count-a.count)*float64(at-a.at)/float64(max(1, b.at-a.at))
}

// clipEntry takes the times before since out of the record's entry. It assumes even pauses between two marks.
func (r *record) clipEntry(e *Entry, since time.Time) {
	if !e.First.Before(since) {
		return
	}
	line, from := r.appendTimeline(make([]mark, 0, maxMarks+2)), since.UnixNano()
	for i := 1; i < len(line); i++ {
		if a, b := line[i-1], line[i]; b.at >= from {
			first := min(b.count, max(a.count+1, int64(math.Ceil(interpolateCount(a, b, from)))))
			pause := (b.at - a.at) / max(1, b.count-a.count)
			e.Count, e.First = r.count-uint32(first)+1, time.Unix(0, b.at-(b.count-first)*pause)
			return
		}
	}
}
