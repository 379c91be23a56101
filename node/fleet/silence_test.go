package fleet

import (
	"context"
	"testing"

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
