package channel

import (
	"strings"
	"unicode/utf8"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// Parts are the fields of a device's CONNECT as far as they are known; empty when not.
type Parts struct {
	ClientID string
	Username string
}

// Target is the device and where it is connected, or else at home.
type Target struct {
	Key      fsm.DeviceKey
	Parts    Parts
	Cluster  *fsm.Cluster
	Node     fsm.Node // the device's node; zero when it has none
	Presence Presence
	// Unconfirmed says that the device has neither a record nor a session, so the caller may have invented the key.
	Unconfirmed bool
	// KeySlashes is how many slashes in the key come from the identity template.
	KeySlashes int
}

// Command is what the cloud wants a device to get.
type Command struct {
	// ID is sent as correlation data. 0–128 bytes of printable text; empty for none.
	ID            string
	Payload       []byte  // at most Channel.MaxBytes
	QoS           *uint8  // 0 or 1, nil for the channel's
	ExpirySeconds *uint32 // nil for the channel's
	WantsReply    bool    // see Delivery.Reply
	Retain        bool    // with an empty payload, it deletes the retained message
	Subtopic      string  // see [fsm.ChannelSpec.OwnTopic]; empty for the channel's topic
	// ReplyPlaces returns where the device may answer, the most likely place first. It is called again while the
	// command waits. If it is nil, only the target counts, and the wait ends with the connection to it.
	ReplyPlaces func() []fsm.Place
}

const (
	maxIDBytes    = 128
	maxTopicBytes = 65535 // MQTT 5.0 §1.5.4
)

// prepare checks a command against its channel and fills in the topic; why is empty when all is well.
func prepare(t Target, cmd Command) (m driver.Message, why string) {
	ch := &t.Cluster.Spec.Channel
	m = driver.Message{ID: cmd.ID, Payload: cmd.Payload, QoS: ch.QoS, Expiry: ch.ExpirySeconds, Retain: cmd.Retain}
	if cmd.QoS != nil {
		m.QoS = *cmd.QoS
	}
	if cmd.ExpirySeconds != nil {
		m.Expiry = *cmd.ExpirySeconds
	}
	switch {
	case ch.Kind == fsm.ChannelNone:
		return m, "the device's cluster has no command channel; turnout cluster set --channel gives it one"
	case len(cmd.Payload) > int(ch.MaxBytes):
		return m, "the payload is larger than the channel takes"
	case m.QoS > 1:
		return m, "the QoS must be 0 or 1"
	case cmd.ID != "" && (len(cmd.ID) > maxIDBytes || !driver.IsPrintable(cmd.ID)):
		return m, "the command id must be at most 128 bytes of printable text"
	case cmd.Retain && ch.Kind == fsm.ChannelMQTT && ch.URL != "" && retainsPerNode(t.Cluster):
		return m, "each RabbitMQ node keeps its own retained messages, and --channel-url may lead to any of them; " +
			"remove it from the cluster to retain commands"
	}
	m.Topic, why = FindTopic(t, cmd.Subtopic)
	if why == "" && cmd.WantsReply {
		m.ResponseTopic, why = fillReplyTopic(t, m)
	}
	return m, why
}

// fillTopic puts the device into the template. Text of the device must not turn the topic into a filter, nor move it into
// the name space behind '$' that brokers keep for themselves (MQTT 5.0 §4.7). Only a real device may add levels:
// the invented key "meter-1/firmware" would publish among the topics of meter-1.
func fillTopic(template string, t Target) (topic, why string) {
	values := []struct {
		placeholder, value, name string
		slashes                  int
	}{
		{"{key}", string(t.Key), "the device key", t.KeySlashes},
		{"{client_id}", t.Parts.ClientID, "the client identifier", 0},
		{"{username}", t.Parts.Username, "the user name", 0},
	}
	pairs := make([]string, 0, 2*len(values))
	for _, v := range values {
		if !strings.Contains(template, v.placeholder) {
			continue
		}
		pairs = append(pairs, v.placeholder, v.value)
		switch {
		case v.value == "":
			return "", v.name + " is part of the topic and not known"
		case strings.ContainsAny(v.value, "+#\x00") || !utf8.ValidString(v.value):
			return "", v.name + " cannot be part of a topic name"
		case t.Unconfirmed && strings.Count(v.value, "/") > v.slashes:
			return "", v.name + " adds topic levels, and no such device is recorded or connected; assign it first"
		}
	}
	if len(pairs) == 2 { // the usual case; a Replacer takes long to build
		topic = strings.ReplaceAll(template, pairs[0], pairs[1])
	} else {
		topic = strings.NewReplacer(pairs...).Replace(template)
	}
	switch {
	case len(topic) > maxTopicBytes:
		return "", "the topic is longer than MQTT allows"
	case strings.HasPrefix(topic, "$") && !strings.HasPrefix(template, "$"):
		return "", "the device would make the topic begin with $"
	}
	return topic, ""
}
