package fleet

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// The calls about upgrades have no arguments. They reply in the JSON of the admin API, which every release can read.
var (
	upgradeStartCall = rpc.Method[rpc.None, client.Upgrade]{Name: "upgrade-start", Codec: rpc.Bytes, ReplyCodec: rpc.JSON, Timeout: upgradeWait}
	upgradeLastCall  = rpc.Method[rpc.None, client.Upgrade]{Name: "upgrade-last", Codec: rpc.Bytes, ReplyCodec: rpc.JSON}
	upgradePlanCall  = rpc.Method[rpc.None, client.UpgradePlan]{Name: "upgrade-plan", Codec: rpc.Bytes, ReplyCodec: rpc.JSON, Timeout: upgradeWait}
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
	mux := rpc.Mux{}
	upgradeStartCall.Serve(mux, func(context.Context, rpc.None) (client.Upgrade, error) {
		started, err := self.StartUpgrade()
		if err != nil {
			err = fsm.NewError(fsm.CodeConflict, "", "%v", err)
		}
		return started, err
	})
	upgradeLastCall.Serve(mux, func(context.Context, rpc.None) (client.Upgrade, error) { return self.LastUpgrade(), nil })
	upgradePlanCall.Serve(mux, func(ctx context.Context, _ rpc.None) (client.UpgradePlan, error) { return self.PlanUpgrade(ctx), nil })
	return mux
}

// Upgrader passes requests about upgrades to any gateway.
type Upgrader struct{ Asker Asker }

// StartUpgrade implements api.Upgrader.
func (u Upgrader) StartUpgrade(ctx context.Context, id fsm.GatewayID) (client.Upgrade, error) {
	return askForAPI(ctx, upgradeStartCall, u.Asker, id)
}

// LastUpgrade implements api.Upgrader.
func (u Upgrader) LastUpgrade(ctx context.Context, id fsm.GatewayID) (client.Upgrade, error) {
	return askForAPI(ctx, upgradeLastCall, u.Asker, id)
}

// PlanUpgrade implements api.Upgrader.
func (u Upgrader) PlanUpgrade(ctx context.Context, id fsm.GatewayID) (client.UpgradePlan, error) {
	return askForAPI(ctx, upgradePlanCall, u.Asker, id)
}

func askForAPI[Reply any](ctx context.Context, call rpc.Method[rpc.None, Reply], a Asker, id fsm.GatewayID) (Reply, error) {
	reply, err := call.Ask(ctx, a, id, rpc.None{})
	return reply, convertError(err)
}
