package command

import (
	"fmt"
	"strings"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
)

// checkCommand returns the topic of a command, or why the command must not be sent.
func (s *Service) checkCommand(t channel.Target, cmd api.Command) (topic, why string) {
	if why = channel.CheckCommand(t, convertCommand(cmd)); why != "" {
		return "", why
	}
	topic, _ = channel.FindTopic(t, cmd.Subtopic) // CheckCommand has seen its refusals
	topo := s.o.Tables.Topology()
	if cmd.Subtopic != "" {
		if t.Unconfirmed && strings.Count(string(t.Key), "/") < fsm.IdentitySlashes(topo.Settings.Identity) {
			return "", "the key has fewer levels than the identity template, so the subtopic could name another device"
		}
		if other := s.findOtherOwner(t.Key, cmd.Subtopic, topic); other != "" {
			return "", fmt.Sprintf("the subtopic leads to the topics of the device %q", other)
		}
	}
	if cmd.Retain && len(cmd.Payload) > 0 && t.Cluster.Spec.CarrySessions && !topo.IsTopicOf(t.Key, topic) {
		return "", fmt.Sprintf("%q is not a device topic, so the retained command would not follow the device; "+
			"add it with turnout settings set --device-topics", topic)
	}
	return topic, ""
}

// findOtherOwner returns a recorded device that could take the topic for its own, as "plant/pump" does with the subtopic
// "pump/commands" of "plant". A device above the key does not count, because all topics of the key lie below its own.
func (s *Service) findOtherOwner(key fsm.DeviceKey, subtopic, topic string) fsm.DeviceKey {
	var candidates []fsm.DeviceKey
	longer := key
	for level := range strings.SplitSeq(subtopic, "/") {
		longer += fsm.DeviceKey("/" + level)
		candidates = append(candidates, longer)
	}
	for _, template := range s.o.Tables.Topology().DeviceTopics() {
		for other := range template.Keys(topic) {
			if !strings.HasPrefix(string(key)+"/", string(other)+"/") {
				candidates = append(candidates, other)
			}
		}
	}
	for _, other := range candidates {
		if _, recorded := s.o.Tables.Device(other); recorded {
			return other
		}
	}
	return ""
}
