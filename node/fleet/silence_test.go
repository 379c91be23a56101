package fleet

import (
	"context"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// unreachable is an Asker that calls itself and fails.
type unreachable func()

func (u unreachable) Ask(context.Context, fsm.GatewayID, string, []byte) ([]byte, error) {
	u()
	return nil, peer.ErrUnreachable
}

func TestAnswersWithoutTablesAreIncomplete(t *testing.T) {
	f := New(fsm.New(), nil)
	f.Connect(unreachable(func() {}), nil)
	page, err := f.ListSessions(t.Context(), api.SessionQuery{Limit: 1})
	_, complete := f.Locate(t.Context(), "a")
	if err != nil || complete || !page.Partial || !f.ListAlarms(t.Context()).Partial {
		t.Errorf("an answer looks complete: %+v, %v, %v", page, complete, err)
	}
}

func TestRunningGatewayIsNotTakenForStopped(t *testing.T) {
	f := New(fsm.New(), nil)
	id := f.gateways.Roster()[0]
	if !f.silent.noteOutcome(id, context.DeadlineExceeded, time.Now().Add(-devicesWait)) {
		t.Error("one timeout counts as a stop")
	}
	if f.silent.noteOutcome(id, nil, time.Now()); !f.silent.find(id).until.IsZero() {
		t.Error("it is passed over although it answered another move")
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.Connect(unreachable(cancel), nil)
	if f.FindDevices(ctx, []fsm.DeviceKey{"a"}, 0); !f.silent.find(id).until.IsZero() {
		t.Error("it is passed over because a caller gave up")
	}
}
