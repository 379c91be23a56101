package carry

import (
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A device that fails over misses the shared group messages from before its subscription at the target, unless its old broker
// returns in time. It gets Session Present 1, so it does not subscribe again. The transfer therefore lets the target send the
// retained values of those topics. Shared topics repeat the device's own values themselves.

// mayHaveMissed reports whether a subscription needs the target's retained values.
func (t *transfer) mayHaveMissed(sub fsm.Subscription) bool {
	isDown := func(s *source) bool { return s.isUnheard() && s.outcome != fsm.CarryRefused }
	return sub.Options&optionRetainHandling != optionNoRetained && !strings.HasPrefix(sub.Filter, "$share/") &&
		slices.ContainsFunc(t.sources, isDown) && t.isSharedGroup(sub.Filter)
}

// isSharedGroup reports whether a filter or topic is shared at the target, and is not one of the device's own.
func (t *transfer) isSharedGroup(filter string) bool {
	topo := t.carrier.tables.Topology()
	return slices.ContainsFunc(topo.SharedTopics, func(shared *fsm.SharedTopic) bool {
		return shared.Stopped == "" && topo.Joins(shared, fsm.Leg{Cluster: t.arrival.At.Cluster}) &&
			fsm.FiltersOverlap(filter, shared.Filter)
	}) && !topo.IsTopicOf(t.arrival.Owner.Key, filter)
}

// askForValues prepares the layer for the retained values of a subscription. It hides those that are not shared, unless live
// messages could look the same.
func (t *transfer) askForValues() {
	keepsFlag := func(sub fsm.Subscription) bool { return sub.Options&optionRetainAsPublished != 0 }
	t.restore.wantsValues = true
	if t.connect.Version == mqtt.V5 && !t.resumed && !t.layer.subscribes && !slices.ContainsFunc(t.restore.known, keepsFlag) {
		t.layer.hidesRetained = true
	}
}

// isUnasked reports whether a retained value results only from the transfer's own SUBSCRIBE, and the device has had it.
func (l *layer) isUnasked(topic []byte) bool {
	return l.hidesRetained && !(l.t.restore.wantsValues && l.t.isSharedGroup(string(topic)))
}
