package fleet

import (
	"context"

	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

// callClaim tells a gateway about a connection of an application, and asks for its rivals.
const callClaim = "application-claim"

// ServeClaims returns the call with which a gateway answers [Fleet.ExchangeClaims].
func ServeClaims(answer func(application.Claim) []application.Claim) map[string]peer.Call {
	call := func(_ context.Context, c application.Claim) ([]application.Claim, error) { return answer(c), nil }
	return map[string]peer.Call{callClaim: answerWith(call)}
}

// ExchangeClaims shows a claim to all gateways, and returns the claims of those that answer before ctx ends.
func (f *Fleet) ExchangeClaims(ctx context.Context, c application.Claim) (others []application.Claim) {
	answers, _ := askAll[[]application.Claim](ctx, &f.gateways, callClaim, c)
	for _, a := range answers {
		others = append(others, a.reply...)
	}
	return others
}
