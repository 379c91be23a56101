package locate

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// maxSearches is how many searches run at a time. Forwarded writes use the same connections between gateways, and must
// not queue behind the messages of an application.
const maxSearches = 3

// maxWaiting limits the questions that pile up behind a frozen gateway. The caller of a further one tries again.
const maxWaiting = 1 << 16

// Batcher joins the searches that wait for their turn, so that a busy gateway makes few large calls.
type Batcher struct {
	searches rpc.Batcher[question, locator.Whereabouts]
}

// question asks some gateways for the sessions of one device.
type question struct {
	key      fsm.DeviceKey
	gateways []fsm.GatewayID
}

// NewBatcher returns a Batcher around fleet.Fleet.LocateAt, or another search that has a timeout of its own.
func NewBatcher(search func(context.Context, []fsm.DeviceKey, []fsm.GatewayID) []locator.Whereabouts) *Batcher {
	return &Batcher{rpc.Batcher[question, locator.Whereabouts]{
		MaxCalls: maxSearches, MaxWeight: locator.MaxKeys, Go: func(f func()) { go f() },
		Joins: func(a, b question) bool { return slices.Equal(a.gateways, b.gateways) },
		Call: func(questions []question) []locator.Whereabouts {
			keys := make([]fsm.DeviceKey, len(questions))
			for i := range questions {
				keys[i] = questions[i].key
			}
			return search(context.Background(), keys, questions[0].gateways)
		},
	}}
}

// LocateAt is for [Options].
func (q *Batcher) LocateAt(ctx context.Context, key fsm.DeviceKey, ids []fsm.GatewayID) ([]locator.Location, bool) {
	if q.searches.Waiting() >= maxWaiting {
		return nil, false
	}
	select {
	case found := <-q.searches.Submit(question{key, ids}, 1):
		return found.At, found.Complete
	case <-ctx.Done():
		return nil, false
	}
}
