package application

import (
	"fmt"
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

// sumContent ties a mark to its message, because a device may copy the properties of a request into its reply.
func sumContent(topic, payload []byte) string {
	return strconv.FormatUint(uint64(crc32.Update(crc32.ChecksumIEEE(topic), crc32.IEEETable, payload)), 36)
}

func (m mark) addTo(p *packet.Publish) {
	text := strconv.FormatInt(m.sent.UnixMicro(), 36) + " " + sumContent(p.Topic, p.Payload)
	for _, leg := range m.earlier {
		text += fmt.Sprintf(" %s.%s", strconv.FormatUint(uint64(leg.Cluster), 36), strconv.FormatUint(uint64(leg.Node), 36))
	}
	p.AddUserProperty(markName, text)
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

// orderCopies extends the order of a message's copies by the legs that get one now. Legs without MQTT 5 come first,
// because their copy can have no mark. If an earlier copy is given up, the later ones name a leg that never had the
// message, so all are sent again. The caller holds the session's lock.
func (m *message) orderCopies(legs []*leg) {
	if len(legs) == 0 || len(legs) == 1 && len(m.order) == 0 {
		return
	}
	isGivenUp := func(l *leg) bool { return !slices.Contains(legs, l) && !slices.Contains(m.takenBy, l) }
	if i := slices.IndexFunc(m.order, isGivenUp); i >= 0 {
		m.order = m.order[:i]
		m.takenBy = slices.DeleteFunc(m.takenBy, func(l *leg) bool { return !slices.Contains(m.order, l) })
	}
	for _, hasMarks := range []bool{false, true} {
		for _, l := range legs {
			if l.link != nil && (l.link.version == mqtt.V5) == hasMarks && !slices.Contains(m.order, l) {
				m.order = append(m.order, l)
			}
		}
	}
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
	places := l.session.willPlaces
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
	if !marked {
		return false
	}
	if p.Retain { // the earlier brokers may have lost their values, so only one that has arrived counts
		seen, source := &s.inbound.retained, uint64(l.place.Cluster)<<32|uint64(l.place.Node)
		return seen.count(seen.hash(p)^uint64(m.sent.UnixMicro()), []uint64{source}, len(s.legs))
	}
	return slices.ContainsFunc(m.earlier, func(place fsm.Leg) bool {
		other := s.findLeg(place)
		return other != nil && other != l && other.hasHeard(m.sent)
	})
}

// hasHeard reports whether the leg is connected, and its broker has had the subscriptions since a message was sent.
func (l *leg) hasHeard(sent time.Time) bool {
	return l.link != nil && len(l.link.denied) == 0 && !l.deaf && sent.After(l.hearsSince)
}
