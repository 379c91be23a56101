package sharing

import (
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

// lossMemory is how long an alarm names a member after it has lost messages.
const lossMemory = 10 * time.Minute

// listLosses returns the members of a topic that the alarm must name. members is empty unless this gateway carries the
// topic, and named is the last result. A loss that the tables lack stays when the topic leaves: without a quorum it could
// not be written, so the next gateway does not know of it.
func listLosses(topic *fsm.SharedTopic, members, named []application.MemberStatus) []application.MemberStatus {
	unwritten := slices.DeleteFunc(named, func(old application.MemberStatus) bool {
		stored, _ := topic.Member(old.Leg)
		return stored.LossMillis >= old.LossMillis || slices.ContainsFunc(members, func(m application.MemberStatus) bool {
			return m.Leg == old.Leg && m.LossMillis >= old.LossMillis
		})
	})
	return slices.DeleteFunc(slices.Concat(members, unwritten), func(m application.MemberStatus) bool {
		return time.Since(time.UnixMilli(m.LossMillis)) >= lossMemory
	})
}

func describeLoss(topic *fsm.SharedTopic, m *application.MemberStatus, carried bool) string {
	text := fmt.Sprintf("%q: %s %s", topic.Filter, m.Name, m.Loss)
	if !carried {
		text += fmt.Sprintf(" (%d missed in all, but this gateway could not store that count)", m.Missed)
	}
	return text
}
