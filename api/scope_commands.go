package api

import (
	"cmp"
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// ClusterLimit names the clusters that a command must not leave. A nil limit allows all.
type ClusterLimit struct {
	Clusters []fsm.ClusterName
	// Sessions are those of the device in these clusters. The usual search finds only the first tenant of a key.
	Sessions client.SessionPage
}

// Allows reports whether a command may be published in a cluster, or take its reply from there.
func (l *ClusterLimit) Allows(topo *fsm.Topology, id fsm.ClusterID) bool {
	return l == nil || scope(l.Clusters).allowsID(topo, id)
}

// Narrow returns what a record says about the tenant within the limit. It is zero if there is none.
func (l *ClusterLimit) Narrow(topo *fsm.Topology, d fsm.Device) fsm.Device {
	if l != nil {
		d, _ = scope(l.Clusters).narrowDevice(topo, d)
	}
	return d
}

func (a *API) sendOwnCommand(ctx context.Context, in *commandInput) (*answer[client.CommandResult], error) {
	// A subtopic can spell the topic of a device with a longer key. Refusing only those would reveal such devices.
	if in.Body.Subtopic != "" {
		return nil, refuseLimited("choose a subtopic")
	}
	if err := a.checkDeviceRole(ctx, in.Key, scopeFrom(ctx)); err != nil {
		return nil, err
	}
	live, err := a.findOwnSessions(ctx, &in.DevicePath)
	if err != nil {
		return nil, err
	}
	to := Target{Key: fsm.DeviceKey(in.Key), Limit: &ClusterLimit{scopeFrom(ctx), live.Body}}
	whole, _ := a.tables.Device(to.Key)
	topo := a.tables.Topology()
	d := to.Limit.Narrow(topo, whole)
	if to.Cluster = topo.ClusterByID(d.Cluster); whole.Cluster == 0 && len(live.Body.Items) > 0 {
		to.Cluster = topo.Cluster(fsm.ClusterName(live.Body.Items[0].Cluster))
	}
	if to.Cluster == nil {
		return nil, errNoDevice()
	}
	to.Node, _ = to.Cluster.Node(cmp.Or(d.Pin, d.Binding))
	return a.sendToTarget(ctx, live.Index, to, &in.Body)
}
