package fleet

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// locateWait limits the search for one device. A gateway that does not answer must not hold up a command.
const locateWait = 500 * time.Millisecond

// Location is where a device is connected.
type Location struct {
	Cluster  fsm.ClusterID
	Node     fsm.NodeID
	ClientID string
}

// Locate asks all gateways for the sessions of a device key and returns where they are, the newest first. complete is false if a gateway did not answer,
// which may have another one. It leaves out the sessions of other tenants.
func (f *Fleet) Locate(ctx context.Context, key fsm.DeviceKey) (at []Location, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, locateWait)
	defer cancel()
	answers, missing := askAll[listReply](ctx, &f.gateways, callList, listRequest{Key: []byte(key)})
	var sessions []found
	complete = len(missing) == 0
	for _, a := range answers {
		complete = complete && a.reply.Next == 0
		for _, s := range a.reply.Sessions {
			if f.isRecordedDevice(key, s.Tenant, s.Node) {
				sessions = append(sessions, found{sessionID{a.gateway, a.reply.Epoch, s.ID}, s})
			}
		}
	}
	slices.SortFunc(sessions, func(a, b found) int { return byAge(&b, &a) })
	for _, s := range sessions {
		at = append(at, Location{Cluster: s.Cluster, Node: s.Node, ClientID: string(s.ClientID)})
	}
	return at, complete
}

// isRecordedDevice reports whether a session is of the device that operators mean by a key, and not of another tenant.
// At the recorded node itself, the broker makes no difference between the two.
func (f *Fleet) isRecordedDevice(key fsm.DeviceKey, tenant fsm.Tenant, at fsm.NodeID) bool {
	record, _ := f.tables.Device(key)
	return record.Binding == at || f.tables.Topology().Owns(&record, tenant)
}
