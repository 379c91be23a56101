package fleet

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// LocateAt is Locate for a caller that knows which gateways to ask.
func (f *Fleet) LocateAt(ctx context.Context, key fsm.DeviceKey, ids []fsm.GatewayID) (at []Location, complete bool) {
	sessions, complete := f.collectSessions(ctx, key, ids, answerWait)
	slices.SortFunc(sessions, func(a, b found) int { return byAge(&b, &a) })
	for _, s := range sessions {
		at = append(at, Location{Cluster: s.Cluster, Node: s.Node, ClientID: string(s.ClientID)})
	}
	return at, complete
}
