package fleet

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// LocateAt is [Fleet.LocateMany] for a caller that knows which gateways to ask.
func (f *Fleet) LocateAt(ctx context.Context, keys []fsm.DeviceKey, ids []fsm.GatewayID) []Whereabouts {
	s := &keySearch{fleet: f, keys: keys, sessions: make([][]found, len(keys))}
	complete := s.askGateways(ctx, ids, rpc.DefaultTimeout)
	out := make([]Whereabouts, len(keys))
	for i := range out {
		out[i] = Whereabouts{listLocations(s.sessions[i]), complete}
	}
	return out
}
