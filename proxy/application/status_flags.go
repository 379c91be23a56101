package application

import (
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A flag tells the operator that brokers have taken a message, but that it may not have the effect that it would have at
// one broker. The gateway cannot know whether that does harm, so a flag raises no alarm.

// Reasons for a flag. Each needs a line in flagRemedies.
const (
	flagUnrecorded = "unrecorded_key"
	flagMissed     = "retained_missed"
	flagCopies     = "retained_copies"
	flagFallback   = "retained_at_fallback"
)

var flagRemedies = map[string]string{
	flagUnrecorded: "if the key names a group, share the topic with turnout topic share, or use " +
		"turnout settings set --other-topics all; a new device needs nothing",
	flagMissed: "publish the value again; assign new devices before you publish retained messages for them",
	flagCopies: "delete such values through an application, which reaches all brokers; " +
		"assign new devices before you publish retained messages for them",
	flagFallback: "publish it again when the device is back; " +
		"turnout cluster set NAME --carry-sessions --channel mqtt copies such changes",
}

// flagMessages looks at the application's messages for a key after an attempt. They have one route. It may take s.mu.
func (s *session) flagMessages(key fsm.DeviceKey, messages []*message) {
	if key == "" || key == bridgeLane || messages[0].share != nil {
		return
	}
	opts := &s.srv.opts
	record, _ := opts.Tables.Device(key)
	unseen := false
	if record.Cluster == 0 { // it may be connected all the same, by a rule or to a cluster that is not sticky
		legs, _, sure := opts.Router.FindLatest(s.ctx, key, false)
		unseen = sure && len(legs) == 0 && !record.Others.Shared()
	}
	for _, m := range messages {
		switch {
		case m.failure.reason != "" || len(m.takenBy) == 0:
		case unseen && !isDeletion(m):
			s.flagUnseen(key, m)
		case m.Retain:
			s.srv.early.noteChange(m)
			s.flagFallback(&record, m)
		}
	}
}

// flagUnseen handles a message for a key that may name a new device or a group.
func (s *session) flagUnseen(key fsm.DeviceKey, m *message) {
	topo, legs := s.srv.opts.Tables.Topology(), m.listPlaces()
	if m.Retain {
		s.srv.early.add(string(m.Topic), earlyValue{EarlyValue: EarlyValue{key, legs}, sender: s.nameSender(), id: s.key})
	}
	// With another setting, the operator has said where group topics go.
	other := topo.Settings.OtherTopics.Kind
	if other != fsm.OtherTopicsAll && other != fsm.OtherTopicsCluster && len(legs) < len(topo.LegsOf(s.listener.Clusters)) {
		text := fmt.Sprintf("publish to %.128q: no device has the key %.64q, so it went only to %s", m.Topic, key, nameLegs(topo, legs))
		s.srv.metrics.failures.add(failureKey{sender: s.nameSender(), reason: flagUnrecorded, device: key}, s.key, text)
	}
}

// flagFallback flags a retained message that went to a device's fallback or standby, if nothing takes it to its home.
func (s *session) flagFallback(record *fsm.Device, m *message) {
	topo := s.srv.opts.Tables.Topology()
	c, at := topo.ClusterByID(record.Cluster), topo.ClusterByID(m.takenBy[0].place.Cluster)
	if c == nil || at == nil || c.Spec.CarrySessions && c.ReachesRetained() && at.ReachesRetained() {
		return
	}
	node, pinned := c.Node(record.Pin)
	if !pinned && !c.Spec.NotSticky {
		node, _ = c.Node(record.Binding)
	}
	home := c.LegOf(node.ID)
	standsIn := at == c && node.ID != 0 || at.Name == c.Spec.Standby
	if !standsIn || slices.ContainsFunc(m.takenBy, func(l *leg) bool { return l.place == home }) ||
		isDeletion(m) && s.isLinked(home) { // a deletion goes to every connected leg
		return
	}
	text := fmt.Sprintf("retained publish to %.128q: it went to %s, and will not follow the device back to %s",
		m.Topic, nameLegs(topo, m.listPlaces()), topo.LegName(home))
	s.srv.metrics.failures.add(failureKey{sender: s.nameSender(), reason: flagFallback}, s.key, text)
}

// isLinked reports whether the leg at a place is connected. It takes s.mu.
func (s *session) isLinked(place fsm.Leg) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.findLeg(place)
	return l != nil && l.link != nil
}

// listPlaces returns the brokers that have taken the message.
func (m *message) listPlaces() (places []fsm.Leg) {
	for _, l := range m.takenBy {
		places = append(places, l.place)
	}
	return places
}

func nameLegs(topo *fsm.Topology, legs []fsm.Leg) string {
	var names []string
	for _, l := range legs {
		names = append(names, topo.LegName(l))
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
