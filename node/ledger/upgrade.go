package ledger

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/transit"
)

// During an upgrade the old process cannot write. Both processes stage their notes, and the successor writes those of
// the old one first, so the notes of a session that moves keep their order. The old process keeps each note until it
// hears the result, and writes it itself if the successor dies.
const (
	callNotes    = "ledger-notes"
	callConfirm  = "ledger-confirm"
	callPlaces   = "ledger-places"
	callBaseline = "ledger-baseline"

	pullPause = 10 * time.Millisecond
	// lastCopyWait is how long a successor waits for the copies that still run in the old process.
	lastCopyWait = 2*copyPause + time.Second
)

// staging holds notes during an upgrade. writer.mu guards it.
type staging struct {
	link    *transit.Link // nil: no upgrade runs
	staged  []*note
	lent    map[uint64]*note               // in the old process: notes that the successor is writing
	places  map[fsm.SessionOwner]fsm.Place // in the old process: see LocateSession
	lastID  uint64
	results map[uint64]string // in the successor: errors of those notes, empty after success
}

type lentNotes struct {
	FirstID uint64              `cbor:"1,keyasint"`
	Changes []fsm.SessionChange `cbor:"2,keyasint,omitempty"`
	Copying bool                `cbor:"3,keyasint,omitempty"`
}

// BeginHandOver implements transit.Part.
func (l *Ledger) BeginHandOver(link *transit.Link) {
	l.writer.startStaging(link)
	l.tasks.start(func(ctx context.Context) { l.writer.followPlaces(ctx, link) })
	seen := readBaseline(l.tables.Topology())
	transit.Offer(link, callBaseline, func() baseline { return seen })
	transit.Handle(link, callNotes, func(ctx context.Context, results map[uint64]string) (lentNotes, error) {
		l.copier.mu.Lock()
		copying := len(l.copier.jobs) > 0
		l.copier.mu.Unlock()
		notes := l.writer.lendNotes(ctx, results)
		notes.Copying = copying
		return notes, nil
	})
}

// JoinHandOver implements transit.Part. Call PullNotes once the tables are loaded.
func (l *Ledger) JoinHandOver(link *transit.Link) (err error) {
	l.writer.startStaging(link)
	transit.Handle(link, callConfirm, func(ctx context.Context, c fsm.SessionChange) (transit.None, error) {
		return transit.None{}, l.ConfirmSwitch(ctx, c)
	})
	transit.Handle(link, callPlaces, func(_ context.Context, owners []fsm.SessionOwner) (places []fsm.Place, _ error) {
		for _, o := range owners {
			places = append(places, l.LocateSession(o))
		}
		return places, nil
	})
	l.inherited, err = transit.Fetch[*baseline](link, callBaseline)
	return err
}

// PullNotes starts to write the notes of the old process. Call it in the successor, before sessions move.
func (l *Ledger) PullNotes() {
	link := l.writer.readLink()
	l.writer.pullNotes(link)
	l.tasks.start(func(ctx context.Context) {
		for sleep.For(ctx, pullPause) && l.writer.readLink() == link {
			l.writer.pullNotes(link)
		}
	})
}

// EndHandOver implements transit.Part.
func (l *Ledger) EndHandOver(link *transit.Link) {
	w := l.writer
	for began := time.Now(); link.InSuccessor() && w.pullNotes(link) && time.Since(began) < lastCopyWait; {
		time.Sleep(pullPause)
	}
	w.pulling.Lock()
	defer w.pulling.Unlock()
	w.mu.Lock()
	var notes []*note
	for _, id := range slices.Sorted(maps.Keys(w.staging.lent)) {
		notes = append(notes, w.staging.lent[id])
	}
	notes = append(notes, w.staging.staged...)
	w.staging, w.upgraded = staging{}, time.Now()
	w.queueAndUnlock(notes...)
}

func (w *writer) startStaging(l *transit.Link) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.staging = staging{link: l, lent: map[uint64]*note{}, results: map[uint64]string{}}
	w.staging.places = map[fsm.SessionOwner]fsm.Place{}
}

func (w *writer) readLink() *transit.Link {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.staging.link
}

// awaitsBindings reports whether bindings may be late because of an upgrade.
func (w *writer) awaitsBindings() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.staging.link != nil || time.Since(w.upgraded) < recordWait
}

// LocateSession returns the place of a session, and never blocks. The old process of an upgrade follows the tables of
// its successor for the sessions that it is asked about.
func (l *Ledger) LocateSession(o fsm.SessionOwner) fsm.Place { return l.writer.locateSession(o) }

func (w *writer) locateSession(o fsm.SessionOwner) fsm.Place {
	at := w.o.Tables.StoredSession(o.Key, o.Tenant).At
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.staging.link.InOld() {
		at = cmp.Or(w.staging.places[o], at)
		w.staging.places[o] = at
	}
	return at
}

// isSessionAt is like locateSession, but waits for the successor's answer.
func (w *writer) isSessionAt(ctx context.Context, o fsm.SessionOwner, at fsm.Place) bool {
	if l := w.readLink(); l.InOld() {
		w.fetchPlaces(ctx, l, o)
	}
	return w.o.Tables.Topology().SharesSessions(w.locateSession(o), at)
}

func (w *writer) fetchPlaces(ctx context.Context, l *transit.Link, owners ...fsm.SessionOwner) {
	if !l.Split() || len(owners) == 0 {
		return
	}
	w.pulling.Lock() // or an older answer could replace a newer one
	defer w.pulling.Unlock()
	places, _ := transit.Call[[]fsm.Place](ctx, l, callPlaces, owners) // after a failure, the last ones count
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := 0; i < len(places) && w.staging.link == l; i++ {
		w.staging.places[owners[i]] = places[i]
	}
}

func (w *writer) followPlaces(ctx context.Context, l *transit.Link) {
	for sleep.For(ctx, retryPause) && l.Context().Err() == nil {
		w.mu.Lock()
		owners := slices.Collect(maps.Keys(w.staging.places))
		w.mu.Unlock()
		w.fetchPlaces(ctx, l, owners...)
	}
}

// lendNotes finishes the notes that the successor has written, and returns the new ones.
func (w *writer) lendNotes(ctx context.Context, results map[uint64]string) (out lentNotes) {
	w.awaitIdle(ctx) // the goroutine stages what it has
	finished := map[*note]error{}
	w.mu.Lock()
	s := &w.staging
	for id, text := range results {
		if finished[s.lent[id]] = nil; text != "" {
			finished[s.lent[id]] = errors.New(text)
		}
		delete(s.lent, id)
	}
	notes := s.staged
	out.FirstID, s.staged = s.lastID+1, nil
	for _, n := range notes {
		s.lastID++
		s.lent[s.lastID] = n
	}
	w.mu.Unlock()
	for n, err := range finished {
		w.releaseNote(n, err)
	}
	for _, n := range notes {
		w.dropLateSwitch(n)
		out.Changes = append(out.Changes, n.SessionChange)
	}
	return out
}

// pullNotes queues the notes of the old process, and then those that this one had before it asked. It reports whether
// the old process is still copying retained messages.
func (w *writer) pullNotes(l *transit.Link) (copying bool) {
	w.pulling.Lock()
	defer w.pulling.Unlock()
	w.mu.Lock()
	if w.staging.link != l {
		w.mu.Unlock()
		return false
	}
	own, results := w.staging.staged, w.staging.results
	w.staging.staged, w.staging.results = nil, map[uint64]string{}
	w.mu.Unlock()
	lent, _ := transit.Call[lentNotes](w.tasks.ctx, l, callNotes, results) // a crash loses them, as at any other time
	var notes []*note
	w.mu.Lock()
	for i, c := range lent.Changes {
		done := func(err error) { w.keepResult(l, lent.FirstID+uint64(i), err) }
		notes = append(notes, &note{SessionChange: c, done: done, size: c.Size(), queued: time.Now()})
		w.bytes += c.Size()
		w.pending[c.Owner.Key]++
	}
	w.queueAndUnlock(append(notes, own...)...)
	return lent.Copying
}

func (w *writer) keepResult(l *transit.Link, id uint64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.staging.link != l || errors.Is(err, errStopped) { // the old process may still write it
		return
	}
	if w.staging.results[id] = ""; err != nil {
		w.staging.results[id] = err.Error()
	}
}
