package events

import (
	"sync"
	"time"
	"unsafe"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Bounds of the events that a gateway keeps.
const (
	maxRingEvents = 1 << 16
	maxRingBytes  = 16 << 20
	// keepEvents is how long a gateway goes on keeping events after the last question for them. A reader that lost its connection finds them again.
	keepEvents = 5 * time.Minute
	// maxRingScan is how many events one question looks at. The next one goes on behind them.
	maxRingScan = 1 << 14
)

// event is something that happened at this gateway. Its type is that of the API. Events that are not about a device use what fits of the entry.
type event struct {
	kind    string
	state   string
	gateway *fsm.Gateway // that an event of the tables is about
	connlog.Entry
}

// eventRing numbers the events of this gateway and keeps the latest ones, but only while somebody asks for them.
type eventRing struct {
	mu     sync.Mutex // guards what follows
	first  uint64     // the last number before this process began; a process that starts later begins with a higher one
	last   uint64     // number of the latest event
	joined uint64     // last, when this process joined an upgrade
	kept   []event    // the latest ones, the oldest first
	bytes  int        // of kept
	asked  time.Time  // the last question
	active bool       // events are kept
}

func newEventRing(now time.Time) *eventRing {
	begin := uint64(now.UnixMicro())
	return &eventRing{first: begin, last: begin}
}

// addConnections adds what happened to devices, and that lost more events are not known. It only counts while nobody asks.
func (r *eventRing) addConnections(batch []connlog.Entry, lost int, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.keeping(now) {
		r.last += uint64(len(batch))
		return
	}
	if lost > 0 {
		r.put(event{kind: eventMissed, Entry: connlog.Entry{Count: uint32(lost), Last: now}})
	}
	for i := range batch {
		r.put(event{kind: batch[i].Event.String(), Entry: batch[i]})
	}
}

// add adds other events.
func (r *eventRing) add(now time.Time, events ...event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.keeping(now) {
		r.last += uint64(len(events))
		return
	}
	for _, e := range events {
		e.Last = now
		r.put(e)
	}
}

// keeping reports whether events are kept. It drops them when nobody has asked for a while.
func (r *eventRing) keeping(now time.Time) bool {
	if r.active && now.Sub(r.asked) > keepEvents {
		r.active, r.kept, r.bytes = false, nil, 0
	}
	return r.active
}

// wanted reports whether somebody asks for events.
func (r *eventRing) wanted(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.keeping(now)
}

func (r *eventRing) put(e event) {
	r.last++
	r.kept = append(r.kept, e)
	for r.bytes += e.size(); r.bytes > maxRingBytes || len(r.kept) > maxRingEvents; r.kept = r.kept[1:] {
		r.bytes -= r.kept[0].size()
		r.kept[0] = event{} // for the garbage collector
	}
}

// size is about how much memory the event uses.
func (e *event) size() int {
	n := int(unsafe.Sizeof(*e)) + len(e.Text) + len(e.Key) + len(e.ClientID) + len(e.Username)
	for i := range e.Tries {
		n += int(unsafe.Sizeof(connlog.Try{})) + len(e.Tries[i].Text)
	}
	return n
}

// page is what follows a number.
type page struct {
	last      uint64 // number to go on after
	missed    uint64 // events that are gone
	restarted bool   // the number is of an earlier process, and nobody knows how many events are gone
}

// after calls take for the events after a number until it returns false. 0 is the present: nothing follows it yet.
func (r *eventRing) after(number uint64, now time.Time, take func(*event) bool) (p page) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.keeping(now) {
		r.active = true
	}
	r.asked = now
	oldest := r.last - uint64(len(r.kept)) // everything after it is kept
	switch {
	case number == 0:
		return page{last: r.last}
	case number < r.first || number > r.last:
		p.restarted, number = true, oldest
	case number < oldest:
		p.missed, number = oldest-number, oldest
	}
	events := r.kept[number-oldest:]
	for i := range events[:min(len(events), maxRingScan)] {
		if !take(&events[i]) {
			break
		}
		number++
	}
	p.last = number
	return p
}

// eventMissed is the type of an event that stands for others.
const eventMissed = "missed"

// eventFilter chooses events.
type eventFilter struct {
	types []string
	connlog.Filter
}

// match reports whether an event is wanted. That others were missed always is.
func (f *eventFilter) match(e *event) bool {
	if e.kind == eventMissed {
		return true
	}
	wanted := len(f.types) == 0
	for _, t := range f.types {
		wanted = wanted || t == e.kind
	}
	return wanted && f.Match(&e.Entry)
}
