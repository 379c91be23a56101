package api

import (
	"context"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerSessions() {
	const device = "/v1/devices/{key}/session"
	listOp := get("list-sessions", "/v1/sessions",
		"List the live connections of all gateways page by page, optionally filtered by cluster, node, gateway or device")
	listOp.Description = "Connections are ordered by gateway. A page can be short or empty and still have a `next_cursor`." +
		" Gateways that do not answer within 2 s are named in `missing`."
	register(a, RoleRead, listOp, a.listSessions)
	countOp := get("count-sessions", "/v1/sessions:count",
		"Count the live connections of each gateway and each node")
	countOp.Description = "Gateways that do not answer within 1 s are named in `missing`."
	register(a, RoleRead, countOp, a.countSessions)
	register(a, RoleRead, get("find-session", device, "Find the live connections of a device on all gateways; there may be several if devices share a key"), a.findSession)
	closeOp := op("close-device-session", http.MethodDelete, device,
		"Close the live connections of a device; the device can reconnect")
	closeOp.Description = "While closing is stopped, the answer is 409 `closing_stopped`."
	register(a, RoleOperate, closeOp, a.closeDeviceSession)
	register(a, RoleOperate, op("close-session", http.MethodDelete, "/v1/sessions/{session}", "Close one connection; its device can reconnect"), a.closeSession)
	register(a, RoleOperate, op("close-duplicates", http.MethodPost, "/v1/sessions:close-duplicates",
		"Find connections with the same client identifier and device key at two broker nodes and, unless it is a dry run, close the older ones"), a.closeDuplicates)
}

type listSessionsInput struct {
	Cluster string `query:"cluster" doc:"Name of the broker cluster"`
	Node    string `query:"node" doc:"Name of the node; needs cluster"`
	Gateway string `query:"gateway" doc:"Id of the gateway"`
	Device  string `query:"device" doc:"Device key"`
	Limit   int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"Most items of one page"`
	Cursor  string `query:"cursor" maxLength:"400" doc:"next_cursor of the page before"`
}

func (a *API) listSessions(ctx context.Context, in *listSessionsInput) (*answer[client.SessionPage], error) {
	f, p := a.filter(&FilterParams{Cluster: in.Cluster, Node: in.Node})
	if p != nil {
		return nil, p
	}
	q := SessionQuery{Cluster: f.Cluster, Node: f.Node, Gateway: fsm.GatewayID(in.Gateway), Key: fsm.DeviceKey(in.Device), Cursor: in.Cursor, Limit: in.Limit}
	if in.Device != "" && !q.Key.Valid() {
		return nil, refuseKey("query.device", q.Key)
	}
	if q.Gateway != "" {
		if _, ok := a.tables.Topology().Gateway(q.Gateway); !ok {
			return nil, unprocessable("query.gateway", "no such gateway")
		}
	}
	return a.sessionPage(ctx, q)
}

func (a *API) countSessions(ctx context.Context, _ *struct{}) (*answer[client.SessionCounts], error) {
	index := a.tables.Index()
	return list(index, a.opts.Sessions.CountSessions(ctx)), nil
}

// maxFound is how many sessions of one device are found at once.
const maxFound = 1000

func (a *API) findSession(ctx context.Context, in *DevicePath) (*answer[client.SessionPage], error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	return a.sessionPage(ctx, SessionQuery{Key: key, Limit: maxFound})
}

func (a *API) sessionPage(ctx context.Context, q SessionQuery) (*answer[client.SessionPage], error) {
	index := a.tables.Index()
	page, err := a.opts.Sessions.ListSessions(ctx, q)
	if err != nil {
		return nil, err
	}
	return list(index, page), nil
}

// ModeParams say how sessions end.
type ModeParams struct {
	Mode string `query:"mode" enum:"close,disconnect" default:"close" doc:"close: the broker publishes the device's will; disconnect: it does not"`
}

// closeMode reads a mode that ends sessions; empty is close.
func closeMode(s, location string) (fsm.CloseMode, *problem) {
	switch s {
	case "", fsm.ClosePlain.String():
		return fsm.ClosePlain, nil
	case fsm.CloseDisconnect.String():
		return fsm.CloseDisconnect, nil
	}
	return 0, unprocessable(location, "must be close or disconnect")
}

// mayClose refuses to end sessions while closing is stopped. Nobody would expect what is asked for now to happen when closing is allowed again.
func (a *API) mayClose() *problem {
	if !a.tables.Topology().Settings.Closing.Stopped {
		return nil
	}
	return newProblem(http.StatusConflict, client.CodeClosingStopped,
		"closing is stopped on all gateways, so no connection was closed; to allow it again, use turnout settings set --resume-closing, or PATCH /v1/settings with closing.stopped false")
}

type closeDeviceSessionInput struct {
	DevicePath
	ModeParams
}

func (a *API) closeDeviceSession(ctx context.Context, in *closeDeviceSessionInput) (*answer[client.ClosedSessions], error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	return a.closeSessions(ctx, CloseSessions{Key: key}, in.Mode)
}

type closeSessionInput struct {
	Session string `path:"session" doc:"Id of a connection"`
	ModeParams
}

func (a *API) closeSession(ctx context.Context, in *closeSessionInput) (*answer[client.ClosedSessions], error) {
	return a.closeSessions(ctx, CloseSessions{ID: in.Session}, in.Mode)
}

func (a *API) closeSessions(ctx context.Context, o CloseSessions, mode string) (*answer[client.ClosedSessions], error) {
	var p *problem
	if o.Mode, p = closeMode(mode, "query.mode"); p != nil {
		return nil, p
	}
	if p = a.mayClose(); p != nil {
		return nil, p
	}
	index := a.tables.Index()
	closed, err := a.opts.Sessions.CloseSessions(ctx, o)
	if err != nil {
		return nil, err
	}
	infoFrom(ctx).closed = closed.Closed
	return list(index, closed), nil
}

// Bounds of a search for duplicates.
const (
	defaultDuplicates = 100
	maxDuplicates     = 1000
)

// allDuplicates bounds the memory of a search for all pairs. The answer says if there are more.
const allDuplicates = 20_000

type closeDuplicatesInput struct{ Body client.DuplicatesRequest }

func (a *API) closeDuplicates(ctx context.Context, in *closeDuplicatesInput) (*answer[client.Duplicates], error) {
	mode, p := closeMode(in.Body.Mode, "body.mode")
	if p != nil {
		return nil, p
	}
	q := DuplicateQuery{DryRun: in.Body.DryRun == nil || *in.Body.DryRun, Mode: mode, Limit: in.Body.Limit}
	switch {
	case in.Body.AllPairs:
		q.Limit = allDuplicates
	case q.Limit == 0:
		q.Limit = defaultDuplicates
	case q.Limit < 0 || q.Limit > maxDuplicates:
		return nil, unprocessable("body.limit", "must be 1 to 1000")
	}
	if !q.DryRun {
		if p := a.mayClose(); p != nil {
			return nil, p
		}
	}
	index := a.tables.Index()
	found := a.opts.Sessions.FindDuplicates(ctx, q)
	infoFrom(ctx).closed = found.Closed
	return list(index, found), nil
}
