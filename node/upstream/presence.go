package upstream

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// Presence is what the gateways know of a device's connection.
type Presence uint8

// What the gateways can know.
const (
	PresenceUnknown Presence = iota // a gateway did not answer, and no other one has the device
	Connected                       // to the node of the target
	Absent                          // no gateway has the device
)

// presenceWait limits the questions to the broker after the message was handed over.
const presenceWait = time.Second

// offline is the result of a message that the broker answered with r, if the device is not connected. A session that waits for its device counts as a
// subscriber.
func offline(r driver.Result, who string) driver.Result {
	detail := "the broker took it, but " + who + " that the device is not connected"
	if r.Outcome == driver.NoSubscriber {
		detail += "; nobody is subscribed to the topic, so the message is lost"
	}
	return driver.Result{Outcome: driver.Offline, Detail: detail}
}

// resultForDevice makes the broker's answer one about the device: somebody else may be subscribed to the topic. api
// is nil if the broker cannot be asked.
func resultForDevice(ctx context.Context, api driver.ClientLookup, t Target, topic string, r driver.Result) driver.Result {
	if r.Outcome != driver.Dispatched && r.Outcome != driver.Accepted && r.Outcome != driver.NoSubscriber {
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, presenceWait)
	defer cancel()
	canAsk := api != nil && t.Parts.ClientID != ""
	var client *driver.Client // a broker that renames clients does not find them, so an unknown one may be connected
	if canAsk && t.Presence != Connected {
		client, _ = api.Client(ctx, t.Parts.ClientID)
	}
	switch {
	case client != nil && !client.Connected:
		return offline(r, "it says")
	case client == nil && t.Presence == Absent: // a device that connects without a gateway would be known
		return offline(r, "the gateways say")
	case !canAsk || r.Outcome != driver.Dispatched:
		return r
	}
	switch filters, err := api.Subscriptions(ctx, t.Parts.ClientID); {
	case err != nil:
		r.Outcome, r.Detail = driver.Accepted, "the broker had a subscriber, and does not tell whether that is the device"
	case !slices.ContainsFunc(filters, func(filter string) bool { return matches(filter, topic) }):
		r.Outcome, r.Detail = driver.NoSubscriber, "the device is not subscribed to the topic, only others are"
	}
	return r
}

// matches reports whether a topic filter covers a topic name (MQTT 5.0 §4.7), also that of a shared subscription (§4.8.2).
func matches(filter, topic string) bool {
	if rest, shared := strings.CutPrefix(filter, "$share/"); shared {
		_, filter, _ = strings.Cut(rest, "/")
	}
	if strings.HasPrefix(topic, "$") && !strings.HasPrefix(filter, "$") {
		return false
	}
	for {
		f, filters, more := strings.Cut(filter, "/")
		if f == "#" {
			return true
		}
		name, names, deeper := strings.Cut(topic, "/")
		switch {
		case f != "+" && f != name:
			return false
		case !more || !deeper:
			return more == deeper || more && filters == "#"
		}
		filter, topic = filters, names
	}
}
