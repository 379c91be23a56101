package application

import (
	"cmp"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A message that goes to several brokers comes back from each of them to every application that subscribes. So each copy
// gets a mark that names the legs of the copies before it. An application that hears one of those legs skips the copy.
// That needs no memory, and so it also holds for the members of a $share group on different gateways.

const (
	markName = "turnout-copy"
	// clockMargin is how far the clocks of two gateways may differ.
	clockMargin = time.Second
)

// mark is the user property of a copy: "TIME CHECKSUM CLUSTER.NODE …", with all numbers in base 36.
type mark struct {
	sent    time.Time
	earlier []fsm.Leg
}

// repeatAt returns the mark for a copy that goes to one of the earlier legs again, only for the sake of a device. It names
// that leg twice.
func (m mark) repeatAt(place fsm.Leg) mark {
	return mark{m.sent, append(slices.Clip(m.earlier), place)}
}

func (m mark) isRepeatAt(place fsm.Leg) bool {
	return slices.Contains(m.earlier[slices.Index(m.earlier, place)+1:], place)
}

// sumContent ties a mark to its message, because a device may copy the properties of a request into its reply.
func sumContent(topic, payload []byte) string { return string(appendSum(nil, topic, payload)) }

func appendSum(dst, topic, payload []byte) []byte {
	return strconv.AppendUint(dst, uint64(crc32.Update(crc32.ChecksumIEEE(topic), crc32.IEEETable, payload)), 36)
}

func (m mark) addTo(p *packet.Publish) {
	text := append(strconv.AppendInt(make([]byte, 0, 64), m.sent.UnixMicro(), 36), ' ')
	text = appendSum(text, p.Topic, p.Payload)
	for _, leg := range m.earlier {
		text = strconv.AppendUint(append(text, ' '), uint64(leg.Cluster), 36)
		text = strconv.AppendUint(append(text, '.'), uint64(leg.Node), 36)
	}
	p.AddUserProperty(markName, string(text))
}

// cutMark removes the mark of a message, and returns it if it was made for this message.
func cutMark(p *packet.Publish) (m mark, found bool) {
	text, found := p.CutUserProperty(markName)
	if !found {
		return m, false
	}
	fields := strings.Fields(string(text))
	if len(fields) < 2 || fields[1] != sumContent(p.Topic, p.Payload) {
		return m, false
	}
	micros, err := strconv.ParseInt(fields[0], 36, 64)
	for _, field := range fields[2:] {
		cluster, node, _ := strings.Cut(field, ".")
		c, _ := strconv.ParseUint(cluster, 36, 32) // 0 is no cluster
		n, _ := strconv.ParseUint(node, 36, 32)
		m.earlier = append(m.earlier, fsm.Leg{Cluster: fsm.ClusterID(c), Node: fsm.NodeID(n)})
	}
	m.sent = time.UnixMicro(micros)
	return m, err == nil
}

// orderCopies extends the order of a message's copies by the legs that get one now. If an earlier copy was not
// acknowledged, applications may have skipped the later ones in vain. So those are sent again, and the failed leg comes
// last. The caller holds the session's lock.
func (m *message) orderCopies(legs []*leg) {
	if !m.fansOut || len(legs) == 0 {
		return
	}
	hasFailed := func(l *leg) bool { return !slices.Contains(m.takenBy, l) }
	failed := slices.DeleteFunc(slices.Clone(m.order), func(l *leg) bool { return !hasFailed(l) })
	if i := slices.IndexFunc(m.order, hasFailed); i >= 0 {
		m.order = m.order[:i]
		m.takenBy = slices.DeleteFunc(m.takenBy, func(l *leg) bool { return !slices.Contains(m.order, l) })
	}
	// The first copy should be one that every application hears. A copy without MQTT 5 can have no mark.
	rank := func(l *leg) int {
		switch {
		case slices.Contains(failed, l):
			return 3
		case l.link.version != mqtt.V5:
			return 0
		case l.missed && !l.link.hasLasted():
			return 2
		}
		return 1
	}
	added := slices.DeleteFunc(slices.Clone(legs), func(l *leg) bool { return l.link == nil || slices.Contains(m.order, l) })
	slices.SortFunc(added, func(a, b *leg) int { return cmp.Or(rank(a)-rank(b), compareAge(a.place, b.place)) })
	m.order = append(m.order, added...)
}

// compareAge puts the older broker first, because an absent application has no subscriptions at a new one.
func compareAge(a, b fsm.Leg) int {
	return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Node, b.Node))
}

// markCopy marks p, the copy of a message for a link, unless that makes it too large for the broker.
func (m *message) markCopy(p *packet.Publish, k *link) {
	i := slices.Index(m.order, k.leg)
	if i < 0 || k.version != mqtt.V5 {
		return
	}
	marked, own := *p, mark{sent: m.arrived}
	for _, l := range m.order[:i] {
		own.earlier = append(own.earlier, l.place)
	}
	if own.addTo(&marked); marked.Size(k.version) <= k.maxPacket {
		*p = marked
	}
}

// markWill marks the will for a leg like a copy of a message, if several legs carry it.
func (l *leg) markWill(will *mqtt.Will) {
	places := slices.SortedFunc(slices.Values(l.session.willPlaces), compareAge)
	if i := slices.Index(places, l.place); i >= 0 && len(places) > 1 {
		p := packet.Publish{Topic: will.Topic, Payload: will.Payload, Properties: will.Properties}
		mark{l.session.since, places[:i]}.addTo(&p)
		will.Properties = p.Properties
	}
}

// isCopy removes the mark of a message, and reports whether the application gets the message from another leg. The
// caller holds the session's lock.
func (l *leg) isCopy(p *packet.Publish) bool {
	s := l.session
	m, marked := cutMark(p)
	if p.Retain && findShare(s.srv.opts.Tables.Topology(), p.Topic) != nil {
		return l.isRepeatedValue(p)
	}
	if !marked {
		return false
	}
	if p.Retain { // the earlier brokers may have lost their values, so only one that has arrived counts
		seen, source := &s.inbound.retained, l.encodePlace()
		return seen.count(seen.hash(p)^uint64(m.sent.UnixMicro()), []uint64{source}, len(s.legs)) || l.hasNewerValue(p, m.sent)
	}
	return l.hearsEarlier(p.Topic, m)
}

func (l *leg) encodePlace() uint64 { return uint64(l.place.Cluster)<<32 | uint64(l.place.Node) }

// hearsEarlier reports whether the application gets one of the copies that a mark names.
func (l *leg) hearsEarlier(topic []byte, m mark) bool {
	s := l.session
	return slices.ContainsFunc(m.earlier, func(place fsm.Leg) bool {
		other := s.findLeg(place)
		// Most brokers without MQTT 5 grant a $share filter and deliver nothing for it.
		return other != nil && (other != l || m.isRepeatAt(place)) &&
			(other.hasHeard(m.sent) && (other.link.shares || !s.hasFilter(topic, isShared)) || other.hasGroupHeard(topic, m.sent))
	})
}

func isShared(f fsm.ApplicationFilter) bool {
	_, shared := packet.CutShare(f.Filter)
	return shared
}

// isMarked reports whether a message is one of several copies.
func isMarked(p packet.Publish) bool {
	_, marked := cutMark(&p)
	return marked
}

// markedValue is the newest marked retained message that the application has got on a topic.
type markedValue struct {
	sent time.Time
	from *leg
}

// hasNewerValue reports whether another leg has brought a later retained message on the topic of p. A broker that was down
// has missed that one, and its own value must not be the application's last.
func (l *leg) hasNewerValue(p *packet.Publish, sent time.Time) bool {
	in := &l.session.inbound
	if in.newest == nil || len(in.newest) >= maxTallied {
		in.newest = map[uint64]markedValue{}
	}
	topic := l.session.values.hashTopic(p.Topic)
	last := in.newest[topic]
	if sent.After(last.sent) {
		in.newest[topic] = markedValue{sent, l}
	}
	return last.from != l && last.sent.Sub(sent) > clockMargin
}

// hasHeard reports whether the leg is connected, and its broker has had the subscriptions since a message was sent.
func (l *leg) hasHeard(sent time.Time) bool {
	return l.link != nil && len(l.link.denied) == 0 && !l.deaf && sent.After(l.hearsSince)
}
