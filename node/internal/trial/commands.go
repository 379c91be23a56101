package trial

import (
	"cmp"
	"context"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// fillTopic returns a topic of the made-up device. Each template contains {key}.
func (r *run) fillTopic(template string) string {
	key := string(r.key)
	return strings.NewReplacer("{key}", key, "{client_id}", key, "{username}", key, "{id}", key).Replace(template)
}

// findCommandTopic returns false for a topic that asks the broker for more than delivery, such as EMQX's $delayed.
func (r *run) findCommandTopic() (string, bool) {
	return r.fillTopic(r.channel.Topic), !strings.HasPrefix(r.channel.Topic, "$")
}

// tryServer tries a channel that sends all commands to one server, whatever the device's node.
func (r *run) tryServer(ctx context.Context) []Problem {
	switch {
	case r.sendsToNodes():
		return nil
	case r.channel.Kind == fsm.ChannelMQTT:
		found := r.tryCommands(ctx)
		if len(found) > 0 && found[0].Unknown {
			found[0].Setting = channelURL
		}
		return found
	case r.channel.Kind != fsm.ChannelHTTP:
		return r.tryAPI(ctx)
	}
	if err := r.Channels.ReachService(ctx, r.channel); err != nil {
		return channelURL.reportUnknown("the gateway cannot connect to the channel service: %s", describeError(err))
	}
	return nil
}

// tryAPI publishes a test message through the broker's API.
func (r *run) tryAPI(ctx context.Context) []Problem {
	credential, server := channelCredential, channelURL
	if r.channel.URL == "" {
		if len(r.cluster.Nodes) == 0 {
			return nil // the management API has listed none, which is reported already
		}
		if server = channelKind; r.channel.Credential == "" {
			credential = managementCredential
		}
	}
	topic, harmless := r.findCommandTopic()
	if !harmless {
		topic = string(r.key) // the rights of an API key do not depend on the topic
	}
	result := r.Channels.PublishTrial(ctx, r.cluster, driver.Message{Topic: topic, Payload: []byte(testPayload)})
	switch {
	case result.Detail == driver.CredentialsRefused:
		return credential.report("the broker's API does not let this key publish, so commands would fail")
	case result.Outcome == driver.Unknown:
		return server.reportUnknown("the gateway could not find out whether commands work: %s", result.Detail)
	case result.Outcome == driver.Rejected:
		return server.report("a test message was not published: %s", result.Detail)
	}
	return nil
}

// tryCommands logs in and publishes to a command topic. That user need not be allowed to read it.
func (r *run) tryCommands(ctx context.Context) []Problem {
	u := r.findUser(false)
	s, err := logIn(ctx, u.dial)
	if err != nil {
		return u.explainError(err)
	}
	defer s.close()
	topic, harmless := r.findCommandTopic()
	if !harmless {
		return nil
	}
	result := s.tryRoundTrips([]string{topic})[topic]
	if result == noReading { // the subscription may have been refused before any message was sent
		if s.publishForReason(topic) {
			result = noWriting
		} else if s.version != mqtt.V5 {
			result = noRoundTrip
		}
	}
	switch {
	case s.err != nil:
		return u.explainError(s.err)
	case result == noWriting:
		return u.report("the channel's user may not write %s, so commands would fail", r.channel.Topic)
	case result == noRoundTrip:
		return u.reportUnknown("the gateway could not find out whether the channel's user may write %s: "+
			"MQTT 3.1.1 does not tell, and a test message did not come back", r.channel.Topic)
	}
	return nil
}

// tryReplies subscribes to a reply topic. Only devices need the right to write there, so a round trip may be impossible.
func (r *run) tryReplies(ctx context.Context) []Problem {
	u, template := r.findUser(true), cmp.Or(r.channel.ReplyTopic, fsm.DefaultReplyTopic)
	s, err := logIn(ctx, u.dial)
	if err != nil {
		return u.explainError(err)
	}
	defer s.close()
	topic := r.fillTopic(template)
	result := s.tryRoundTrips([]string{topic})[topic]
	if (result == noWriting || result == noRoundTrip) && r.sendsToNodes() && r.channel.ReplyCredential != "" {
		result = r.replyAsOtherUser(ctx, s, topic)
	}
	switch {
	case s.err != nil:
		return u.explainError(s.err)
	case result == noReading:
		return u.report("the channel's user may not read %s, so commands would get no replies", template)
	case result != granted && r.hasReplySettings():
		return u.reportUnknown("the gateway could not find out whether the channel's user may read %s, "+
			"because it could not send a test message there", template)
	}
	return nil
}

// replyAsOtherUser has the user of commands send the test message that the listener waits for.
func (r *run) replyAsOtherUser(ctx context.Context, listener *session, topic string) verdict {
	s, err := logIn(ctx, r.findUser(false).dial)
	if err != nil {
		return noWriting // tryCommands reports why
	}
	defer s.close()
	refused := s.publishForReason(topic)
	switch s.ping(); {
	case refused || s.err != nil:
		return noWriting
	case len(listener.awaitAll([]string{topic}, listener.live)) == 0:
		return granted
	case s.version == mqtt.V5:
		return noReading
	}
	return noRoundTrip
}
