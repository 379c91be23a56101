package locate

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
)

// FindLatest returns the legs that have the present values of a device: where it is connected, or else where it was
// last. It returns none if that is not known, or if tenants share the key.
//
// Without ask it returns at once and knows no will, and sure is false if the device may be connected elsewhere. With ask
// it asks the gateways until ctx ends, and also returns the will of the newest connection.
func (r *Router) FindLatest(ctx context.Context, key fsm.DeviceKey, ask bool) (_ []fsm.Leg, _ fsm.WillDigest, sure bool) {
	if device, _ := r.Tables.Device(key); device.Others.Shared() {
		return nil, 0, true
	}
	topo, rec := r.Tables.Topology(), readRecord(r.Tables, key)
	last, moved := r.Tables.LastPlace(key)
	legs := appendLegs(topo, nil, last)
	// After a move, applications write at the new home before the device has been there.
	if (len(legs) == 0 || moved && !r.crossesToSession(topo, key, rec.leg)) && rec.leg != (fsm.Leg{}) {
		legs = append(legs, rec.leg)
	} else if len(legs) == 0 && rec.home.Cluster != nil { // it has never connected, so it has no node yet
		legs = rec.home.Cluster.Legs()
	}
	s := r.surveyFilters(&rec, ask)
	if !ask {
		// A filter vouches that no session is away from home. One at home may be newer than the note of the last place.
		return legs, 0, len(s.doubted) == 0 && !s.blind && (last.Cluster == 0 || rec.isAtHome(last.Cluster, last.Node))
	}
	found, _ := r.askDoubted(ctx, key, s)
	if len(found.At) == 0 {
		if !found.Complete {
			return nil, 0, false
		}
		return legs, 0, true
	}
	to, err := locator.Choose(topo, &locator.Facts{Key: key, Found: found}, locator.ForApplication)
	if err != nil {
		return nil, 0, false
	}
	if at, carried := r.Tables.SessionPlace(key, true); carried { // its values may not have followed yet
		to.Places = append(to.Places, at)
	}
	return appendLegs(topo, nil, to.Places...), found.At[0].Will, true
}

// crossesToSession reports whether a shared topic takes a device's values from its new home to its carried session.
// Applications write there too, so the home has only what publishers have left behind.
func (r *Router) crossesToSession(topo *fsm.Topology, key fsm.DeviceKey, home fsm.Leg) bool {
	at, carried := r.Tables.SessionPlace(key, true)
	return carried && slices.ContainsFunc(topo.SharedTopics, func(s *fsm.SharedTopic) bool {
		return s.Stopped == "" && topo.Joins(s, home) && topo.Joins(s, fsm.Leg{Cluster: at.Cluster})
	})
}
