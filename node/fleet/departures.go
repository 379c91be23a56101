package fleet

import (
	"cmp"
	"context"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// departuresCall hands over devices that left a gateway that stops.
var departuresCall = rpc.Method[departures, rpc.None]{Name: "departures"}

type departures struct {
	List []byte `cbor:"1,keyasint"` // as the webhook writes it
}

// TakeDepartures sets who follows devices that left another gateway. It must be called before the peer opens.
func (f *Fleet) TakeDepartures(take func([]byte) error) { f.departures = take }

func (f *Fleet) answerDepartures(_ context.Context, r departures) (struct{}, error) {
	if f.departures == nil {
		return struct{}{}, fsm.NewError(fsm.CodeUnsupported, "", "this gateway does not follow devices")
	}
	if err := f.departures(r.List); err != nil {
		return struct{}{}, fsm.NewError(fsm.CodeUnsupported, "", "%s", err)
	}
	return struct{}{}, nil
}

// PassDepartures hands devices that left this gateway to the first other one that takes them.
func (f *Fleet) PassDepartures(ctx context.Context, self fsm.GatewayID, list []byte) error {
	var failure error
	for _, id := range f.gateways.Roster() {
		if id == self {
			continue
		}
		_, err := departuresCall.Ask(ctx, &f.gateways, id, departures{list})
		if err == nil {
			return nil
		}
		failure = convertError(err)
	}
	return cmp.Or(failure, api.ErrUnreachable)
}
