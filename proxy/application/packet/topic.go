package packet

import (
	"strings"

	"github.com/turnout-mqtt/turnout/proxy/internal/wire"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// ValidTopic reports whether a message may have this topic (§4.7).
func ValidTopic(topic []byte) bool { return wire.IsTopicName(topic) && mqtt.ValidText(topic) }

// CutShare removes "$share/GROUP/" from a filter (§4.8.2). With an invalid group, the rest is empty.
func CutShare(filter string) (rest string, shared bool) {
	if rest, shared = strings.CutPrefix(filter, "$share/"); !shared {
		return filter, false
	}
	group, rest, _ := strings.Cut(rest, "/")
	if group == "" || strings.ContainsAny(group, "+#") {
		return "", true
	}
	return rest, true
}

// ValidFilter reports whether the wildcards and the share name of a filter are in order.
func ValidFilter(filter string) bool {
	filter, _ = CutShare(filter)
	for level := range strings.SplitSeq(filter, "/") {
		if len(level) > 1 && strings.ContainsAny(level, "+#") {
			return false
		}
	}
	return filter != "" && !strings.Contains(filter, "#/")
}

// Matches reports whether a valid filter, shared or not, matches a topic.
func Matches(filter, topic string) bool {
	filter, _ = CutShare(filter)
	if strings.HasPrefix(topic, "$") && !strings.HasPrefix(filter, "$") {
		return false
	}
	more := true
	for wanted := range strings.SplitSeq(filter, "/") {
		if wanted == "#" || !more {
			return wanted == "#"
		}
		var level string
		if level, topic, more = strings.Cut(topic, "/"); wanted != "+" && wanted != level {
			return false
		}
	}
	return !more
}
