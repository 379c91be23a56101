package trial

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	// deliveryWait is how long a broker that answers gets to deliver a test message.
	deliveryWait = 400 * time.Millisecond
	// cleanupTime is for deleting the retained test messages, after the time of the trial.
	cleanupTime = time.Second
)

// verdict is what a test message has shown about a topic filter.
type verdict uint8

const (
	granted      verdict = iota // it came back
	noWriting                   // the broker refuses the message
	noReading                   // the broker refuses the subscription, or takes the message and withholds it
	noRoundTrip                 // one of the two: MQTT 3.1.1 does not tell which
	notRetained                 // it came back, but the broker did not keep it
	notWildcards                // the broker kept it, and sends it only to a subscription without wildcards
)

// verdicts has the filters whose rights are not granted. It means nothing if the session has an error.
type verdicts map[string]verdict

// listMissing returns the filters whose test message is not among those that have arrived.
func listMissing(filters []string, arrived map[string]bool) []string {
	return slices.DeleteFunc(slices.Clone(filters), func(f string) bool { return arrived[retained.FillTestTopic(f)] })
}

// awaitAll waits for the test messages of the filters, and returns the filters that have none.
func (s *session) awaitAll(filters []string, arrived map[string]bool) []string {
	s.await(func() bool { return len(listMissing(filters, arrived)) == 0 }, deliveryWait)
	return listMissing(filters, arrived)
}

// tryRoundTrips subscribes to each filter and sends a message to it. A message that does not come back is sent again
// with QoS 1, for the broker's reason.
func (s *session) tryRoundTrips(filters []string) verdicts {
	found := verdicts{}
	for _, filter := range filters {
		if s.subscribe(filter) {
			found[filter] = noReading
		} else {
			s.publish(newTestMessage(retained.FillTestTopic(filter)))
		}
	}
	missing := s.awaitAll(found.listGranted(filters), s.live)
	for _, filter := range missing {
		if s.publishForReason(retained.FillTestTopic(filter)) {
			found[filter] = noWriting
		}
	}
	for _, filter := range s.awaitAll(found.listGranted(missing), s.live) {
		if found[filter] = noRoundTrip; s.version == mqtt.V5 {
			found[filter] = noReading
		}
	}
	return found
}

// publishForReason sends a test message with QoS 1, and reports whether the broker refuses it. In MQTT 3.1.1 the
// acknowledgement would say nothing, and the message would wait for absent subscribers without an expiry.
func (s *session) publishForReason(topic string) (refused bool) {
	p := newTestMessage(topic)
	if s.version == mqtt.V5 {
		p.QoS = 1
	}
	return s.publish(p)
}

// listGranted returns the filters against which nothing was found.
func (v verdicts) listGranted(filters []string) []string {
	return slices.DeleteFunc(slices.Clone(filters), func(f string) bool { return v[f] != granted })
}

// tryRetaining stores a message for each filter, lists it and deletes it. It adds to found.
func (s *session) tryRetaining(filters []string, found verdicts, dial dialer) {
	if s.err != nil || len(filters) == 0 {
		return
	}
	defer s.deleteRetained(filters, dial)
	missing := filters
	for try := 0; try < 2 && len(missing) > 0; try++ { // a broker may drop one at its rate limit
		for _, filter := range missing {
			p := newTestMessage(retained.FillTestTopic(filter))
			p.Retain = true
			s.publish(p)
		}
		for _, filter := range missing {
			s.subscribe(filter)
		}
		missing = s.awaitAll(missing, s.retained)
	}
	for _, filter := range missing {
		found[filter] = notWildcards
		s.subscribe(retained.FillTestTopic(filter))
	}
	for _, filter := range s.awaitAll(missing, s.retained) {
		found[filter] = notRetained
	}
}

// deleteRetained deletes the test messages, with a new session if this one has failed.
func (s *session) deleteRetained(filters []string, dial dialer) {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTime)
	defer cancel()
	cleaner := s
	if s.err != nil {
		var err error
		if cleaner, err = logIn(ctx, dial); err != nil {
			return // MQTT 5 lets them expire
		}
		defer cleaner.close()
	}
	cleaner.deadline, _ = ctx.Deadline()
	for _, filter := range filters {
		cleaner.publish(packet.Publish{Topic: []byte(retained.FillTestTopic(filter)), Retain: true})
	}
	cleaner.ping()
}
