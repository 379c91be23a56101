package moves

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// listTime is how long the list of a move may take. After that, the gateway that wrote it must have stopped.
const listTime = 10 * time.Minute

// Lead carries out the moves until ctx ends. Only the leader calls it.
func (m *Moves) Lead(ctx context.Context) {
	var workers sync.WaitGroup
	defer m.alarm("") // the next leader has its own
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	started := map[fsm.MoveID]context.CancelFunc{}
	var seen []*fsm.Move
	for {
		moves, err := m.tables.WaitMoves(ctx, seen)
		if err != nil {
			return
		}
		seen = moves
		m.alarm(alarmText(moves))
		open, unmarked := map[fsm.MoveID]bool{}, m.tables.ListMovesWithoutMarks()
		for _, move := range moves {
			c := countArrivals(move, &move.Progress)
			if !move.State.Open() && (c.pending+c.missing == 0 || slices.Contains(unmarked, move.ID)) {
				continue
			}
			open[move.ID] = true
			if started[move.ID] != nil {
				continue
			}
			life, end := context.WithCancel(ctx)
			started[move.ID] = end
			w := &worker{Moves: m, id: move.ID, log: m.log.With("move", move.ID)}
			workers.Go(func() { w.run(life) })
		}
		for id, end := range started {
			if !open[id] { // it may be reverted later, by another worker
				end()
				delete(started, id)
			}
		}
	}
}

// alarmText says which moves have stopped themselves.
func alarmText(moves []*fsm.Move) (text string) {
	others := 0
	for _, m := range moves {
		switch {
		case m.State != fsm.MoveStopped:
		case text == "":
			text = fmt.Sprintf("move %d has stopped: %s", m.ID, m.Reason)
		default:
			others++
		}
	}
	if others > 0 {
		text += fmt.Sprintf(" (%d other moves have stopped, too)", others)
	}
	return text
}
