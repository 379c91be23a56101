package api

import (
	"context"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerGateways() {
	register(a, RoleRead, read("list-gateways", "/v1/gateways", "List the gateways, as this one sees them"), a.listGateways)
	register(a, RoleAdmin, op("delete-gateway", http.MethodDelete, "/v1/gateways/{gateway}", "Remove a gateway for good"), a.deleteGateway)
	drain := op("drain-gateway", http.MethodPost, "/v1/gateways/{gateway}/drain",
		"Drain a gateway: it closes its connections gradually and stops; the answer comes when the drain has started")
	drain.DefaultStatus = http.StatusAccepted
	register(a, RoleOperate, drain, a.drainGateway)
	register(a, RoleRead, get("get-status", "/v1/status", "Get the state of this gateway and its tables"), a.getStatus)
}

func (a *API) listGateways(context.Context, *struct{}) (*answer[client.GatewayList], error) {
	index := a.tables.Index()
	return list(index, client.GatewayList{Items: a.opts.Gateways.ListGateways()}), nil
}

type deleteGatewayInput struct {
	Gateway string `path:"gateway" doc:"Id of a gateway"`
	Force   bool   `query:"force" doc:"Remove the gateway even if it answers and is not draining"`
	WriteParams
}

func (a *API) deleteGateway(ctx context.Context, in *deleteGatewayInput) (*answer[client.WriteResult], error) {
	id := fsm.GatewayID(in.Gateway)
	wait, bad := in.timeout()
	if bad != nil {
		return nil, bad
	}
	info := infoFrom(ctx)
	g, _ := a.tables.Topology().Gateway(id)
	info.before = g.Version
	removing, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	index, err := a.opts.Remover.Remove(removing, id, in.Force, a.author(ctx))
	if err != nil {
		return nil, refusal(err, false)
	}
	info.index = index
	out := &answer[client.WriteResult]{Index: index, Body: client.WriteResult{Index: index}}
	if wait > 0 {
		out.Body.Lagging = a.lagging(ctx, index, wait)
	}
	return out, nil
}

type gatewayInput struct {
	Gateway string `path:"gateway" doc:"Id of a gateway"`
}

func (a *API) drainGateway(ctx context.Context, in *gatewayInput) (*answer[client.DrainResult], error) {
	id := fsm.GatewayID(in.Gateway)
	if _, ok := a.tables.Topology().Gateway(id); !ok {
		return nil, refusal(fsm.NewError(fsm.CodeNotFound, "id", "no such gateway"), false)
	}
	index := a.tables.Index()
	warning := client.DrainWarning(a.opts.Gateways.ListGateways(), nil, in.Gateway)
	if err := a.opts.Drainer.Drain(ctx, id); err != nil {
		return nil, err
	}
	return list(index, client.DrainResult{Gateway: in.Gateway, State: "draining", Warning: warning}), nil
}

func (a *API) getStatus(context.Context, *struct{}) (*answer[client.Status], error) {
	status := a.opts.Gateways.Status()
	return list(status.Index, status), nil
}
