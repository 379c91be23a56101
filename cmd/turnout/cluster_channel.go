package main

import (
	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
)

// channelFlags say how commands reach the devices of a cluster.
type channelFlags struct{ given client.ChannelSpec }

func (k *channelFlags) add(c *cobra.Command) {
	f, g := c.Flags(), &k.given
	choiceFlag(c, &g.Kind, "channel", "",
		`how commands are sent to devices (see "turnout help channels")`, "emqx", "mqtt", "http")
	f.StringVar(&g.URL, "channel-url", "",
		"`URL` for commands (default: the management URL for emqx, the device's node for mqtt)")
	f.StringVar(&g.Credential, "channel-credential", "", "`REFERENCE` to the credential for commands, or for http to "+
		"the secret that signs them: env:NAME or file:/path, read on every gateway")
	f.StringVar(&g.CA, "channel-ca", "", "`REFERENCE` to the CA certificates for --channel-url (default: the system's)")
	f.StringVar(&g.Topic, "topic", "", "topic `TEMPLATE` of commands; {key} is replaced by the device key")
	f.StringVar(&g.ReplyTopic, "reply-topic", "",
		"topic `TEMPLATE` of replies, with {key} and optionally the command's {id} (default devices/{key}/replies)")
	f.StringVar(&g.ReplyCredential, "reply-credential", "",
		"`REFERENCE` to the MQTT user:password that subscribes to replies (default: that of an mqtt channel)")
}

func (k *channelFlags) layOver(spec *client.ClusterSpec, changed func(string) bool) error {
	ch, g, touched := spec.Channel, &k.given, false
	if ch == nil {
		ch = &client.ChannelSpec{}
	}
	if changed("channel") && ch.Kind != "" && (ch.Kind == "http") != (g.Kind == "http") {
		ch.URL, ch.Credential, ch.CA = "", "", "" // those of a service are of no use at a broker, and the reverse
	}
	for flag, f := range map[string]struct{ to, from *string }{
		"channel": {&ch.Kind, &g.Kind}, "channel-url": {&ch.URL, &g.URL}, "channel-ca": {&ch.CA, &g.CA},
		"channel-credential": {&ch.Credential, &g.Credential}, "topic": {&ch.Topic, &g.Topic},
		"reply-topic": {&ch.ReplyTopic, &g.ReplyTopic}, "reply-credential": {&ch.ReplyCredential, &g.ReplyCredential},
	} {
		if changed(flag) {
			*f.to, touched = *f.from, true
		}
	}
	switch {
	case !touched:
	case ch.Kind != "":
		spec.Channel = ch
	case g.CA+g.ReplyTopic+g.ReplyCredential != "":
		return usageError("--channel-ca, --reply-topic and --reply-credential need --channel")
	default:
		return usageError("--channel-url, --channel-credential and --topic need --channel")
	}
	return nil
}
