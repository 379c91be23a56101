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
}

// countSameRoute returns how many of the first messages are sure to have one route.
func (q *lane) countSameRoute(key fsm.DeviceKey) int {
	n := slices.IndexFunc(q.messages, func(m *message) bool { return !bytes.Equal(m.Topic, q.messages[0].Topic) })
	if n < 0 || key == "" {
		return len(q.messages)
	}
	return n
}

func isRetained(m *message) bool { return m.Retain }

// routeMessages returns the places of messages that have one route. See [Router] for done.
func (s *session) routeMessages(ctx context.Context, messages []*message) (_ []fsm.Leg, done func(), _ error) {
	return s.srv.opts.Router.Route(ctx, string(messages[0].Topic), slices.ContainsFunc(messages, isRetained), s.listener.Clusters)
}

func explainRouteError(err error) outcome {
	switch {
	case err == nil:
		return outcome{}
	case errors.Is(err, fsm.ErrUnknownDevice):
		return outcome{mqtt.CodeTopicNameInvalid, reasonUnknownDevice, err.Error()}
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

// deleteRetainedElsewhere removes the values that a device left at its former places, if m deletes one. The caller
// holds s.mu.
func (s *session) deleteRetainedElsewhere(key fsm.DeviceKey, m *message, except []*leg) {
	if key == "" || !m.Retain || len(m.Payload) > 0 || m.attempts > 0 || len(except) == 0 || except[0].link == nil {
		return
	}
	if record, _ := s.srv.opts.Tables.Device(key); record.Others.Shared() {
		return // a value elsewhere may be that of another tenant
	}
	for _, l := range s.legs {
		if l.link != nil && !slices.Contains(except, l) && !l.link.out.isFull() {
			l.link.sendUnwatched(packet.Publish{Topic: m.Topic, Retain: true})
		}
	}
}
