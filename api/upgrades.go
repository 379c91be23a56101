package api

import (
	"context"
	"errors"
	"net/http"
	"reflect"

	"github.com/danielgtaylor/huma/v2"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Upgrader makes any gateway hand its sessions to a new process. Its errors are an *fsm.Error or ErrUnreachable.
type Upgrader interface {
	// StartUpgrade returns as soon as the gateway has begun. A gateway refuses with fsm.CodeConflict.
	StartUpgrade(ctx context.Context, id fsm.GatewayID) (client.Upgrade, error)
	// LastUpgrade returns the zero value if there was none.
	LastUpgrade(ctx context.Context, id fsm.GatewayID) (client.Upgrade, error)
	// PlanUpgrade changes nothing.
	PlanUpgrade(ctx context.Context, id fsm.GatewayID) (client.UpgradePlan, error)
}

// registerUpgrades adds one request that starts an upgrade and one for its outcome. A single request would have to
// outlive the process that serves it.
func (a *API) registerUpgrades() {
	const path = "/v1/gateways/{gateway}/upgrade"
	start := op("upgrade-gateway", http.MethodPost, path, "Make a gateway start the program at its own path and "+
		"hand it the listeners and connections; the answer comes when the upgrade has started")
	start.Description = "The request has no body and cannot name a program. Poll `GET` on the same path until " +
		"`upgrade.state` is `done` or `failed`, and retry on errors. If `upgrade.id` is absent or differs, the gateway " +
		"has restarted or begun another upgrade. The Go client does this in `AwaitUpgrade`.\n\n" +
		"409 means that the gateway is draining or upgrading already, and 501 that its release cannot hand over. " +
		"After 504, `GET` tells whether the upgrade has started."
	start.DefaultStatus = http.StatusAccepted
	schema := a.huma.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[client.UpgradeResult](), true, "")
	start.Responses = map[string]*huma.Response{"200": {
		Description: "The plan of a dry run", Content: map[string]*huma.MediaType{"application/json": {Schema: schema}},
	}}
	register(a, RoleAdmin, start, a.upgradeGateway)
	register(a, RoleRead, get("get-upgrade", path, "Get the state or outcome of a gateway's latest upgrade"), a.getUpgrade)
}

// upgradeInput names no program: an admin token must not be enough to run code on the host.
type upgradeInput struct {
	Gateway string `path:"gateway" doc:"Id of a gateway"`
	DryRun  bool   `query:"dry_run" doc:"true: change nothing, and count the connections that would be kept"`
}

type upgradeAnswer struct {
	Status int
	Index  uint64 `header:"Turnout-Index" doc:"Raft index that the answer is at least as new as"`
	Body   client.UpgradeResult
}

func (a *API) upgradeGateway(ctx context.Context, in *upgradeInput) (*upgradeAnswer, error) {
	if a.opts.Upgrader == nil {
		return nil, explainUpgradeError(fsm.ErrUnsupported, false)
	}
	id := fsm.GatewayID(in.Gateway)
	out := &upgradeAnswer{Status: http.StatusAccepted, Index: a.tables.Index()}
	out.Body.Gateway = in.Gateway
	silent := a.opts.Sessions.CountSessions(ctx).Missing // gossip may not know yet that a gateway has died
	out.Body.Warning = client.UpgradeWarning(a.opts.Gateways.ListGateways(), silent, in.Gateway)
	if t := a.tables.Topology(); out.Body.Warning != "" && len(t.SharedTopics) > 0 && len(t.Gateways) > 1 {
		out.Body.Warning += ". If a broker of a shared topic is down too, it may keep retained values that the others have deleted"
	}
	var err error
	if in.DryRun {
		out.Status, infoFrom(ctx).outcome = http.StatusOK, "dry_run"
		out.Body.Plan, err = a.opts.Upgrader.PlanUpgrade(ctx, id)
	} else if out.Body.Upgrade, err = a.opts.Upgrader.StartUpgrade(ctx, id); err == nil {
		infoFrom(ctx).outcome = "started"
	}
	if err != nil {
		return nil, explainUpgradeError(err, !in.DryRun)
	}
	return out, nil
}

func (a *API) getUpgrade(ctx context.Context, in *gatewayInput) (*answer[client.UpgradeStatus], error) {
	if a.opts.Upgrader == nil {
		return nil, explainUpgradeError(fsm.ErrUnsupported, false)
	}
	index := a.tables.Index()
	last, err := a.opts.Upgrader.LastUpgrade(ctx, fsm.GatewayID(in.Gateway))
	if err != nil {
		return nil, explainUpgradeError(err, false)
	}
	return list(index, client.UpgradeStatus{Gateway: in.Gateway, Upgrade: last}), nil
}

// explainUpgradeError replaces the general texts of refusal, which are about records. starts says that the request
// was to start an upgrade.
func explainUpgradeError(err error, starts bool) *problem {
	var refused *fsm.Error
	switch code := fsm.CodeOf(err); {
	case errors.Is(err, ErrUnreachable), code == fsm.CodeNotFound:
		return refusal(err, false)
	case code == fsm.CodeUnsupported:
		return newProblem(http.StatusNotImplemented, client.CodeUnsupported,
			"that gateway runs a release that cannot hand over its connections; drain it and start the new release")
	case code == fsm.CodeConflict && errors.As(err, &refused):
		return newProblem(http.StatusConflict, client.CodeConflict, refused.Message)
	case starts:
		return newProblem(http.StatusGatewayTimeout, client.CodeUnknown,
			"the gateway did not answer, so the upgrade may or may not have started; check its status")
	}
	return refusal(ErrUnreachable, false)
}
