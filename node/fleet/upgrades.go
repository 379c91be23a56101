package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// The calls about upgrades have no arguments. They reply in the JSON of the admin API, which every release can read.
const (
	callUpgradeStart = "upgrade-start"
	callUpgradeLast  = "upgrade-last"
	callUpgradePlan  = "upgrade-plan"
)

// upgradeWait limits a start and a dry run. The dry run waits for the new program to check the configuration.
const upgradeWait = 20 * time.Second

// Upgradable is this gateway, as far as upgrades go.
type Upgradable interface {
	// StartUpgrade returns at once. The error tells an operator why nothing was started.
	StartUpgrade() (client.Upgrade, error)
	LastUpgrade() client.Upgrade
	PlanUpgrade(ctx context.Context) client.UpgradePlan
}

// ServeUpgrades returns the calls that answer [Upgrader].
func ServeUpgrades(self Upgradable) map[string]peer.Call {
	return map[string]peer.Call{
		callUpgradeStart: func(context.Context, []byte) ([]byte, error) {
			started, err := self.StartUpgrade()
			if err != nil {
				return nil, fsm.NewError(fsm.CodeConflict, "", "%v", err)
			}
			return json.Marshal(started)
		},
		callUpgradeLast: func(context.Context, []byte) ([]byte, error) { return json.Marshal(self.LastUpgrade()) },
		callUpgradePlan: func(ctx context.Context, _ []byte) ([]byte, error) { return json.Marshal(self.PlanUpgrade(ctx)) },
	}
}

// Upgrader passes requests about upgrades to any gateway.
type Upgrader struct{ Asker Asker }

// StartUpgrade implements api.Upgrader.
func (u Upgrader) StartUpgrade(ctx context.Context, id fsm.GatewayID) (client.Upgrade, error) {
	return askJSON[client.Upgrade](ctx, u.Asker, id, callUpgradeStart, upgradeWait)
}

// LastUpgrade implements api.Upgrader.
func (u Upgrader) LastUpgrade(ctx context.Context, id fsm.GatewayID) (client.Upgrade, error) {
	return askJSON[client.Upgrade](ctx, u.Asker, id, callUpgradeLast, answerWait)
}

// PlanUpgrade implements api.Upgrader.
func (u Upgrader) PlanUpgrade(ctx context.Context, id fsm.GatewayID) (client.UpgradePlan, error) {
	return askJSON[client.UpgradePlan](ctx, u.Asker, id, callUpgradePlan, upgradeWait)
}

func askJSON[T any](ctx context.Context, a Asker, id fsm.GatewayID, call string, wait time.Duration) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var reply T
	b, err := a.Ask(ctx, id, call, nil)
	if errors.Is(err, peer.ErrUnreachable) {
		err = api.ErrUnreachable
	} else if err == nil && json.Unmarshal(b, &reply) != nil {
		err = fsm.NewError(fsm.CodeUnknown, "", "the gateway's answer cannot be decoded")
	}
	return reply, err
}
