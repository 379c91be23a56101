package retained

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Gateways keep their own retained messages below ownTopics.
const (
	ownTopics      = "turnout/retained/"
	wildcardMarker = ownTopics + "wildcard/probe"
	wildcardFilter = ownTopics + "wildcard/#"

	// markerExpiry is the MQTT 5 property Message Expiry Interval with one day. It removes the end marker of a
	// connection that broke.
	markerExpiry = "\x02\x00\x01\x51\x80"
)

var errMarkerDenied = errors.New("the broker denies the topics below " + ownTopics)

func isOwnTopic(topic string) bool { return strings.HasPrefix(topic, ownTopics) }

// runningListing collects the retained messages that a broker sends for the filters of some calls.
type runningListing struct {
	calls    []*call
	marker   string
	received int  // messages of any kind, which all took a place in the broker's queue
	ended    bool // the end marker has arrived
}

// addMessage gives a retained message to each call that asks for it. A later message replaces an earlier one, because
// EMQX can deliver a live message of the previous listing with the retain flag.
func (l *runningListing) addMessage(m Message, bytes int) {
	if m.Topic == l.marker {
		l.ended = true
		return
	}
	for _, call := range l.calls {
		if !matchesAny(call.Filters, m.Topic) {
			continue
		}
		if _, twice := call.listing.Messages[m.Topic]; !twice && !isOwnTopic(m.Topic) {
			call.values++
			if call.bytes += bytes; call.bytes > MaxBytes || call.values > MaxMessages {
				call.err = errTooLarge
				continue
			}
		}
		call.listing.Messages[m.Topic] = m
	}
}

// probeMarkers stores the end marker of this connection, and finds out whether the broker lists wildcards. No other
// connection publishes to the marker's topic, so the marker arrives only in answer to a SUBSCRIBE.
//
// It returns errMarkerDenied unless the broker allows markers. A broker that allows them may still be slow, or drop one
// at its rate limit.
func (c *connection) probeMarkers() error {
	id := rand.Text()
	c.marker = ownTopics + "end/" + id
	wildcard := Message{Topic: wildcardMarker, Payload: "1", QoS: 1}
	probe := newCall(context.Background(), Request{
		// A rate limit may begin or end among these. If it lets the end marker pass, one of its neighbours passes too.
		Publish: []Message{wildcard, {Topic: c.marker, Payload: "1", QoS: 1, Properties: markerExpiry}, wildcard},
		Filters: []string{wildcardFilter},
	})
	echo := newCall(context.Background(), Request{Filters: []string{ownTopics + "echo/" + id}, ping: true})
	c.watchTopics(echo)
	defer func() { c.watching = nil }()

	err := c.publishAll(probe)
	if err == nil {
		err = c.readUntil(c.isSettled)
	}
	if err == nil && probe.err == nil {
		_, err = c.listOnce([]*call{probe})
	}
	if errors.Is(err, os.ErrDeadlineExceeded) && len(echo.listing.silent) > 0 {
		if err := c.catchUp(echo); errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("wait for test message: %w", err)
		}
	}
	switch {
	case probe.err != nil, err != nil && len(echo.listing.silent) > 0:
		return errMarkerDenied
	case errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("store test message: %w", errNotStored)
	}
	c.listsWildcards = len(probe.listing.Messages) > 0
	return err
}

// catchUp repeats the SUBSCRIBE of a call, and reads all that the broker has sent up to its answer and just after it.
// A timeout alone does not prove that the broker withholds a message, because it or this process may have been frozen.
func (c *connection) catchUp(call *call) error {
	c.sendFilters(mqtt.SUBSCRIBE, call.Filters, func(string) {})
	id := c.lastID
	return c.readUntil(func() bool { return c.awaited[id] == nil && c.isQuiet() })
}

func (c *connection) isQuiet() bool {
	return errors.Is(c.awaitInput(quietTime), os.ErrDeadlineExceeded)
}

// listInGroups lists the filters of all calls. A broker silently drops what its queue for this connection cannot hold,
// which is 1,000 messages by default. So a long listing proves nothing, and its calls are listed again in smaller groups.
func (c *connection) listInGroups(calls []*call) error {
	for len(calls) > 0 {
		group := calls[:min(len(calls), c.groupSize)]
		received, err := c.listOnce(group)
		switch {
		case err != nil:
			return err
		case received > MaxMessages && len(group) > 1:
			c.groupSize = max(1, len(group)*MaxMessages/received/2)
		default:
			calls = calls[len(group):]
		}
	}
	return nil
}

// listOnce subscribes to the filters of the calls and then to the end marker. It returns how many messages arrived.
func (c *connection) listOnce(calls []*call) (received int, err error) {
	l := &runningListing{calls: calls, marker: c.marker}
	c.listing = l
	defer func() { c.listing = nil }()
	var all []string
	for _, call := range calls {
		clear(call.listing.Messages)
		call.listing.Unlisted, call.listing.connected, call.values, call.bytes = nil, c.opened, 0, 0
		unlisted := func(filter string) { call.listing.Unlisted = append(call.listing.Unlisted, filter) }
		for _, filter := range call.Filters {
			if all = append(all, filter); c.marker == "" || !c.listsWildcards && hasWildcard(filter) {
				unlisted(filter)
			}
		}
		if len(call.Filters) > 0 {
			c.sendFilters(mqtt.SUBSCRIBE, call.Filters, unlisted)
		}
	}
	switch denied := false; {
	case len(all) == 0:
		return 0, c.flush() // publishes with QoS 0 have waited for no answer, so they may be unsent
	case c.marker != "":
		all = append(all, c.marker)
		c.sendFilters(mqtt.SUBSCRIBE, []string{c.marker}, func(string) { denied = true })
		if err = c.readUntil(func() bool { return denied || l.ended && c.isSettled() }); denied {
			err = errMarkerDenied
		}
	default:
		err = c.readUntil(func() bool { return c.isSettled() && c.isQuiet() })
	}
	if err != nil {
		return 0, err
	}
	slices.Sort(all)
	c.sendFilters(mqtt.UNSUBSCRIBE, slices.Compact(all), func(string) {}) // the next listing reads the answer
	return l.received, c.flush()
}
