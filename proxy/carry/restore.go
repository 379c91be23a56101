package carry

import (
	"math"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Subscription options (5.0 §3.8.3.1).
const (
	optionQoS               = 0x03
	optionRetainAsPublished = 0x08
	optionRetainHandling    = 0x30
	optionNoRetained        = 0x20
)

// restore is the state of the device's subscriptions at the target.
type restore struct {
	known    []fsm.Subscription // of the old session
	waiting  []sentFilter
	granted  []fsm.Subscription
	repeats  repeats
	inPlace  bool // an earlier connection has restored them
	complete bool // all subscriptions of the old session are known
	denied   bool // the target has refused one
	qos2     bool // the old session may deliver with QoS 2
	doubted  bool // a source has ended before it delivered all
}

type sentFilter struct {
	fsm.Subscription
	packetID uint16
	again    bool // the target has it already; see followLateQueue
}

// subscribeAtTarget sends one SUBSCRIBE for each filter. A broker that closes on a denied filter thus shows which one.
func (t *transfer) subscribeAtTarget(subs []fsm.Subscription, complete bool) {
	r := &t.restore
	if t.connect.CleanStart || t.hasSessionExpired() {
		r.complete = true
		return
	}
	r.qos2 = !complete || slices.ContainsFunc(subs, func(s fsm.Subscription) bool { return s.Options&optionQoS == 2 })
	t.doubtIdentifiers()
	if r.complete = complete || r.inPlace; r.inPlace {
		return
	}
	for i, sub := range subs {
		if t.carrier.strikes.forbid(t.loop.Now(), step{t.arrival.Owner.Key, t.arrival.At, sub.Filter}) {
			t.noteDenied(sub)
			continue
		}
		retainHandling := byte(optionNoRetained)
		if t.mayHaveMissed(sub) {
			retainHandling = 0
			t.expectValues()
		}
		// The identifiers are far from those that devices begin with.
		t.sendFilter(sentFilter{Subscription: sub, packetID: uint16(math.MaxUint16 - i)}, retainHandling)
	}
}

func (t *transfer) sendFilter(sent sentFilter, retainHandling byte) {
	t.restore.waiting = append(t.restore.waiting, sent)
	f := mqtt.Filter{Filter: sent.Filter, Options: sent.Options&^optionRetainHandling | retainHandling, ID: sent.ID}
	t.layer.inject(mqtt.AppendFilter(nil, t.connect.Version, sent.packetID, f))
}

// hasSessionExpired reports whether no broker has a session of the device. Its subscriptions have then ended too.
func (t *transfer) hasSessionExpired() bool {
	return !t.resumed && (t.lostAtTarget || t.holder != nil && t.holder.hasExpired()) &&
		!slices.ContainsFunc(t.sources, func(s *source) bool { return !s.absent })
}

// doubtIdentifiers protects QoS 2 messages from identifiers that the device may still hold for a source.
func (t *transfer) doubtIdentifiers() {
	if t.restore.qos2 && t.restore.doubted {
		t.layer.doubtAll()
	}
}

// takeSuback reports whether a SUBACK of the target answers the transfer, and not the device.
func (t *transfer) takeSuback(packet []byte) bool {
	r := &t.restore
	id, codes, ok := mqtt.ParseFilterCodes(packet, t.connect.Version)
	i := slices.IndexFunc(r.waiting, func(f sentFilter) bool { return f.packetID == id })
	if i < 0 {
		return false
	}
	switch sub := r.waiting[i].Subscription; {
	case r.waiting[i].again:
	case ok && len(codes) == 1 && codes[0] < firstRefusal:
		r.granted = append(r.granted, sub)
		t.carrier.strikes.forget(step{t.arrival.Owner.Key, t.arrival.At, sub.Filter})
	default:
		t.noteDenied(sub)
	}
	r.waiting = slices.Delete(r.waiting, i, i+1)
	return true
}

func (t *transfer) noteDenied(sub fsm.Subscription) {
	t.restore.denied = true
	shown := sub.Filter[:min(len(sub.Filter), 256)]
	t.carrier.log.Debug("filter denied", "device", t.arrival.Owner.Key, "filter", shown)
}
