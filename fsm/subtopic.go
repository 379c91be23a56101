package fsm

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

const maxSubtopicBytes = 256

// OwnTopic returns the template of the device's own topic: the command topic up to the last level that names the
// device, such as "devices/{key}" for "devices/{key}/commands". A command's subtopic is appended to it.
func (c *ChannelSpec) OwnTopic() string {
	last := 0
	for _, placeholder := range []string{keyPlaceholder, "{client_id}", "{username}"} {
		last = max(last, strings.LastIndex(c.Topic, placeholder))
	}
	level, _, _ := strings.Cut(c.Topic[last:], "/")
	return c.Topic[:last] + level
}

// CheckSubtopic refuses topic levels that could lead out of the topic that they are appended to. Besides the wildcards
// of MQTT, those are the wildcards of NATS and RabbitMQ, the comma and the question mark with which ActiveMQ lists
// destinations and options, and the levels that a channel service could resolve like a path.
func CheckSubtopic(subtopic string) error {
	switch {
	case subtopic == "" || len(subtopic) > maxSubtopicBytes || !utf8.ValidString(subtopic) ||
		strings.ContainsFunc(subtopic, func(r rune) bool { return !unicode.IsPrint(r) }):
		return fmt.Errorf("must be 1 to %d bytes of printable text", maxSubtopicBytes)
	case strings.ContainsAny(subtopic, "+#*>,?{}"):
		return errors.New("must not contain any of + # * > , ? { }")
	}
	for level := range strings.SplitSeq(subtopic, "/") {
		if strings.Trim(level, ". ") == "" {
			return errors.New("must be levels below the device's own topic, such as config or commands/firmware; " +
				"no level may be empty or consist of dots")
		}
	}
	return nil
}
