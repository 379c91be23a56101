package directory

import "time"

// barrier holds back kindGone. A device's newer session may be on a stream that is slow or cut off, so the owner sends
// a marker to every holder first. The echo follows the records of all sessions that the holder had by then.
// partition.mu guards it.
type barrier struct {
	marker  uint64 // of the current round
	started time.Time
	current []*entry // queried before the marker was sent
	next    []*entry // queried since
}

// markerPause is the time between two rounds. A round uses every stream, so a large fleet needs fewer of them.
func (v *view) markerPause() time.Duration { return 2 * v.queryDelay() }

// The callers of the following methods hold p.mu.

// answerQuery tells a holder about a departure, or queues the departure for the next round.
func (p *partition) answerQuery(h *holder, r *record) {
	e := p.findEntry(h, r)
	if e == nil {
		h.notify(kindUnknown, *r)
		return
	}
	switch verdict := p.judgeDeparture(e); {
	case verdict != kindGone:
		e.flags &^= flagConfirmed
		h.notify(verdict, *r)
	case e.has(flagConfirmed):
		if len(p.gone[0]) < maxGone {
			p.gone[0][e.device.Client] = p.Sessions.Clock.Next()
		}
		h.notify(kindGone, *r)
	case !e.has(flagQueued):
		e.flags |= flagQueued
		p.barrier.next = appendInTurns(p.barrier.next, e)
	}
}

// sendMarkers starts a round if one is due, and repeats its marker on new connections.
func (p *partition) sendMarkers() {
	b := &p.barrier
	if len(b.current) == 0 && len(b.next) > 0 && time.Since(b.started) >= p.view.markerPause() {
		*b = barrier{marker: b.marker + 1, started: time.Now(), current: b.next}
	}
	if !p.settled || len(b.current) == 0 {
		return
	}
	for _, id := range p.view.ids {
		if h := p.holders[id]; h.marked != b.marker {
			h.marked = b.marker
			h.out.send(message{kind: kindMarker, number: b.marker})
		}
	}
}

// finishRound answers the queries of the current round if every holder has echoed its marker.
func (p *partition) finishRound() {
	if !p.settled {
		return
	}
	for _, id := range p.view.ids {
		if p.holders[id].echoed != p.barrier.marker {
			return
		}
	}
	var t turns
	for _, e := range p.barrier.current {
		t.countStep()
		if h := e.from.holder; p.findEntry(h, &e.record) == e {
			e.flags = e.flags&^flagQueued | flagConfirmed
			p.answerQuery(h, &e.record)
		}
	}
	p.barrier.current = nil
}
