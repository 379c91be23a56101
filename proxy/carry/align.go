package carry

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	// maxAligned bounds the messages that one transfer compares.
	maxAligned = 4096
	// fewestPayloads must differ on a topic, so that "on" and "off" never count as the names of messages.
	fewestPayloads = 3
)

// alignment fills the gap in a queue from the queues at later brokers. If the old queue is 1, 4 and the later one is
// 2, 3, 4, the device gets 2 and 3 before the first 4.
//
// MQTT 3 gives a message no identity, so a payload stands for it, but only on topics whose payloads do not repeat. A false
// match can change the order. It drops nothing, adds nothing, and leaves the last message of each topic in its place.
type alignment struct {
	streams map[sourceTopic]*stream // nil until the transfer knows of a gap
	count   int
	check   crossingCheck
}

// stream has the QoS 1 messages that one broker has sent on one shared group topic.
type stream struct {
	messages  []streamEntry
	position  map[uint64]int // in messages, by the hash of the payload
	placed    int            // so many are delivered, or an earlier broker has them too
	ambiguous bool           // a payload has returned, or was too long to compare
}

type streamEntry struct {
	payload uint64
	id      uint16
	number  int // among all streams
}

func (s *stream) has(payload uint64) bool {
	if s == nil {
		return false
	}
	_, ok := s.position[payload]
	return ok
}

// hashAligned returns false for all packets that keep their place.
func (t *transfer) hashAligned(p piece) (messageHash, bool) {
	if p.kind != mqtt.PUBLISH || p.qos != 1 || isRetained(p) || t.isOwnMessage(p) {
		return messageHash{}, false
	}
	topic, payload := mqtt.ParseMessage(p.data, t.connect.Version)
	hasGap := func(s *fsm.SharedTopic) bool { return t.gaps[s.ID] && fsm.FiltersOverlap(string(topic), s.Filter) }
	hash := messageHash{xxhash.Sum64(topic), xxhash.Sum64(payload)}
	return hash, len(topic) > 0 && slices.ContainsFunc(t.carrier.tables.Topology().SharedTopics, hasGap)
}

// beginAlignment notes the waiting messages on a shared topic, once it is known to have a gap.
func (l *layer) beginAlignment(shared *fsm.SharedTopic) {
	if l.alignment.streams == nil {
		l.alignment.streams = map[sourceTopic]*stream{}
	}
	for _, f := range l.feeds {
		for _, p := range f.queue {
			if head, _ := mqtt.ParsePublishHead(p.data); fsm.FiltersOverlap(string(head.Topic), shared.Filter) {
				l.noteAligned(f, p)
			}
		}
	}
}

// noteAligned sees each message that enters a feed.
func (l *layer) noteAligned(f *feed, p piece) {
	a := &l.alignment
	if a.streams == nil || a.count >= maxAligned {
		return
	}
	hash, ok := l.t.hashAligned(p)
	if !ok {
		return
	}
	s := a.streams[sourceTopic{f, hash.topic}]
	if s == nil {
		s = &stream{position: map[uint64]int{}}
		a.streams[sourceTopic{f, hash.topic}] = s
	}
	switch i, known := s.position[hash.payload]; {
	case !known && !p.more:
		s.position[hash.payload] = len(s.messages)
		s.messages = append(s.messages, streamEntry{hash.payload, p.id, a.count})
		a.count++
	case p.more, i < len(s.messages)-1 && s.messages[i].id != p.id: // neither a copy of the last value nor sent again
		s.ambiguous = true
	}
}

// findPredecessor returns the feed whose first packet must go before that of f: f itself if there is no other, and nil
// while that is not known.
func (l *layer) findPredecessor(f *feed) *feed {
	if l.t.sortRepeats(f); l.alignment.streams == nil {
		return f
	}
	hash, ok := l.t.hashAligned(f.queue[0])
	if !ok {
		return f
	}
	feeds := l.listFeedsByAge()
	for i := slices.Index(feeds, f) + 1; i < len(feeds); i++ {
		switch usable, pending := l.t.judgeQueue(feeds[i]); {
		case pending:
			return nil
		case usable && l.advanceMissed(hash, f, feeds[i], feeds[:i]):
			return l.findPredecessor(feeds[i])
		case usable && l.mayStillMatch(hash, f, feeds[i]):
			return nil
		}
	}
	return f
}

func (l *layer) listFeedsByAge() []*feed {
	if b := &l.t.backlog; b.flowing {
		return slices.Concat(l.order, l.feeds[b.older:len(l.feeds)-1])
	}
	return l.feeds
}

// judgeQueue reports whether messages may leave a feed out of turn, and whether its broker has yet to send them. The
// target has sent its own before the CONNACK goes out. ActiveMQ, which denies all sessions, could take the
// acknowledgement of a message for that of the earlier ones too.
func (t *transfer) judgeQueue(f *feed) (usable, pending bool) {
	for _, s := range t.sources {
		if f == &s.feed {
			pending = s.state == draining && s.showsQueue && !f.isFull() && !t.hasPassed(t.carrier.timing.login, t.started)
			return !s.denies && t.connect.Version != mqtt.V31, pending
		}
	}
	return t.resumed || t.connect.Version == mqtt.V5, false
}

// askForQueue sends a PINGREQ, whose answer follows the first window of the queue, if an earlier queue may have a gap.
func (s *source) askForQueue() {
	t := s.t
	if s.showsQueue = (t.backlog.flowing || s != t.sources[0]) && t.hasAnyGap(); s.showsQueue {
		s.link.send(mqtt.AppendPing(nil))
	}
}

// advanceMissed looks for a message that a later feed has before the next one of f, and that no earlier feed has. It moves
// the oldest of them to the front of its feed, and reports whether there was one.
func (l *layer) advanceMissed(next messageHash, f, later *feed, earlier []*feed) bool {
	streams := l.alignment.streams
	own, other := streams[sourceTopic{f, next.topic}], streams[sourceTopic{later, next.topic}]
	if !own.has(next.payload) || !other.has(next.payload) || own.ambiguous || other.ambiguous {
		return false
	}
	if max(len(own.messages)+1, len(other.messages)) < fewestPayloads { // own lacks the missed one
		return false
	}
	for ; other.placed < other.position[next.payload]; other.placed++ {
		missed := other.messages[other.placed]
		if slices.ContainsFunc(earlier, func(e *feed) bool { return streams[sourceTopic{e, next.topic}].has(missed.payload) }) {
			continue
		}
		i := slices.IndexFunc(later.queue, func(p piece) bool { return p.id == missed.id })
		if i < 0 {
			continue
		}
		if hash, ok := l.t.hashAligned(later.queue[i]); ok && hash == (messageHash{next.topic, missed.payload}) && !later.queue[i].more {
			later.moveToFront(i)
			return true
		}
	}
	return false
}
