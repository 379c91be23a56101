package history

import (
	"slices"
	"strings"
)

// All times of this package are Unix milliseconds.
const (
	second = 1000
	minute = 60 * second

	retention = 30 * 24 * 60 * minute
	// foldGap is how soon a problem must come back to continue its entry.
	foldGap = 2 * minute
	// maxPause is the longest time between two samples that still counts as watched.
	maxPause = 10 * second

	// These keep a journal below the size of one reply.
	maxEntries    = 800
	maxPerSubject = 20
	maxPeriods    = 200
	maxText       = 500 // bytes
	maxName       = 256
)

// subject is what a problem is about.
type subject struct {
	Kind    string `cbor:"1,keyasint"`
	Alarm   string `cbor:"2,keyasint,omitempty"`
	Cluster string `cbor:"3,keyasint,omitempty"`
	Node    string `cbor:"4,keyasint,omitempty"`
	Gateway string `cbor:"5,keyasint,omitempty"` // the one that is lost, or whose own alarm it is
}

// finding is what a sample says about a subject.
type finding struct {
	Text string `cbor:"1,keyasint"`
	// Vague texts name no cause, so they do not replace one that does.
	Vague bool `cbor:"2,keyasint,omitempty"`
	// FleetWide problems are noticed also without this gateway, as long as there is a leader.
	FleetWide bool `cbor:"3,keyasint,omitempty"`
}

// entry is one problem, as one gateway saw it.
type entry struct {
	Subject subject `cbor:"1,keyasint"`
	Finding finding `cbor:"2,keyasint"`
	Start   int64   `cbor:"3,keyasint"`
	Seen    int64   `cbor:"4,keyasint"`           // the last sample that had it
	Closed  int64   `cbor:"5,keyasint,omitempty"` // 0 while it may still last
	Ended   bool    `cbor:"6,keyasint,omitempty"` // it was gone at Closed; otherwise a later entry takes over there
	Times   int     `cbor:"7,keyasint"`
}

func (e *entry) updateFinding(f finding) {
	if f.Vague && !e.Finding.Vague {
		f.Text, f.Vague = e.Finding.Text, false
	}
	e.Finding = f
}

type period struct {
	From int64 `cbor:"1,keyasint"`
	To   int64 `cbor:"2,keyasint"`
}

// journal is what one gateway has seen. Its encoding is stored and sent, so fields keep their numbers.
type journal struct {
	Gateway string  `cbor:"1,keyasint"` // ID
	Name    string  `cbor:"2,keyasint"`
	Entries []entry `cbor:"3,keyasint,omitempty"` // the oldest first
	Updated int64   `cbor:"4,keyasint"`           // the last sample
	// Changed is when a problem last began or ended. Flapping does not count, so it causes no writes and no copies.
	Changed int64    `cbor:"5,keyasint"`
	Watched []period `cbor:"6,keyasint,omitempty"`
	Led     []period `cbor:"7,keyasint,omitempty"` // in which the leader had had the time to raise its alarms
	Dropped int64    `cbor:"8,keyasint,omitempty"` // entries up to this time were dropped for lack of room
}

func (j *journal) clone() *journal {
	c := *j
	c.Entries, c.Watched, c.Led = slices.Clone(j.Entries), slices.Clone(j.Watched), slices.Clone(j.Led)
	return &c
}

// recordSample adds what was found. A problem that was not found ends only if wouldNotice says so.
func (j *journal) recordSample(now int64, found map[subject]finding, wouldNotice func(*entry) bool) {
	continued := map[subject]bool{}
	for i := range slices.Backward(j.Entries) {
		e := &j.Entries[i]
		f, present := found[e.Subject]
		switch {
		case present && !continued[e.Subject] && now >= e.Start && now-e.Seen <= foldGap:
			if e.Ended {
				e.Times++
				j.noteChange(now, e)
			}
			e.Seen, e.Closed, e.Ended, continued[e.Subject] = now, 0, false, true
			e.updateFinding(f)
		case e.Closed == 0 && (present || wouldNotice(e)):
			e.Closed, e.Ended = max(now, e.Seen), !present
			j.noteChange(now, e)
		}
	}
	j.Entries = slices.DeleteFunc(j.Entries, func(e entry) bool { return now-e.Seen > retention })
	for s, f := range found {
		if !continued[s] && j.makeRoom(now, s) {
			j.Entries, j.Changed = append(j.Entries, entry{Subject: s, Finding: f, Start: now, Seen: now, Times: 1}), now
		}
	}
	j.Updated, j.Watched = now, extendPeriods(j.Watched, now)
}

func (j *journal) noteChange(now int64, e *entry) {
	if e.Times <= 2 {
		j.Changed = now
	}
}

// makeRoom reports whether an entry about s may be added. A subject with many entries makes room among its own, by
// joining the two that cover the shortest time. So a slowly flapping alarm does not push others out.
func (j *journal) makeRoom(now int64, s subject) bool {
	var own []int
	for i := range j.Entries {
		if j.Entries[i].Subject == s {
			own = append(own, i)
		}
	}
	drop := -1
	if len(own) >= maxPerSubject {
		measurePair := func(k int) int64 { return j.Entries[own[k+1]].Seen - j.Entries[own[k]].Start }
		best := 0
		for k := range len(own) - 1 {
			if measurePair(k) < measurePair(best) {
				best = k
			}
		}
		drop = own[best]
		later := &j.Entries[own[best+1]]
		later.Start, later.Times = j.Entries[drop].Start, later.Times+j.Entries[drop].Times
	} else if len(j.Entries) >= maxEntries {
		if drop = slices.IndexFunc(j.Entries, func(e entry) bool { return e.Closed != 0 }); drop < 0 {
			j.Dropped = now
			return false
		}
		j.Dropped = max(j.Dropped, j.Entries[drop].Closed)
	}
	if drop >= 0 {
		j.Entries = slices.Delete(j.Entries, drop, drop+1)
	}
	return true
}

func extendPeriods(list []period, now int64) []period {
	if last := len(list) - 1; last >= 0 && now >= list[last].To && now-list[last].To <= maxPause {
		list[last].To = now
		return list
	}
	return append(list[max(0, len(list)+1-maxPeriods):], period{now, now})
}

// cutText also makes the text valid UTF-8, without which CBOR would not decode the journal.
func cutText(text string, limit int) string {
	if len(text) > limit {
		return strings.ToValidUTF8(text[:limit], "") + "…"
	}
	return strings.ToValidUTF8(text, "?")
}
