package api

import (
	"context"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
)

func (a *API) registerStoredSessions() {
	register(a, RoleOperate, op("delete-stored-session", http.MethodDelete, "/v1/devices/{key}/stored-sessions/{cluster}",
		"Delete the session that an EMQX cluster still keeps for a device which has moved to another cluster"), a.deleteStoredSession)
}

type deleteStoredSessionInput struct {
	DevicePath
	Cluster string `path:"cluster" doc:"Name of the cluster that the device has left"`
}

// deleteStoredSession deletes only what is certainly left behind: the device is connected to another cluster and belongs there.
func (a *API) deleteStoredSession(ctx context.Context, in *deleteStoredSessionInput) (*answer[client.StoredSession], error) {
	key, p := in.key()
	if p != nil {
		return nil, p
	}
	left, p := a.cluster(in.Cluster)
	if p != nil {
		return nil, p
	}
	stored := a.opts.StoredSessions
	if all, ok := stored.(DeviceStoredSessions); ok {
		stored = all.ForDevice(left, key)
	}
	if stored == nil {
		return nil, unprocessable("path.cluster", "must be a cluster with the driver emqx; other brokers delete a session when it expires")
	}
	conflict := func(detail string) *problem { return newProblem(http.StatusConflict, client.CodeInUse, detail) }
	rec, _ := a.tables.Device(key)
	if rec.Cluster == left.ID {
		return nil, conflict("the device belongs to this cluster, so its session there was not deleted")
	}
	for _, other := range rec.Others.All() {
		if other.Cluster == left.ID && other.Tenant.Known() {
			return nil, conflict("another tenant's device with this key belongs to this cluster, so nothing was deleted")
		}
	}
	index := a.tables.Index()
	live, err := a.opts.Sessions.ListSessions(ctx, SessionQuery{Key: key, Limit: maxFound})
	if err != nil {
		return nil, err
	}
	if live.Partial || live.NextCursor != "" {
		return nil, conflict("not all connections of the device are known, so nothing was deleted; try again when all gateways answer")
	}
	clientID := ""
	for _, s := range live.Items {
		if s.Cluster == string(left.Name) {
			return nil, conflict("the device is still connected to this cluster, so its session there was not deleted")
		}
		if clientID != "" && clientID != s.ClientID {
			return nil, conflict("several devices share this key, so it is not certain whose session to delete")
		}
		clientID = s.ClientID
	}
	if clientID == "" {
		return nil, conflict("the device is not connected to its new cluster yet, so its session was not deleted; try again when it is")
	}
	res := stored.DeleteStored(ctx, left, clientID)
	infoFrom(ctx).outcome = res.Outcome
	return list(index, res), nil
}
