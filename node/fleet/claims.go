package fleet

import (
	"context"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

// claimCall tells a gateway about a connection of an application, and asks for its other connections.
var claimCall = rpc.Method[application.Claim, []application.Claim]{Name: "application-claim"}

// claimPause is the pause before a claim is sent again.
const claimPause = 100 * time.Millisecond

// ServeClaims returns the call with which a gateway answers [Fleet.ExchangeClaims].
func ServeClaims(answer func(application.Claim) []application.Claim) map[string]peer.Call {
	mux := rpc.Mux{}
	claimCall.Serve(mux, func(_ context.Context, c application.Claim) ([]application.Claim, error) { return answer(c), nil })
	return mux
}

// ExchangeClaims shows a claim to all gateways, and returns the claims of those that answer before ctx ends. If a call
// to a running gateway fails, it tries again until then. A claim that it still misses takes effect when the older
// connection loses a leg, because that exchanges claims again.
func (f *Fleet) ExchangeClaims(ctx context.Context, c application.Claim) (others []application.Claim) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	ask := func(ctx context.Context, id fsm.GatewayID) ([]application.Claim, error) {
		for {
			claims, err := claimCall.Ask(ctx, &f.gateways, id, c)
			if err == nil || errors.Is(err, fsm.ErrUnsupported) || !f.gateways.Alive(id) {
				return claims, err
			}
			select {
			case <-ctx.Done():
				return nil, err
			case <-time.After(claimPause):
			}
		}
	}
	for _, a := range rpc.Gather(ctx, f.gateways.Roster(), rpc.MaxAtOnce, ask) {
		others = append(others, a.Reply...)
	}
	return others
}
