package application

import (
	"hash/maphash"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// One broker can accept a message for which another closes the connection. That broker then sends its own unacknowledged
// messages again, which may be poison for the first. So a Share remembers what a member does not take, and counts such copies as
// missed without sending them. A copy that may be poison travels alone, so that no other is blamed. This file needs the
// session's lock.

const (
	// hazardMemory is how long a hazard stays refused. The other causes are access rules, which change sooner.
	hazardMemory   = 10 * time.Minute
	topicMemory    = time.Minute
	maxPoisonKinds = 1000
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
