package moves

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
)

// quietWait is how long a move waits for a gateway before it says so. Most such waits are shorter.
const quietWait = 2 * time.Second

// openQuestion is a request for sessions that a gateway left unanswered although it may have some of them.
type openQuestion struct {
	keys  []fsm.DeviceKey
	asked time.Time // the first time
	until int64     // Move.Until of the wait that it has caused
}

func isUnsure(s fleet.DeviceState) bool { return s.Unsure }

// noteOpenQuestion holds the move until all running gateways have answered for these devices.
func (w *worker) noteOpenQuestion(keys []fsm.DeviceKey) {
	if w.question == nil {
		w.question = &openQuestion{keys: slices.Clone(keys), asked: time.Now()}
	}
}

// awaitGateways repeats an open question, and tells operators which gateways the move waits for. It returns the time
// until the next step, 0 if the move is not held.
func (w *worker) awaitGateways(ctx context.Context, m *fsm.Move, now time.Time) time.Duration {
	if w.question == nil || m.Until > now.UnixMilli() { // a wave or the window holds it anyway
		return 0
	}
	states, missing := w.fleet.FindDevices(ctx, w.question.keys, 0)
	if !slices.ContainsFunc(states, isUnsure) {
		brief := m.Until != 0 && m.Until == w.question.until && now.Sub(w.lastBatch) < downTime
		if w.question = nil; brief && !m.Reverting { // one late answer is no reason to repeat the slow start
			return w.change(ctx, &fsm.ChangeMove{Move: w.id, Action: fsm.MoveGoOn, Millis: now.UnixMilli()})
		}
		return 0
	}
	reason := describeSilence(w.tables.Topology(), missing) +
		", so the move cannot tell which devices are connected; repair or stop the gateway"
	if now.Sub(w.question.asked) < quietWait || reason == m.Reason {
		return glance
	}
	w.question.until = now.UnixMilli()
	// With a time that has passed, the move goes on as soon as the question is answered.
	return w.change(ctx, &fsm.ChangeMove{
		Move: w.id, Action: fsm.MoveWait, Millis: now.UnixMilli(), Until: now.UnixMilli(), Reason: reason,
		IfVersion: new(w.version),
	})
}

// describeSilence names the first gateways that gave no answer.
func describeSilence(topo *fsm.Topology, ids []fsm.GatewayID) string {
	const maxNamed = 3
	var names []string
	for _, id := range ids[:min(len(ids), maxNamed)] {
		name := string(id)
		if g, ok := topo.Gateway(id); ok && g.Name != "" {
			name = g.Name
		}
		names = append(names, name)
	}
	text := "no answer from gateway " + strings.Join(names, ", ")
	if len(ids) > maxNamed {
		text += fmt.Sprintf(" and %d more", len(ids)-maxNamed)
	}
	return text
}
