package retained

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// testLevel stands for the key and for wildcards in the topic of a test message. The application listener hides
	// such topics.
	testLevel   = "turnout-retained-test"
	testPayload = `{"turnout":"tests whether its channel may read this topic"}`
	accessTime  = 10 * time.Minute // for which a passed test counts
	deniedTime  = 10 * time.Second // and a failed one
)

var testLevels = strings.NewReplacer("+", testLevel, "#", testLevel)

// ListTestFilters returns the filters that a copy lists for a device: those of the device topics, and the gateways'
// own. The key is made up, and so is each topic that [FillTestTopic] makes of a filter.
func ListTestFilters(topo *fsm.Topology, key fsm.DeviceKey) (devices, own []string) {
	for _, level := range []string{"device", "shared", "end", "echo", "wildcard"} {
		own = append(own, ownTopics+level+"/"+string(key))
	}
	return listFilters(topo, key), own
}

// NewTestKey returns a key that no device has. The application listener hides the topics that contain it.
func NewTestKey() fsm.DeviceKey { return fsm.DeviceKey(testLevel + "-" + rand.Text()[:8]) }

// FillTestTopic returns a topic that a filter matches.
func FillTestTopic(filter string) string { return testLevels.Replace(filter) }

// OwnFilter covers the topics of the gateways' records and markers.
const OwnFilter = ownTopics + "#"

// testReading returns the filters for which a test message does not come back. Mosquitto grants any subscription and
// silently withholds what its access rules deny, so an empty listing alone proves nothing.
func testReading(ctx context.Context, b Brokers, at fsm.Place, filters []string) ([]string, error) {
	for try := 0; try < 2 && len(filters) > 0; try++ { // the end of a listing can overtake a message with QoS 0
		r := Request{watch: true, ping: true}
		for _, filter := range filters {
			r.Filters = append(r.Filters, testLevels.Replace(filter))
		}
		l, err := b.Exchange(ctx, at, r)
		if err != nil {
			return nil, err
		}
		filters = slices.DeleteFunc(slices.Clone(filters), func(filter string) bool {
			return !slices.Contains(l.silent, testLevels.Replace(filter))
		})
	}
	return filters, nil
}

// findHidden is testReading, with the answer to an earlier copy if there is one.
func (r *run) findHidden(ctx context.Context, at fsm.Place, filters []string) ([]string, error) {
	q := question{about: strings.Join(filters, "\x00"), from: at}
	return r.Cache.ask(ctx, q, func() ([]string, time.Duration, error) {
		hidden, err := testReading(ctx, r.brokers, at, filters)
		if len(hidden) > 0 {
			return hidden, deniedTime, err
		}
		return nil, accessTime, err
	})
}

// checkReading notes which of the device's filters the channel may not read. Before a copy takes a missing value for a
// deletion, it asks for a fresh test, unless other values show that the access rules still allow reading.
func (r *run) checkReading(ctx context.Context, h *holding, deletes bool) (err error) {
	filters := listFilters(r.tables.Topology(), testLevel)
	var hidden []string
	if deletes && len(h.Messages) == 0 {
		hidden, err = testReading(ctx, r.brokers, h.place, filters)
	} else {
		hidden, err = r.findHidden(ctx, h.place, filters)
	}
	for _, filter := range hidden {
		h.hidden = append(h.hidden, strings.ReplaceAll(filter, testLevel, string(r.key)))
	}
	return err
}

// Ping returns nil if a broker answers the channel.
func Ping(ctx context.Context, b Brokers, at fsm.Place) error {
	_, err := b.Exchange(ctx, at, Request{Filters: []string{wildcardMarker}})
	return err
}
