package legacy

import (
	"cmp"
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// A gateway that stops makes these calls, in this order.
var (
	departuresCall = rpc.Method[departuresRequest, rpc.None]{Name: "departures"}
	farewellCall   = rpc.Method[farewellRequest, rpc.None]{Name: "farewell"}
)

type departuresRequest struct {
	List []byte `cbor:"1,keyasint"` // passedDepartures, as JSON
}

type farewellRequest struct {
	From fsm.GatewayID `cbor:"1,keyasint"`
}

// StopHandlers answer a gateway that stops. Either may be nil.
type StopHandlers struct {
	Departures func(list []byte) error
	Farewell   func(fsm.GatewayID)
}

// Serve adds the calls to mux.
func (h *StopHandlers) Serve(mux rpc.Mux) {
	departuresCall.Serve(mux, func(_ context.Context, r departuresRequest) (none rpc.None, err error) {
		if h.Departures == nil {
			err = fsm.NewError(fsm.CodeUnsupported, "", "this gateway does not follow devices")
		} else if refusal := h.Departures(r.List); refusal != nil {
			err = fsm.NewError(fsm.CodeUnsupported, "", "%s", refusal)
		}
		return none, err
	})
	farewellCall.Serve(mux, func(_ context.Context, r farewellRequest) (none rpc.None, _ error) {
		if h.Farewell != nil {
			h.Farewell(r.From)
		}
		return none, nil
	})
}

// PassDepartures passes a list of departures to the first other gateway that takes it.
func PassDepartures(ctx context.Context, g *rpc.Gateways, self fsm.GatewayID, list []byte) (err error) {
	for _, id := range removeSelf(g.Roster(), self) {
		if _, err = departuresCall.Ask(ctx, g, id, departuresRequest{list}); err == nil {
			return nil
		}
	}
	return cmp.Or(err, rpc.ErrUnreachable)
}

// SayFarewell keeps these gateways from reporting the silence of this one as a crash.
func SayFarewell(ctx context.Context, a rpc.Asker, self fsm.GatewayID, to ...fsm.GatewayID) {
	farewellCall.AskEach(ctx, a, removeSelf(to, self), farewellRequest{self})
}

func removeSelf(ids []fsm.GatewayID, self fsm.GatewayID) []fsm.GatewayID {
	return slices.DeleteFunc(ids, func(id fsm.GatewayID) bool { return id == self })
}
