package application

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Router decides where a message goes.
type Router interface {
	// DeviceKey returns at once the device that a topic most likely names, or "" if it matches no device topic.
	DeviceKey(topic string) fsm.DeviceKey
	// Route may wait while the place is uncertain. done, unless nil, is called when the message is acknowledged,
	// refused or about to be routed again.
	Route(ctx context.Context, topic string, retain bool, among []fsm.ClusterName) (_ []fsm.Leg, done func(), _ error)
	// FindLatest returns the legs where a device is connected, or else was last; none if that is unknown. With ask it
	// waits for other gateways, and returns the will of the connection. Without, it returns at once, and may not be sure.
	FindLatest(ctx context.Context, key fsm.DeviceKey, ask bool) (_ []fsm.Leg, _ fsm.WillDigest, sure bool)
}

// countSameRoute returns how many of the first messages are sure to have one route.
func (q *lane) countSameRoute(key fsm.DeviceKey) int {
	first := q.messages[0]
	if first.fixed {
		return len(q.messages)
	}
	n := slices.IndexFunc(q.messages, func(m *message) bool {
		return m.share != first.share || isDeletion(m) != isDeletion(first) ||
			key != "" && (m.Retain != first.Retain || !bytes.Equal(m.Topic, first.Topic))
	})
	if n < 0 {
		return len(q.messages)
	}
	return n
}

func isRetained(m *message) bool { return m.Retain }

// isDeletion reports whether a message deletes a retained value that the application could see at any broker.
func isDeletion(m *message) bool {
	return m.Retain && len(m.Payload) == 0 && !isGatewayTopic(m.Topic) && !bytes.HasPrefix(m.Topic, []byte("$SYS/"))
}

// routeMessages returns the places of messages that have one route. See [Router] for done. It takes s.mu.
func (s *session) routeMessages(ctx context.Context, messages []*message) (_ []fsm.Leg, done func(), _ error) {
	router, topic, retain := s.srv.opts.Router, string(messages[0].Topic), slices.ContainsFunc(messages, isRetained)
	places, done, err := router.Route(ctx, topic, retain, s.listener.Clusters)
	if messages[0].share != nil {
		s.mu.Lock()
		places, err = s.enterShare(messages[0].Topic, places, err)
		s.mu.Unlock()
	}
	if !retain {
		return places, done, err
	}
	key, deletes := router.DeviceKey(topic), isDeletion(messages[0])
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case deletes && err != nil && explainRouteError(err).reason != reasonUnavailable: // a value can be where no message goes
		if legs := s.listDeletable(key); len(legs) > 0 {
			places, err = nil, nil
			for _, l := range legs {
				places = append(places, l.place)
			}
		}
	case err == nil && !deletes && key != "":
		places = s.addLastPlace(key, places)
	}
	return places, done, err
}

// addLastPlace adds the broker to which an absent device fell back last, if the leg is connected. Applications read
// the values there, although the device will look for them at its home. The caller holds s.mu.
func (s *session) addLastPlace(key fsm.DeviceKey, places []fsm.Leg) []fsm.Leg {
	tables := s.srv.opts.Tables
	last, moved := tables.LastPlace(key)
	if record, _ := tables.Device(key); last.Cluster == 0 || moved || record.Others.Shared() {
		return places
	}
	for _, l := range s.legs {
		if l.link != nil && l.serves(last) && !slices.Contains(places, l.place) {
			return append(places, l.place)
		}
	}
	return places
}

func explainRouteError(err error) outcome {
	switch {
	case err == nil:
		return outcome{}
	case errors.Is(err, fsm.ErrUnknownDevice):
		return outcome{mqtt.CodeTopicNameInvalid, reasonUnknownDevice, err.Error() + ", its key alone gives it no home, and other topics are refused"}
	case errors.Is(err, fsm.ErrUnlistedCluster):
		return outcome{mqtt.CodeNotAuthorized, reasonUnlisted, err.Error()}
	case errors.Is(err, fsm.ErrOtherTopic):
		return outcome{mqtt.CodeTopicNameInvalid, reasonOtherTopic, err.Error()}
	}
	return makeUnavailable(err.Error())
}

// selectLegs returns the legs that must acknowledge a message. A broadcast does not wait for a broker whose devices
// have gone elsewhere. The caller holds s.mu.
func (s *session) selectLegs(places []fsm.Leg) (legs []*leg, _ outcome) {
	t := s.srv.opts.Tables.Topology()
	failure := makeUnavailable("no broker is connected")
	for _, p := range places {
		switch l := s.findLeg(p); {
		case l == nil:
			return nil, makeUnavailable("broker " + t.LegName(p) + " is not connected")
		case l.link == nil && isWrittenOff(t, l.place):
			failure = makeUnavailable(l.name + ": " + l.failure)
		default:
			legs = append(legs, l)
		}
	}
	if len(legs) == 0 {
		return nil, failure
	}
	return legs, outcome{}
}

// deleteRetainedElsewhere repeats a deletion at the other brokers, because a value may be at any. Nobody waits for them,
// so that a slow broker holds up no device of another. The caller holds s.mu.
func (s *session) deleteRetainedElsewhere(key fsm.DeviceKey, m *message, except []*leg) {
	if !isDeletion(m) || m.attempts > 0 || !slices.ContainsFunc(except, func(l *leg) bool { return l.link != nil }) {
		return
	}
	copies := mark{sent: m.arrived}
	for _, l := range except {
		copies.earlier = append(copies.earlier, l.place)
	}
	for _, l := range s.listDeletable(key) {
		if !slices.Contains(except, l) && !s.crossesTo(m.Topic, except, l) && l.link.out.countBytes() < queueBytes {
			p := packet.Publish{Topic: m.Topic, Retain: true}
			copies.addTo(&p)
			l.link.sendUnwatched(p)
			copies.earlier = append(copies.earlier, l.place)
		}
	}
}

// listDeletable returns the connected legs at which the application may delete the values of a key, which may be empty.
// The caller holds s.mu.
func (s *session) listDeletable(key fsm.DeviceKey) (legs []*leg) {
	foreign := s.listForeignClusters(key)
	for _, l := range s.legs {
		if l.link != nil && !slices.Contains(foreign, l.place.Cluster) {
			legs = append(legs, l)
		}
	}
	return legs
}

// listForeignClusters returns the clusters that may have the values of other tenants with the same key. The application
// means the first recorded tenant whose cluster its listener lists.
func (s *session) listForeignClusters(key fsm.DeviceKey) (foreign []fsm.ClusterID) {
	tables, topo := s.srv.opts.Tables, s.srv.opts.Tables.Topology()
	if record, _ := tables.Device(key); !record.Others.Shared() {
		return nil
	}
	meant := false
	tables.VisitHoldings(key, func(h *fsm.Holding) bool {
		c := topo.ClusterByID(h.Cluster)
		switch {
		case c == nil || h.Slot > 0 && !h.Tenant.Known(): // an unclaimed home is no tenant
			return true
		case !meant && c.Name.In(s.listener.Clusters):
			meant = true
			return true
		}
		foreign = append(foreign, c.ID, h.Session.At.Cluster, h.Noted.Cluster)
		if standby := topo.Cluster(c.Spec.Standby); standby != nil {
			foreign = append(foreign, standby.ID)
		}
		for _, left := range h.Session.Left {
			foreign = append(foreign, left.Cluster)
		}
		return true
	})
	return foreign
}
