package fsm

import "strings"

// DefaultReplyTopic is where devices answer commands if their channel names no other topic.
const DefaultReplyTopic = "devices/{key}/replies"

func (c *ChannelSpec) features() Features {
	if c.Kind == ChannelHTTP || c.CA != "" || c.ReplyTopic != "" || c.ReplyCredential != "" {
		return FeaturesFourth
	}
	return FeaturesFirst
}

// validateService checks a channel of the kind ChannelHTTP.
func (c *ChannelSpec) validateService() error {
	if c.URL == "" {
		return invalid("channel.url", "needed: the URL of the channel service")
	}
	if err := checkURL(c.URL, "http", "https"); err != nil {
		return invalid("channel.url", "%v", err)
	}
	if c.Credential == "" {
		return invalid("channel.credential", "needed: a reference to the secret that signs the requests")
	}
	return nil
}

func (c *ChannelSpec) validateReplies() error {
	if err := checkCredential(c.ReplyCredential); err != nil {
		return invalid("channel.reply_credential", "%v", err)
	}
	switch t := c.ReplyTopic; {
	case t == "":
	case !validText(t, 1024) || strings.ContainsAny(t, "+#") || !strings.Contains(t, "{key}"):
		return invalid("channel.reply_topic", "must be a topic name without wildcards that contains {key}, at most 1024 bytes")
	case t == c.Topic:
		return invalid("channel.reply_topic", "must differ from the topic of commands")
	}
	return nil
}
