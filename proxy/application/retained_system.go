package application

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// cutSystemTopic splits a $SYS topic that every broker of a kind uses for its own values. Others name their node or bridge.
func cutSystemTopic(topic []byte) (head, rest []byte, ok bool) {
	const ofBroker, listOfNodes = "$SYS/broker/", "$SYS/brokers"
	if bytes.HasPrefix(topic, []byte(ofBroker)) && !bytes.HasPrefix(topic[len(ofBroker):], []byte("connection/")) {
		return topic[:len(ofBroker)-1], topic[len(ofBroker)-1:], true
	}
	return topic, nil, string(topic) == listOfNodes
}

// separateSystemTopic keeps the $SYS values of different brokers apart. The oldest broker keeps the topic. For the others
// it becomes "$SYS/broker@NAME/…", if a filter matches that. Otherwise it returns the legs of the older brokers, whose value
// goes first. The caller holds the session's lock.
func (l *leg) separateSystemTopic(p *packet.Publish) (older []fsm.Leg) {
	head, rest, ok := cutSystemTopic(p.Topic)
	if !ok {
		return nil
	}
	s := l.session
	for _, other := range s.legs {
		if cmp.Or(cmp.Compare(other.place.Cluster, l.place.Cluster), cmp.Compare(other.place.Node, l.place.Node)) < 0 {
			older = append(older, other.place)
		}
	}
	if older == nil {
		return nil
	}
	name := strings.NewReplacer("/", ":", "+", "_", "#", "_").Replace(strings.TrimPrefix(l.name, legPrefix))
	renamed := slices.Concat(head, []byte("@"+name), rest)
	if s.hasFilter(renamed, func(fsm.ApplicationFilter) bool { return true }) {
		p.Topic = renamed
		return nil
	}
	if bytes.HasPrefix(rest, []byte("/log/")) { // these are events, so none replaces another
		return nil
	}
	return older
}
