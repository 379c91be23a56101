package fsm

import (
	"bufio"
	"cmp"
	"context"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// moveLog has the moves of devices, by number: those that are open, and the last ones that have ended. It is immutable. It is no part of the Topology,
// which would be copied with every batch of bindings while devices arrive.
type moveLog struct {
	moves []*Move
	sum   uint64 // of the moves' hashes modulo 2^64
}

func (l moveLog) search(id MoveID) (int, bool) {
	return slices.BinarySearchFunc(l.moves, id, func(m *Move, id MoveID) int { return cmp.Compare(m.ID, id) })
}

// find returns a move, nil if it is not known.
func (l moveLog) find(id MoveID) *Move {
	if i, ok := l.search(id); ok {
		return l.moves[i]
	}
	return nil
}

// last returns the number of the newest move, which is never forgotten.
func (l moveLog) last() MoveID {
	if len(l.moves) == 0 {
		return 0
	}
	return l.moves[len(l.moves)-1].ID
}

// with returns the log with a move put or replaced. Of moves that have ended, the oldest are forgotten.
func (l moveLog) with(m *Move) moveLog {
	moves := slices.Clone(l.moves)
	i, known := l.search(m.ID)
	if known {
		l.sum -= moves[i].sum()
		moves[i] = m
	} else {
		moves = slices.Insert(moves, i, m)
	}
	l.sum += m.sum()
	ended := 0
	for _, m := range moves {
		if !m.State.Open() {
			ended++
		}
	}
	l.moves = slices.DeleteFunc(moves, func(m *Move) bool {
		if m.State.Open() || ended <= MaxFinishedMoves {
			return false
		}
		ended--
		l.sum -= m.sum()
		return true
	})
	return l
}

func (m *Move) sum() uint64 {
	b, err := encMode.Marshal(m)
	if err != nil {
		panic(err) // plain data: cannot happen
	}
	return xxhash.Sum64(b)
}

// counted returns the log after the changes of a command.
func (l moveLog) counted(counts moveCounts) moveLog {
	for id, d := range counts { // the order does not matter: each changes another move
		old := l.find(id)
		if old == nil || d == (MoveProgress{}) {
			continue
		}
		m := *old
		p := &m.Progress
		p.Total, p.Moved, p.Live, p.Arrived = p.Total+d.Total, p.Moved+d.Moved, p.Live+d.Live, p.Arrived+d.Arrived
		p.Missing, p.Skipped, p.Reverted = p.Missing+d.Missing, p.Skipped+d.Skipped, p.Reverted+d.Reverted
		p.Unchecked, p.Expired = p.Unchecked+d.Unchecked, p.Expired+d.Expired
		if m.Tracked {
			p.Diverted, p.BackLive, p.BackArrived = p.Diverted+d.Diverted, p.BackLive+d.BackLive, p.BackArrived+d.BackArrived
			p.BackMissing, p.BackDiverted = p.BackMissing+d.BackMissing, p.BackDiverted+d.BackDiverted
		}
		l = l.with(&m)
	}
	return l
}

// open returns the moves that have not ended.
func (l moveLog) open() []*Move {
	return slices.DeleteFunc(slices.Clone(l.moves), func(m *Move) bool { return !m.State.Open() })
}

// Moves returns the moves by number: those that are open, and the last ones that have ended. Nobody may change them.
func (t *Tables) Moves() []*Move { return t.state.Load().moves.moves }

// Move returns a move, nil if the tables do not have it any more.
func (t *Tables) Move(id MoveID) *Move { return t.state.Load().moves.find(id) }

// WaitMoves returns the moves as soon as one of them has another state, or another version, than those of seen, or with the context's error. Progress alone
// wakes nobody.
func (t *Tables) WaitMoves(ctx context.Context, seen []*Move) ([]*Move, error) {
	var moves []*Move
	err := t.wait(ctx, func() bool {
		moves = t.Moves()
		return !slices.EqualFunc(moves, seen, func(a, b *Move) bool { return a == b || a.ID == b.ID && a.State == b.State && a.Version == b.Version })
	})
	return moves, err
}

// maxMoveBytes bounds a move in a snapshot. Those of this release have at most about 4 KiB.
const maxMoveBytes = 64 << 10

// readMoves reads n moves.
func (p *pinned) readMoves(b *bufio.Reader, n int) error {
	if n < 0 || n > MaxOpenMoves+MaxFinishedMoves {
		return NewError(CodeInvalid, "", "snapshot counts more moves than there can be")
	}
	for range n {
		body, err := readBody(b, maxMoveBytes)
		if err != nil {
			return err
		}
		m := new(Move)
		if err := decMode.Unmarshal(body, m); err != nil {
			return err
		}
		if m.ID <= p.moves.last() || m.Version > p.index || m.State < MoveListing || m.State > MoveReverted {
			return NewError(CodeInvalid, "", "snapshot holds moves that contradict each other")
		}
		p.moves.moves = append(p.moves.moves, m)
		p.moves.sum += m.sum()
	}
	return nil
}
