package application

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// A device that has changed brokers leaves retained values and a will behind. The value at its latest place counts, but
// only if there is one. So a message from a former place is hidden only on proof: the application has got a message on
// the same topic from the latest place. Without that proof, a stored value is set aside until the latest place has sent
// its own (retained_aside.go). This file needs the session's lock.

const (
	// maxSources is how many topics one generation of presentValues.sources holds, in about 6 MiB.
	maxSources = 200_000
	// maxLookups is how many messages of an inbox one round of questions covers.
	maxLookups = 240
)

// presentValues is what a session needs to give an application the present value of a topic. The zero value is ready.
type presentValues struct {
	seed      maphash.Seed
	sources   [2]map[uint64]source // by the hash of the topic; the newer generation first
	lookups   map[*leg]*lookups
	listings  map[*leg]*listing
	aside     asideValues
	delivered deliveredValues
	hidden    map[uint64][]hiddenValue // by the hash of the topic
}

// source is where the application's last message on a topic came from.
type source struct {
	place  fsm.Leg
	stored bool // that broker has sent a stored value, and not only live messages
}

// latest is an answer of [Router.FindLatest].
type latest struct {
	legs []fsm.Leg
	will fsm.WillDigest
}

// lookups are the places of the devices in a leg's inbox. They hold only for messages that came before the question.
type lookups struct {
	found map[fsm.DeviceKey]latest // nil until the gateways have answered
	left  int                      // messages that it still covers
}

// listing follows the stored values with which a broker answers subscriptions.
type listing struct {
	asked, heard time.Time // the last SUBSCRIBE, and the last value
	unsolicited  bool      // the leg subscribed because it has connected, and not because the application did
}

// noteSubscribe must be called for each SUBSCRIBE to a broker.
func (k *link) noteSubscribe() {
	s, v, now := k.session, &k.session.values, time.Now()
	if v.listings[k.leg] == nil {
		if v.listings == nil {
			v.listings = map[*leg]*listing{}
		}
		maps.DeleteFunc(v.listings, func(l *leg, _ *listing) bool { return !slices.Contains(s.legs, l) })
		v.listings[k.leg] = &listing{}
	}
	*v.listings[k.leg] = listing{asked: now, heard: now, unsolicited: !s.subs.changing}
}

// noteSuback must be called for each SUBACK, which the stored values follow.
func (k *link) noteSuback() {
	k.pastQueue = k.pastQueue || k.probe.proofsDue == 0 && k.leg.inbox.len() == 0
}

// isStored reports whether a broker sent a message because of a subscription, and not because somebody published it.
// With Retain As Published both look the same. Then only what follows a SUBSCRIBE at once counts as stored, and in a
// resumed session only if its queue had arrived before.
func (l *leg) isStored(p *packet.Publish) bool {
	s := l.session
	if !p.Retain || !s.keepsRetainFlag(p.Topic) {
		return p.Retain
	}
	listed := s.values.listings[l]
	return listed != nil && l.link != nil && (l.link.pastQueue || !l.link.sessionPresent) &&
		time.Since(listed.heard) < s.srv.timers.straggler && time.Since(listed.asked) < maxCatchUp
}

func (l *leg) isUnsolicited() bool {
	listed := l.session.values.listings[l]
	return listed != nil && listed.unsolicited
}

func (v *presentValues) hashTopic(topic []byte) uint64 {
	if v.sources[0] == nil {
		v.seed, v.sources[0] = maphash.MakeSeed(), map[uint64]source{}
	}
	return maphash.Bytes(v.seed, topic)
}

// findSource returns the zero value for a topic that the application has not got, or not for a long time.
func (v *presentValues) findSource(topic uint64) source {
	from, ok := v.sources[0][topic]
	if !ok {
		if from, ok = v.sources[1][topic]; ok {
			v.noteSource(topic, from)
		}
	}
	return from
}

func (v *presentValues) noteSource(topic uint64, from source) {
	if len(v.sources[0]) >= maxSources {
		v.sources = [2]map[uint64]source{{}, v.sources[0]}
	}
	v.sources[0][topic] = from
}

// findLatest returns the latest place of a message's device, if that could hide the message. missing is the key of the
// device if the gateways must be asked first.
func (l *leg) findLatest(p *packet.Publish, last source, stored bool) (_ latest, missing fsm.DeviceKey) {
	s := l.session
	if !stored && (last.place == fsm.Leg{} || last.place == l.place) {
		return latest{}, ""
	}
	key := s.srv.opts.Router.DeviceKey(string(p.Topic))
	if key == "" {
		return latest{}, ""
	}
	if asked := s.values.lookups[l]; asked != nil {
		if at, ok := asked.found[key]; ok {
			if stored && len(at.legs) == 0 {
				at.legs = l.findSharedPlace(key, p.Topic)
			}
			return at, ""
		}
	}
	legs, _, sure := s.srv.opts.Router.FindLatest(s.ctx, key, false)
	needsWill := !stored && slices.Contains(legs, last.place) || stored && s.resumed && l.isUnsolicited()
	if !sure || needsWill && len(legs) > 0 && !slices.Contains(legs, l.place) {
		return latest{}, key
	}
	return latest{legs: legs}, ""
}

// findMissing returns the device that must be located before a message is delivered, or "".
func (l *leg) findMissing(p *packet.Publish) fsm.DeviceKey {
	v := &l.session.values
	_, missing := l.findLatest(p, v.findSource(v.hashTopic(p.Topic)), l.isStored(p))
	return missing
}

// awaitsPlace reports whether the first message of the inbox must wait until its device is located. If it returns false,
// the caller must take that message.
func (l *leg) awaitsPlace() bool {
	v := &l.session.values
	asked := v.lookups[l]
	if asked != nil && asked.found == nil {
		return true
	}
	if asked != nil {
		if asked.left--; asked.left < 0 {
			delete(v.lookups, l)
		}
	}
	if len(l.session.legs) < 2 || l.findMissing(&l.inbox.first().Publish) == "" {
		return false
	}
	l.beginLookups()
	return true
}

// beginLookups asks for the devices of many waiting messages at once, because a fallback concerns many.
func (l *leg) beginLookups() {
	s, v := l.session, &l.session.values
	if v.lookups == nil {
		v.lookups = map[*leg]*lookups{}
	}
	asked := &lookups{left: min(l.inbox.len(), maxLookups)}
	v.lookups[l] = asked
	var keys []fsm.DeviceKey
	for i := range asked.left {
		if key := l.findMissing(&l.inbox.items[l.inbox.head+i].Publish); key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	s.running.Go(func() {
		found := s.locateDevices(keys)
		s.mu.Lock()
		defer s.mu.Unlock()
		asked.found = found
		s.deliverMessages()
	})
}

// locateDevices has an entry for each key, which is zero if the gateways did not tell in time. It runs without the lock.
func (s *session) locateDevices(keys []fsm.DeviceKey) map[fsm.DeviceKey]latest {
	ctx, cancel := context.WithTimeout(s.ctx, s.srv.timers.ask)
	defer cancel()
	answers := make([]latest, len(keys))
	var asking sync.WaitGroup
	for i, key := range keys {
		asking.Go(func() { answers[i].legs, answers[i].will, _ = s.srv.opts.Router.FindLatest(ctx, key, true) })
	}
	asking.Wait()
	found := make(map[fsm.DeviceKey]latest, len(keys))
	for i, key := range keys {
		found[key] = answers[i]
	}
	return found
}

// isSuperseded reports whether the application must not get a message now, because another leg has the present value of
// its topic, or may have. Otherwise the message counts as delivered.
func (l *leg) isSuperseded(p *packet.Publish) bool {
	s, v := l.session, &l.session.values
	if len(s.legs) < 2 {
		return false
	}
	ahead := l.separateSystemTopic(p) // the legs whose value goes before that of l
	isSystem, stored, topic := ahead != nil, l.isStored(p), v.hashTopic(p.Topic)
	last := v.findSource(topic)
	if listed := v.listings[l]; stored && listed != nil {
		listed.heard = time.Now()
	}
	at, _ := l.findLatest(p, last, stored)
	if !isSystem && !slices.Contains(at.legs, l.place) && !(stored && len(at.legs) > 0 && l.hasUncopiedValues(p.Topic)) {
		ahead = at.legs
	}
	proven, present := slices.Contains(ahead, last.place), v.delivered.findFrom(topic, ahead)
	isWill := len(ahead) > 0 && at.will.Covers(p.Topic, p.Payload)
	switch {
	case proven && (isSystem || isWill):
		return true
	case stored && l.isUnsolicited() && (proven || isWill && s.resumed): // it has the value from an earlier subscription
		return true
	case stored && proven && (last.stored || present != nil):
		return true
	case stored && len(ahead) > 0 && l.setAside(topic, p, ahead):
		return true
	case p.Retain && present != nil && l.mayBeQueued(*p) && !l.hasUncopiedValues(p.Topic):
		s.repeatAfter(topic, p, present)
		return false
	case proven && at.will != 0 && l.isBehind(): // the will may follow in the same queue, so the proof stays
		return false
	}
	l.noteDelivery(topic, last, stored)
	if p.Retain {
		l.rememberValue(topic, p)
	}
	return false
}

// noteDelivery records that the application is about to get a message of a leg. last is the topic's source so far.
func (l *leg) noteDelivery(topic uint64, last source, stored bool) {
	l.settleAside(topic)
	if from := (source{l.place, stored || last.stored && last.place == l.place}); from != last {
		l.session.values.noteSource(topic, from)
	}
}
