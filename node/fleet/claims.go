package fleet

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

// callClaim tells a gateway about a connection of an application, and asks for its rivals.
const callClaim = "application-claim"

// claimPause is the pause before a claim is sent again.
const claimPause = 100 * time.Millisecond

// ServeClaims returns the call with which a gateway answers [Fleet.ExchangeClaims].
func ServeClaims(answer func(application.Claim) []application.Claim) map[string]peer.Call {
	call := func(_ context.Context, c application.Claim) ([]application.Claim, error) { return answer(c), nil }
	return map[string]peer.Call{callClaim: answerWith(call)}
}

// ExchangeClaims shows a claim to all gateways, and returns the claims of those that answer before ctx ends. If a call
// to a running gateway fails, it tries again until then. A claim that it still misses takes effect when the older
// connection loses a leg, because that exchanges claims again.
func (f *Fleet) ExchangeClaims(ctx context.Context, c application.Claim) (others []application.Claim) {
	ctx, cancel := context.WithTimeout(ctx, queryWait)
	defer cancel()
	var mu sync.Mutex // guards others
	f.each(ctx, f.roster(), func(ctx context.Context, id fsm.GatewayID) error {
		for {
			claims, err := ask[[]application.Claim](ctx, &f.gateways, id, callClaim, c)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				others = append(others, claims...)
				return nil
			}
			if errors.Is(err, fsm.ErrUnsupported) || !f.isAlive(id) {
				return err
			}
			select {
			case <-ctx.Done():
				return err
			case <-time.After(claimPause):
			}
		}
	})
	return others
}
