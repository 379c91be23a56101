package application

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// An application publishes on a shared topic at one member, as a device does. That broker checks its rights, and the
// gateway that carries the topic does the rest.

var errNotJoined = errors.New("no gateway has subscribed to the shared topic yet; see turnout topic show")

// findShare returns the running shared topic with the most clusters that matches a topic, or nil.
func findShare(t *fsm.Topology, topic []byte) (widest *fsm.SharedTopic) {
	for _, s := range t.SharedTopics {
		isWider := widest == nil || !fsm.AllClusters.In(widest.Clusters) &&
			(fsm.AllClusters.In(s.Clusters) || len(s.Clusters) > len(widest.Clusters))
		if isWider && s.Stopped == "" && packet.Matches(s.Filter, string(topic)) {
			widest = s
		}
	}
	return widest
}

// enterShare changes the route of a message on a shared topic, so that exactly one member gets it. The caller holds s.mu,
// unless no leg runs yet.
func (s *session) enterShare(topic []byte, places []fsm.Leg, err error) ([]fsm.Leg, error) {
	t := s.srv.opts.Tables.Topology()
	share := findShare(t, topic)
	if share == nil {
		return places, err
	}
	outside := slices.DeleteFunc(slices.Clone(places), func(p fsm.Leg) bool { return t.Joins(share, p) })
	if s.srv.opts.Router.DeviceKey(string(topic)) != "" && !errors.Is(err, fsm.ErrUnknownDevice) &&
		(err != nil || len(places)-len(outside) < 2) {
		return places, err
	}
	members := slices.DeleteFunc(t.LegsOf(s.listener.Clusters), func(p fsm.Leg) bool { return !t.Joins(share, p) })
	if len(members) == 0 {
		return places, err
	}
	// The order of the messages depends on their staying with one member.
	const notJoined = 2
	rank := func(p fsm.Leg) int {
		member, joined := share.Member(p)
		switch l := s.findLeg(p); {
		case isWrittenOff(t, p) && (l == nil || l.link == nil):
			return 4
		case l == nil || l.link == nil:
			return 3
		case l.link.version != mqtt.V5: // nothing crosses from there
			return 5
		case !joined:
			return notJoined
		case l.missed && !l.link.hasLasted(): // the shared topic may not be back there yet
			return 1
		case !l.link.hasLasted() && (member.AwayMicros != 0 || member.Held > 0): // older messages are about to come there
			return 1
		}
		return 0
	}
	entry := slices.MinFunc(members, func(a, b fsm.Leg) int { return cmp.Or(rank(a)-rank(b), compareAge(a, b)) })
	if rank(entry) == notJoined {
		return nil, errNotJoined
	}
	if err != nil {
		outside = nil
	}
	return append(outside, entry), nil
}

// crossesTo reports whether a shared topic takes a message from one of some legs to another leg.
func (s *session) crossesTo(topic []byte, from []*leg, to *leg) bool {
	t := s.srv.opts.Tables.Topology()
	share := findShare(t, topic)
	return share != nil && t.Joins(share, to.place) && slices.ContainsFunc(from, func(l *leg) bool {
		return t.Joins(share, l.place) && l.link != nil && l.link.version == mqtt.V5
	})
}

// isSharedCopy reports whether the application gets a live message on a shared topic from another leg. It leaves stored
// values to [leg.isCopy], which needs to know of the live ones. It removes the mark of a copy that must pass.
// The caller holds the session's lock.
func (l *leg) isSharedCopy(p *packet.Publish) bool {
	s := l.session
	if findShare(s.srv.opts.Tables.Topology(), p.Topic) == nil {
		return false
	}
	if l.isStoredShared(p) {
		if l.missed && l.link != nil && !l.link.hasLasted() && isMarked(*p) { // a broker that has just returned may still be catching up
			l.noteOlderValue(p.Topic)
		}
		return false
	}
	bare := *p
	m, marked := cutMark(&bare)
	if marked && l.followsCarriedValue(p.Topic, m.sent) {
		*p = bare
	} else if marked && l.hearsEarlier(p.Topic, m) {
		return true
	}
	if bare.CutRetainedMark() {
		l.noteOlderValue(p.Topic)
	}
	return false
}

// noteOlderValue remembers a value for followsCarriedValue.
func (l *leg) noteOlderValue(topic []byte) {
	in := &l.session.inbound
	if in.carried == nil || len(in.carried) >= maxTallied {
		in.carried = map[uint64]time.Time{}
	}
	in.carried[l.session.values.hashTopic(topic)^l.encodePlace()] = time.Now()
}

// followsCarriedValue reports whether the application may have heard a message before an older value, which a carry has
// copied to this leg. It must then hear the message again, or it would end with that value.
func (l *leg) followsCarriedValue(topic []byte, sent time.Time) bool {
	s := l.session
	return s.inbound.carried != nil && sent.Before(s.inbound.carried[s.values.hashTopic(topic)^l.encodePlace()].Add(clockMargin))
}

// isStoredShared is isStored for shared topics. A $share group gets no stored values.
func (l *leg) isStoredShared(p *packet.Publish) bool {
	return l.isStored(p) && l.session.hasFilter(p.Topic, func(f fsm.ApplicationFilter) bool { return !isShared(f) })
}

// isRepeatedValue counts a retained message on a shared topic, and reports whether it is a stored value that another member
// has sent too. The value at its origin has no mark, so only the content counts.
func (l *leg) isRepeatedValue(p *packet.Publish) bool {
	s, content := l.session, packet.Publish{Topic: p.Topic, Payload: p.Payload}
	seen := &s.inbound.retained
	return seen.count(seen.hash(&content), []uint64{l.encodePlace()}, len(s.legs)) && l.isStoredShared(p)
}
