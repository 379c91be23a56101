package carry

import (
	"math"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A device that fails over misses the shared group messages from before its subscription at the target, unless its old broker
// returns in time. It gets Session Present 1, so it does not subscribe again. The transfer therefore lets the target send the
// retained values of those topics. Shared topics repeat the device's own values themselves. An old queue that comes late
// would leave the device with outdated values of both kinds, so all of them follow that queue again.

// missedValues is the state of those requests.
type missedValues struct {
	asked    bool
	askedAll bool // also for the device's own topics
	followed bool // a late queue has been dealt with
	// dropped has the filters that the device has unsubscribed from, which the tables may still have.
	dropped    map[string]bool
	droppedAny bool // they are too many to remember
}

// mayHaveMissed reports whether a subscription needs the target's retained values when it is restored.
func (t *transfer) mayHaveMissed(sub fsm.Subscription) bool {
	isDown := func(s *source) bool { return s.isUnheard() && s.outcome != fsm.CarryRefused }
	return slices.ContainsFunc(t.sources, isDown) && t.wantsValues(sub) && !t.isOwnTopic(sub.Filter)
}

func (t *transfer) wantsValues(sub fsm.Subscription) bool {
	return sub.Options&optionRetainHandling != optionNoRetained && !strings.HasPrefix(sub.Filter, "$share/") &&
		t.isShared(sub.Filter)
}

func (t *transfer) isOwnTopic(topic string) bool {
	return t.carrier.tables.Topology().IsTopicOf(t.arrival.Owner.Key, topic)
}

// isShared reports whether a filter or topic overlaps one that the target shares.
func (t *transfer) isShared(filter string) bool {
	topo := t.carrier.tables.Topology()
	return slices.ContainsFunc(topo.SharedTopics, func(shared *fsm.SharedTopic) bool {
		return shared.Stopped == "" && topo.Joins(shared, fsm.Leg{Cluster: t.arrival.At.Cluster}) &&
			fsm.FiltersOverlap(filter, shared.Filter)
	})
}

// expectValues prepares the layer for the retained values of a subscription. It hides those that are not shared, unless the
// device may be waiting for them, or live messages could look the same.
func (t *transfer) expectValues() {
	keepsFlag := func(sub fsm.Subscription) bool { return sub.Options&optionRetainAsPublished != 0 }
	t.values.asked = true
	if t.connect.Version == mqtt.V5 && !t.resumed && t.layer.subscribed.IsZero() && !slices.ContainsFunc(t.restore.known, keepsFlag) {
		t.layer.hidesRetained = true
	}
}

// isUnasked reports whether a retained value results only from the transfer's own SUBSCRIBE, and the device has had it.
func (l *layer) isUnasked(topic []byte) bool {
	t := l.t
	return l.hidesRetained && !(t.values.asked && t.isShared(string(topic)) && (t.values.askedAll || !t.isOwnTopic(string(topic))))
}

// mayBeLate reports whether the device can have had newer messages than those of a broker that has just answered. A
// connection that broke off in the middle of such a queue leaves no trace but the loss of the shared topic.
func (s *source) mayBeLate() bool {
	return s.wasDown || s.hasFailed() || s != s.t.holder && s.t.hasAnyGap()
}

// noteUnsubscribe sees each UNSUBSCRIBE of the device.
func (t *transfer) noteUnsubscribe(p piece) {
	v := &t.values
	_, filters, ok := mqtt.ParseFilters(p.data, t.connect.Version)
	if v.droppedAny = v.droppedAny || !ok || len(v.dropped) >= maxNotedTopics; v.droppedAny || t.finished {
		return
	}
	if v.dropped == nil {
		v.dropped = map[string]bool{}
	}
	for _, f := range filters {
		v.dropped[f.Filter] = true
	}
}

// noteLateMessage sees each packet of a source.
func (s *source) noteLateMessage(p piece) {
	if s.isLate && !s.sentLate && p.kind == mqtt.PUBLISH {
		head, _ := mqtt.ParsePublishHead(p.data)
		s.sentLate = s.t.isShared(string(head.Topic))
	}
}

// followLateQueue subscribes again as soon as the answers would wait behind a late queue, because the device may leave early.
func (t *transfer) followLateQueue() {
	l := t.layer
	isDue := func(s *source) bool { return s.sentLate && (!t.unordered || s.proof.drained) }
	if t.values.followed || t.subscribed.IsZero() || t.greeted.IsZero() || l.isGone() || !slices.ContainsFunc(t.sources, isDue) {
		return
	}
	t.values.followed = true
	// The tables may lack the device's latest changes, which the transfer must not undo.
	isChanging := t.values.droppedAny || !l.subscribed.IsZero() && !t.hasPassed(t.carrier.timing.slow, l.subscribed)
	if stillWait := t.values.asked && l.target.progress.IsZero(); stillWait || isChanging {
		return
	}
	subs := t.restore.granted
	if t.restore.inPlace || !l.subscribed.IsZero() {
		subs, _ = t.carrier.tables.Subscriptions(t.arrival.Owner)
	}
	for i, sub := range subs {
		if t.wantsValues(sub) && !t.values.dropped[sub.Filter] {
			t.values.askedAll = true
			t.expectValues()
			t.sendFilter(sentFilter{Subscription: sub, packetID: uint16(math.MaxUint16 - i), again: true}, 0)
		}
	}
}
