package application

import (
	"fmt"
	"hash/maphash"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// One broker can accept a message for which another closes the connection. That broker then sends its own unacknowledged
// messages again, which may be poison for the first. So a Share remembers what a member does not take, and counts such copies as
// missed without sending them. A copy that may be poison travels alone, so that no other is blamed. Except for
// suspectUnanswered, this file needs the session's lock.

const (
	// hazardMemory is how long a hazard stays refused. The other causes are access rules, which change sooner.
	hazardMemory    = 10 * time.Minute
	topicMemory     = time.Minute
	maxPoisonKinds  = 1000
	maxRecentTopics = 32
)

// poisonKind is a set of messages. Only one field is set.
type poisonKind struct {
	hazards        packet.Hazards
	topic, content uint64 // hashes
}

// poisons is what is known of one member. The zero value is ready.
type poisons struct {
	seed     maphash.Seed
	harmless map[packet.Hazards]bool
	// suspects have closed the connection. They are refused until their time, and travel alone after it.
	suspects map[poisonKind]time.Time
}

// classify returns the kinds of a copy: the likely cause of a closed connection, and the message itself.
func (p *poisons) classify(m *message) (cause, itself poisonKind) {
	if hazards := m.crossing.hazards; hazards != 0 && !p.harmless[hazards] {
		return poisonKind{hazards: hazards}, poisonKind{hazards: hazards}
	}
	return poisonKind{topic: maphash.Bytes(p.seed, m.Topic)}, poisonKind{content: hashContent(p.seed, &m.crossing.Publish)}
}

// findPoisons returns nil for an application, and for a copy that is ordinary at a member without suspects.
func (k *link) findPoisons(m *message) *poisons {
	if m == nil || m.crossing == nil {
		return nil
	}
	to := k.session.share.members[k.leg]
	if to == nil || m.crossing.hazards == 0 && len(to.poisons.suspects) == 0 {
		return nil
	}
	to.poisons.prepare()
	return &to.poisons
}

func (p *poisons) prepare() {
	if p.suspects == nil || len(p.suspects) >= maxPoisonKinds {
		*p = poisons{maphash.MakeSeed(), map[packet.Hazards]bool{}, map[poisonKind]time.Time{}}
	}
}

// screenCopy refuses a copy that would close the connection, and reports whether one may.
func (k *link) screenCopy(m *message) (refusal outcome, isSuspect bool) {
	p := k.findPoisons(m)
	if p == nil {
		return outcome{}, false
	}
	cause, itself := p.classify(m)
	until, isSuspect := p.suspects[cause]
	if now := time.Now(); now.Before(until) || now.Before(p.suspects[itself]) {
		return k.describePoison(cause), true
	}
	return outcome{}, isSuspect || cause.hazards != 0
}

func (k *link) describePoison(cause poisonKind) outcome {
	text := " closes the connection when it gets this message"
	if cause.hazards != 0 {
		text = " closes the connection when a message has " + cause.hazards.String()
	}
	return outcome{mqtt.CodeUnspecifiedError, reasonBroker, k.leg.name + text}
}

// blameMessage handles a message under which the link has broken although it travelled alone. Its whole topic is refused only
// after a second such message.
func (k *link) blameMessage(m *message) outcome {
	var cause, itself poisonKind
	if sh := k.session.share; sh != nil && sh.members[k.leg] != nil {
		p, memory := &sh.members[k.leg].poisons, topicMemory
		p.prepare()
		if cause, itself = p.classify(m); cause.hazards != 0 {
			memory = hazardMemory
		}
		_, wasSuspect := p.suspects[cause]
		if p.suspects[cause] = (time.Time{}); wasSuspect {
			p.suspects[cause] = time.Now().Add(memory)
		}
		p.suspects[itself] = time.Now().Add(memory)
	}
	return k.describePoison(cause)
}

// clearSuspicion handles the PUBACK for a message that travelled alone.
func (k *link) clearSuspicion(m *message) {
	if p := k.findPoisons(m); p != nil {
		cause, itself := p.classify(m)
		delete(p.suspects, cause)
		delete(p.suspects, itself)
		p.harmless[cause.hazards] = true
	}
}

// recentTopics has the topics of a link's last copies with QoS 0. The zero value is ready.
type recentTopics struct {
	ring [][]byte
	last int
}

func (r *recentTopics) add(topic []byte) {
	if r.last++; r.ring == nil {
		r.ring = make([][]byte, maxRecentTopics)
	}
	r.last %= maxRecentTopics
	r.ring[r.last] = append(r.ring[r.last][:0], topic...)
}

// suspectUnanswered handles a broker that disconnects for lack of rights, as EMQX can. If copies with QoS 0 may be the cause,
// the next ones on their topics travel alone and with QoS 1, which finds the forbidden topic.
func (k *link) suspectUnanswered() {
	sh, recent := k.session.share, &k.unanswered
	k.session.mu.Lock()
	defer k.session.mu.Unlock()
	if recent.ring == nil || sh.members[k.leg] == nil {
		return
	}
	to := sh.members[k.leg]
	to.poisons.prepare()
	for _, topic := range recent.ring {
		kind := poisonKind{topic: maphash.Bytes(to.poisons.seed, topic)}
		if _, known := to.poisons.suspects[kind]; !known && topic != nil {
			to.poisons.suspects[kind] = time.Time{}
		}
	}
	sh.noteLoss(to, fmt.Sprintf("closed the connection for lack of rights, so it may have missed messages with QoS 0, "+
		"such as one on %.128q; check its access rules", recent.ring[recent.last]))
}
