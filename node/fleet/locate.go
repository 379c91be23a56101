package fleet

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// A gateway that does not answer must not hold up a command.
const (
	locateWait  = 500 * time.Millisecond // for the whole search
	ownerWait   = 100 * time.Millisecond // for the directory
	suspectWait = 50 * time.Millisecond  // for suspected gateways, if no other one has the device
)

// Directory knows which gateways to ask for a device. *directory.Directory is one.
type Directory interface {
	// FindHolders returns the gateways that probably have sessions of a key, or the one that failed to tell.
	FindHolders(ctx context.Context, key fsm.DeviceKey) (holders []fsm.GatewayID, late fsm.GatewayID)
	Suspects(fsm.GatewayID) bool
	Suspect(fsm.GatewayID)
}

// Location is where a device is connected.
type Location struct {
	Cluster  fsm.ClusterID
	Node     fsm.NodeID
	ClientID string
}

// Locate returns where the sessions of a device key are, the newest first. complete is false if a gateway that may have
// another one did not answer. It leaves out the sessions of other tenants.
func (f *Fleet) Locate(ctx context.Context, key fsm.DeviceKey) (at []Location, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, locateWait)
	defer cancel()
	var sessions []found
	if f.directory != nil {
		sessions, complete = f.searchWithDirectory(ctx, key)
	} else {
		sessions, complete = f.collectSessions(ctx, key, f.gateways.Roster(), locateWait)
	}
	return listLocations(sessions), complete
}

// listLocations puts the newest session first.
func listLocations(sessions []found) (at []Location) {
	slices.SortFunc(sessions, func(a, b found) int { return byAge(&b, &a) })
	for _, s := range sessions {
		at = append(at, Location{Cluster: s.Cluster, Node: s.Node, ClientID: string(s.ClientID)})
	}
	return at
}

// searchWithDirectory asks the gateways that the directory names. The directory lags behind the CONNACK, so only all
// gateways together can say that a device is absent. Suspected ones are asked last.
func (f *Fleet) searchWithDirectory(ctx context.Context, key fsm.DeviceKey) (sessions []found, complete bool) {
	lookup, cancel := context.WithTimeout(ctx, ownerWait)
	defer cancel()
	holders, late := f.directory.FindHolders(lookup, key)
	lastWait := suspectWait
	if late != "" && ctx.Err() == nil {
		f.directory.Suspect(late)
		lastWait = locateWait // it may only be busy
	}
	var trusted, suspected []fsm.GatewayID
	for _, ids := range [][]fsm.GatewayID{holders, f.gateways.Roster()} {
		trusted, suspected = nil, nil
		for _, id := range ids {
			if f.directory.Suspects(id) {
				suspected = append(suspected, id)
			} else {
				trusted = append(trusted, id)
			}
		}
		if sessions, complete = f.collectSessions(ctx, key, trusted, locateWait); len(sessions) > 0 {
			return sessions, complete && len(suspected) == 0
		}
	}
	sessions, answered := f.collectSessions(ctx, key, suspected, lastWait)
	return sessions, complete && answered
}

// collectSessions asks gateways for their sessions of a key.
func (f *Fleet) collectSessions(
	ctx context.Context, key fsm.DeviceKey, ids []fsm.GatewayID, wait time.Duration,
) (sessions []found, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var mu sync.Mutex // guards sessions and cut
	cut := false
	missing := rpc.Each(ctx, ids, func(ctx context.Context, id fsm.GatewayID) error {
		reply, err := listCall.Ask(ctx, &f.gateways, id, listRequest{Key: []byte(key)})
		if err != nil {
			if f.directory != nil && !errors.Is(ctx.Err(), context.Canceled) {
				f.directory.Suspect(id)
			}
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		cut = cut || reply.Next != 0
		for _, s := range reply.Sessions {
			if f.isRecordedDevice(key, s.Tenant, s.Node) {
				sessions = append(sessions, found{sessionID{id, reply.Epoch, s.ID}, s})
			}
		}
		return nil
	})
	return sessions, len(missing) == 0 && !cut
}

// isRecordedDevice reports whether a session is of the device that operators mean by a key, and not of another tenant.
// At the recorded node itself, the broker makes no difference between the two.
func (f *Fleet) isRecordedDevice(key fsm.DeviceKey, tenant fsm.Tenant, at fsm.NodeID) bool {
	record, _ := f.tables.Device(key)
	return record.Binding == at || f.tables.Topology().Owns(&record, tenant)
}
