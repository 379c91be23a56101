package fleet

import (
	"context"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
)

// FindPresence implements api.SessionActivity.
func (f *Fleet) FindPresence(ctx context.Context, keys []fsm.DeviceKey) client.PresenceList {
	located := f.locator.FindMany(ctx, keys)
	topo, out := f.tables.Topology(), client.PresenceList{Items: make([]client.DevicePresence, len(keys))}
	for i, w := range located {
		p := client.DevicePresence{Key: string(keys[i]), State: client.PresenceUnknown}
		switch w.Presence() {
		case locator.Here:
			p.State = client.PresenceConnected
			if c := topo.ClusterByID(w.At[0].Cluster); c != nil {
				p.Cluster, p.Node = string(c.Name), api.NodeRef(c, w.At[0].Node)
			}
		case locator.Nowhere:
			p.State = client.PresenceOffline
		}
		out.Items[i] = p
	}
	return out
}
