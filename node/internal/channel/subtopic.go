package channel

import (
	"cmp"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// FindTopic returns the topic of a command as the device sees it: the channel's, or the subtopic below the device's own.
func FindTopic(t Target, subtopic string) (topic, why string) {
	ch := &t.Cluster.Spec.Channel
	if subtopic == "" {
		return fillTopic(ch.Topic, t)
	}
	if err := fsm.CheckSubtopic(subtopic); err != nil {
		return "", "the subtopic " + err.Error()
	}
	if topic, why = fillTopic(ch.OwnTopic()+"/"+subtopic, t); why == "" && isReplyTopic(t, topic) {
		return "", "the subtopic names the device's reply topic, where the command would count as a reply"
	}
	return topic, why
}

func isReplyTopic(t Target, topic string) bool {
	levels := strings.Split(cmp.Or(t.Cluster.Spec.Channel.ReplyTopic, fsm.DefaultReplyTopic), "/")
	for i, level := range levels {
		if strings.Contains(level, "{id}") {
			levels[i] = "+"
		}
	}
	filter, why := fillTopic(strings.Join(levels, "/"), t)
	return why == "" && packet.Matches(filter, topic)
}
