package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"syscall"
	"time"
)

// UpgradeResult answers a request for an upgrade.
type UpgradeResult struct {
	Gateway string      `json:"gateway" doc:"The gateway that the request was about"`
	Upgrade Upgrade     `json:"upgrade,omitzero" required:"false" doc:"The attempt that has started; absent in a dry run"`
	Plan    UpgradePlan `json:"plan,omitzero" required:"false" doc:"Only in a dry run"`
	Warning string      `json:"warning,omitempty" doc:"Present if the upgrade suspends the quorum"`
}

// UpgradeGateway makes a gateway start the program at its own path and hand it the listeners and sessions. It returns
// when that has begun. [Client.AwaitUpgrade] returns the outcome.
func (c *Client) UpgradeGateway(ctx context.Context, gateway string) (UpgradeResult, error) {
	return c.postUpgrade(ctx, gateway, nil)
}

// PlanUpgrade says what UpgradeGateway would do, and changes nothing.
func (c *Client) PlanUpgrade(ctx context.Context, gateway string) (UpgradeResult, error) {
	return c.postUpgrade(ctx, gateway, url.Values{"dry_run": {"true"}})
}

func (c *Client) postUpgrade(ctx context.Context, gateway string, query url.Values) (UpgradeResult, error) {
	r := request{method: http.MethodPost, path: "/v1/gateways", segments: []string{gateway, "upgrade"}, query: query}
	return call[UpgradeResult](ctx, c, r, 0)
}

// UpgradeStatus is what a gateway remembers of upgrades.
type UpgradeStatus struct {
	Gateway string  `json:"gateway" doc:"The gateway that the request was about"`
	Upgrade Upgrade `json:"upgrade,omitzero" required:"false" doc:"The latest attempt; absent after a restart"`
}

// LastUpgrade returns a gateway's latest attempt. Its ID is empty if there was none since the last restart.
func (c *Client) LastUpgrade(ctx context.Context, gateway string) (Upgrade, error) {
	res, err := get[UpgradeStatus](ctx, c, "/v1/gateways", []string{gateway, "upgrade"}, nil)
	return res.Upgrade, err
}

// ErrUpgradeUnknown says that an upgrade has started, and that its outcome could not be learned.
var ErrUpgradeUnknown = errors.New("the outcome of the upgrade is unknown")

// upgradePoll is the time between two requests of AwaitUpgrade.
const upgradePoll = 100 * time.Millisecond

// closedPortWait is how long AwaitUpgrade retries a closed port. An upgrade closes none that stays configured.
const closedPortWait = 3 * time.Second

// AwaitUpgrade waits until an attempt is done or has failed, and returns it. A gateway may not answer while it changes
// its process, so AwaitUpgrade retries until it has had no answer for maxSilence. Every error wraps ErrUpgradeUnknown.
func (c *Client) AwaitUpgrade(ctx context.Context, gateway, attempt string, maxSilence time.Duration) (Upgrade, error) {
	tick := time.NewTicker(upgradePoll)
	defer tick.Stop()
	for answered := time.Now(); ; {
		u, err := c.LastUpgrade(ctx, gateway)
		var p *Problem
		switch {
		case errors.Is(err, syscall.ECONNREFUSED) && time.Since(answered) >= closedPortWait:
			return Upgrade{}, fmt.Errorf("%w: the gateway has stopped or has a new api.address: %w", ErrUpgradeUnknown, err)
		case err != nil:
			if errors.As(err, &p) && p.Code == CodeUnauthorized || time.Since(answered) >= maxSilence {
				return Upgrade{}, fmt.Errorf("%w: %w", ErrUpgradeUnknown, err)
			}
		case u.ID == "":
			return Upgrade{}, fmt.Errorf("%w: the gateway has restarted, which disconnects its devices", ErrUpgradeUnknown)
		case u.ID != attempt:
			return Upgrade{}, fmt.Errorf("%w: another upgrade has started since", ErrUpgradeUnknown)
		case u.State == UpgradeDone || u.State == UpgradeFailed:
			return u, nil
		default:
			answered = time.Now()
		}
		select {
		case <-ctx.Done():
			return Upgrade{}, fmt.Errorf("%w: %w", ErrUpgradeUnknown, ctx.Err())
		case <-tick.C:
		}
	}
}

// UpgradeWarning says whether the cluster has no quorum while the gateway with this id changes its process. It is
// empty if the other voters suffice. silent is as for [DrainWarning].
func UpgradeWarning(gateways []Gateway, silent []string, id string) string {
	var voters, others int
	votes := false
	for _, g := range gateways {
		if g.Role != "voter" {
			continue
		}
		voters++
		if g.ID == id {
			votes = true
		} else if g.Liveness == "alive" && !g.Draining && !slices.Contains(silent, g.ID) {
			others++
		}
	}
	if !votes || 2*others > voters {
		return ""
	}
	return fmt.Sprintf("the upgrade suspends the quorum: %d of %d voters run meanwhile, and the quorum is %d. "+
		"Devices are served, but nothing can be changed until it returns", others, voters, voters/2+1)
}
