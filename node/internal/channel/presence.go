package channel

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// Presence is what the gateways know of a device's connection.
type Presence uint8

// What the gateways can know.
const (
	PresenceUnknown Presence = iota // a gateway did not answer, and no other one has the device
	Connected                       // to the node of the target
	Absent                          // no gateway has the device
)

// presenceWait limits the questions to the broker after the message was published.
const presenceWait = 2 * time.Second

// lostSuffix ends the detail of a message that an offline device will never get.
const lostSuffix = ", so the message is lost"

// resultForDevice makes the broker's answer one about the device: somebody else may be subscribed to the topic. api
// is nil if the broker cannot be asked.
func resultForDevice(ctx context.Context, api driver.ClientLookup, t Target, topic string, r driver.Result) driver.Result {
	if r.Outcome != driver.Dispatched && r.Outcome != driver.Accepted && r.Outcome != driver.NoSubscriber {
		return r
	}
	if api == nil || t.Parts.ClientID == "" {
		if t.Presence == Absent {
			return offlineResult(r, "the gateways say", "")
		}
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, presenceWait)
	defer cancel()
	asleep := false
	if t.Presence != Connected {
		// A broker that renames clients does not find them, so only the gateways can say that an unknown one is away.
		switch client, err := api.Client(ctx, t.Parts.ClientID); {
		case client != nil:
			asleep = !client.Connected
		case t.Presence == Absent && err == nil:
			return offlineResult(r, "the gateways say", "the broker has no session with its client identifier")
		case t.Presence == Absent:
			return offlineResult(r, "the gateways say", "")
		}
	}
	subscribed, certain := false, true
	if r.Outcome != driver.NoSubscriber {
		filters, err := api.Subscriptions(ctx, t.Parts.ClientID)
		subscribed, certain = findSubscription(filters, topic, t.Cluster.Spec.Channel.Kind == fsm.ChannelMQTT)
		certain = certain && err == nil
	}
	switch {
	case asleep && certain && !subscribed:
		return offlineResult(r, "it says", "its session is not subscribed to the topic")
	case asleep:
		return offlineResult(r, "it says", "")
	case !certain:
		return WithoutProof(r)
	case !subscribed && r.Outcome != driver.NoSubscriber:
		r.Outcome, r.Detail = driver.NoSubscriber, "the device is not subscribed to the topic"
	}
	return r
}

// WithoutProof returns what a broker's answer says about a device whose subscriptions could not be read.
func WithoutProof(r driver.Result) driver.Result {
	if r.Outcome == driver.Dispatched {
		r.Outcome, r.Detail = driver.Accepted, "the broker had a subscriber, and does not tell whether that is the device"
	}
	return r
}

// offlineResult is the result of a message that the broker answered with r, if the device is not connected. loss says
// why the device will not get it later, and is empty if it may.
func offlineResult(r driver.Result, who, loss string) driver.Result {
	detail := "the broker took it, but " + who + " that the device is not connected"
	if r.Outcome == driver.NoSubscriber {
		loss = "nobody is subscribed to the topic"
	}
	if loss != "" {
		detail += "; " + loss + lostSuffix
	}
	return driver.Result{Outcome: driver.Offline, Detail: detail}
}

// mayArrive reports whether the device can still get a message with this result.
func mayArrive(r driver.Result) bool {
	return r.Outcome != driver.Rejected && r.Outcome != driver.NoSubscriber && !strings.HasSuffix(r.Detail, lostSuffix)
}

// findSubscription reports whether one of the filters covers the topic. That is not certain if a filter would do so
// without its first levels: they may be a $ prefix of a later broker version or, if mounted is set, the mountpoint that
// the broker also put in front of the topic.
func findSubscription(filters []string, topic string, mounted bool) (subscribed, certain bool) {
	if rest, delayed := strings.CutPrefix(topic, "$delayed/"); delayed { // EMQX: $delayed/SECONDS/TOPIC
		_, topic, _ = strings.Cut(rest, "/")
	}
	if slices.ContainsFunc(filters, func(filter string) bool { return matches(filter, topic) }) {
		return true, true
	}
	root, _, _ := strings.Cut(topic, "/")
	for _, filter := range filters {
		for more := mounted || strings.HasPrefix(filter, "$"); more; {
			if _, filter, more = strings.Cut(filter, "/"); strings.HasPrefix(filter, root) && matches(filter, topic) {
				return false, false
			}
		}
	}
	return false, true
}

// matches reports whether a topic filter covers a topic name (MQTT 5.0 §4.7). The filter may have the prefix of a
// shared subscription (§4.8.2), or one of EMQX's own.
func matches(filter, topic string) bool {
	if prefix, rest, _ := strings.Cut(filter, "/"); prefix == "$queue" || prefix == "$exclusive" {
		filter = rest
	}
	return packet.Matches(filter, topic)
}
