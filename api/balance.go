package api

import (
	"context"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Rebalancer tells how sessions are spread over the gateways. To start or stop a rebalance, propose an [fsm.ChangeRebalance].
type Rebalancer interface {
	// ReportBalance asks all gateways. With countSpared, they look at each of their sessions.
	ReportBalance(ctx context.Context, countSpared bool) client.Balance
}

// WeightPlanner is implemented by Moves that can propose moves. Its errors are *fsm.Error.
type WeightPlanner interface {
	PlanWeights(ctx context.Context) (client.WeightPlan, error)
}

func (a *API) registerBalance() {
	const path = "/v1/rebalance"
	register(a, RoleRead, read("get-balance", path, "Get the gateways' shares of the connections, and their latest rebalance"), a.getBalance)
	register(a, RoleOperate, op("start-rebalance", http.MethodPost, path,
		"Close the connections that gateways have above their shares, so that the devices reconnect through others"), a.startRebalance)
	register(a, RoleOperate, op("stop-rebalance", http.MethodPost, path+"/stop", "Stop the rebalance of the gateways"), a.stopRebalance)
	register(a, RoleRead, read("plan-moves", "/v1/moves:plan", "Propose the moves that bring clusters to their weights"), a.planWeights)
}

func errNoRebalancer() error {
	return fsm.NewError(fsm.CodeUnsupported, "", "this gateway cannot rebalance connections")
}

func (a *API) getBalance(ctx context.Context, _ *struct{}) (*answer[client.Balance], error) {
	if a.opts.Rebalancer == nil {
		return nil, errNoRebalancer()
	}
	return list(a.tables.Index(), a.opts.Rebalancer.ReportBalance(ctx, false)), nil
}

type startRebalanceInput struct {
	DryRun bool `query:"dry_run" doc:"true: close nothing, and say what would be closed"`
}

func (a *API) startRebalance(ctx context.Context, in *startRebalanceInput) (*answer[client.RebalanceResult], error) {
	return a.changeRebalance(ctx, in.DryRun, func(now *client.Balance) *fsm.ChangeRebalance {
		if now.Running() || now.Excess == 0 && !now.Partial && len(now.Gateways) > 0 { // a silent gateway may be empty
			return nil
		}
		return &fsm.ChangeRebalance{State: fsm.RebalanceRunning, Sessions: uint32(now.Excess)}
	})
}

func (a *API) stopRebalance(ctx context.Context, _ *struct{}) (*answer[client.RebalanceResult], error) {
	return a.changeRebalance(ctx, false, func(now *client.Balance) *fsm.ChangeRebalance {
		if !now.Running() {
			return nil
		}
		return &fsm.ChangeRebalance{ID: now.Rebalance.ID, State: fsm.RebalanceCancelled, Sessions: uint32(now.Rebalance.Closed)}
	})
}

// changeRebalance writes the command that decide returns for the present balance, unless that is nil.
func (a *API) changeRebalance(
	ctx context.Context, dryRun bool, decide func(*client.Balance) *fsm.ChangeRebalance,
) (*answer[client.RebalanceResult], error) {
	if a.opts.Rebalancer == nil {
		return nil, errNoRebalancer()
	}
	if a.catchUp(ctx) != nil { // "nothing to stop" must not come from stale tables
		return nil, newProblem(http.StatusServiceUnavailable, client.CodeNoLeader,
			"without a leader, it is not known whether a rebalance is running").with("Retry-After", "1")
	}
	out := client.RebalanceResult{Balance: a.opts.Rebalancer.ReportBalance(ctx, dryRun)}
	if dryRun {
		infoFrom(ctx).outcome = "dry_run"
	} else if cmd := decide(&out.Balance); cmd != nil {
		cmd.Millis = a.now().UnixMilli()
		if _, p := a.propose(ctx, cmd, false); p != nil {
			return nil, p
		}
		out.Changed, out.Rebalance = true, a.opts.Rebalancer.ReportBalance(ctx, false).Rebalance
	}
	return list(a.tables.Index(), out), nil
}

func (a *API) planWeights(ctx context.Context, _ *struct{}) (*answer[client.WeightPlan], error) {
	planner, ok := a.opts.Moves.(WeightPlanner)
	if !ok {
		return nil, fsm.NewError(fsm.CodeUnsupported, "", "this gateway cannot plan moves")
	}
	a.catchUpBriefly(ctx) // another gateway may just have acknowledged a new weight
	index := a.tables.Index()
	plan, err := planner.PlanWeights(ctx)
	if err != nil {
		return nil, err
	}
	return list(index, plan), nil
}

func rebalanceSettingsJSON(topo *fsm.Topology) *client.RebalanceSettings {
	s := topo.Settings.Rebalance.WithDefaults()
	return &client.RebalanceSettings{
		Auto: &s.Auto, AcrossZones: &s.AcrossZones, MaxKeepAliveSeconds: &s.MaxKeepAlive, WarmUpSeconds: &s.WarmUp,
		MaxReturnsPercent: &s.MaxReturns, Exclude: new(append([]string{}, s.Exclude...)),
	}
}

// rebalanceChangeFrom returns nil for a patch that changes nothing.
func rebalanceChangeFrom(patch *client.RebalanceSettings) *fsm.RebalanceChange {
	if patch == nil || *patch == (client.RebalanceSettings{}) {
		return nil
	}
	c := &fsm.RebalanceChange{
		Auto: patch.Auto, AcrossZones: patch.AcrossZones, MaxKeepAlive: patch.MaxKeepAliveSeconds,
		WarmUp: patch.WarmUpSeconds, MaxReturns: patch.MaxReturnsPercent,
	}
	if patch.Exclude != nil {
		c.SetExclude, c.Exclude = true, *patch.Exclude
	}
	return c
}
