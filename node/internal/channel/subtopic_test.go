package channel

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestSubtopicGoesBelowTheDevice(t *testing.T) {
	for _, c := range [][3]string{
		{"devices/{key}/commands", "config", "devices/meter-1/config"},
		{"devices/{key}/commands", "commands/v1.2", "devices/meter-1/commands/v1.2"},
		{"cmnd/{key}", "POWER", "cmnd/meter-1/POWER"},
		{"to-{key}-in/a/b", "$x", "to-meter-1-in/$x"},
		{"{key}/a/{client_id}/b", "c", "meter-1/a/id/c"},
	} {
		x := target(fsm.ChannelMQTT, "")
		x.Cluster.Spec.Channel.Topic, x.Parts.ClientID = c[0], "id"
		if got, why := FindTopic(x, c[1]); got != c[2] || why != "" {
			t.Errorf("%s with %s: got %q, %s", c[0], c[1], got, why)
		}
	}
}

func TestRefusedSubtopics(t *testing.T) {
	x := target(fsm.ChannelMQTT, "")
	x.Cluster.Spec.Channel.ReplyTopic = "devices/{key}/replies/{id}"
	for _, subtopic := range []string{
		"/a", "a/", "a//b", "../meter-2", "a/.", " ", "#", "a/+", "*", ">", "a,devices/meter-2", "a?b", "{key}", "a\x00", "a\n",
		"\xff", "\uffff", strings.Repeat("a", 257), "replies/7",
	} {
		if got, why := FindTopic(x, subtopic); why == "" {
			t.Errorf("%q led to %q", subtopic, got)
		}
	}
}
