package fsm

import (
	"bytes"
	"slices"
)

// Reasons that a restore gives to moves. reasonRestored is that of older releases, which removed all marks.
const (
	reasonRestored    = "a backup was restored"
	reasonInterrupted = "a backup was restored that was saved during this move"
	reasonUndone      = "a backup without this move was restored, which undid its changes"
)

// restoreMoves joins the moves of a backup with the running ones. The backup's moves describe the restored records, so
// they win. The other moves have changed none of these records. No move stays open.
func (p *pinned) restoreMoves(running moveLog, otherCluster bool, index uint64, by *Author) {
	var millis int64
	if by != nil {
		millis = by.Millis
	}
	var shift MoveID // the moves of another cluster of gateways get unused numbers
	if otherCluster {
		shift = running.last()
	}
	saved, lastRestore := p.moves, p.changes.findLastRestore()
	p.moves = moveLog{}
	for _, old := range running.moves {
		if !otherCluster && saved.find(old.ID) != nil {
			continue
		}
		m := *old
		m.end(MoveCancelled, max(millis, m.Started))
		m.Reason, m.Version, m.Reverting = reasonUndone, index, false
		m.Progress, m.Judged = MoveProgress{Total: m.Progress.Total}, MoveProgress{}
		p.moves = p.moves.with(&m)
	}
	for _, old := range saved.moves {
		m := *old
		if m.ID, m.Version = m.ID+shift, index; m.State.Open() {
			m.end(MoveCancelled, max(millis, m.Started))
			m.Reason = reasonInterrupted
		}
		if old.Version < lastRestore { // see ListMovesWithoutMarks
			m.Reason = reasonRestored
		}
		p.moves = p.moves.with(&m)
	}
	if shift == 0 {
		return
	}
	p.devices.rewrite(func(r row) row {
		if r.moved.By != 0 {
			r.moved.By += shift
		}
		r.trail = r.trail.rewrite(func(s *trailStep) { s.move += shift })
		return r
	})
}

// findLastRestore returns the index of the last restore in the history, 0 if it has none.
func (l changeLog) findLastRestore() uint64 {
	for _, e := range slices.Backward(l.entries) {
		// The search spares the decoding of thousands of entries for each list of moves.
		if bytes.Contains(e.body, []byte(restoreOperation)) && e.change().Operation == restoreOperation {
			return e.seq
		}
	}
	return 0
}

// UndoneByRestore reports whether a backup without this move was restored.
func (m *Move) UndoneByRestore() bool { return m.Reason == reasonUndone }

// ListMovesWithoutMarks returns the moves after which an older release restored a backup. That removed their marks from
// the records and kept their counts. A restore by this release keeps the marks, and gives each move a new version.
func (t *Tables) ListMovesWithoutMarks() (ids []MoveID) {
	s := t.state.Load()
	lastRestore := s.changes.findLastRestore()
	for _, m := range s.moves.moves {
		if m.Reason == reasonRestored || m.Version < lastRestore {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
