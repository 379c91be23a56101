package carry

import (
	"fmt"
	"math/rand/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// question asks a source whether it speaks MQTT 5. A static cluster names no product, and the answer tells Mosquitto
// and EMQX from the brokers that need more care: ActiveMQ never reports a session, and NATS resends messages late.
type question struct {
	link     *link
	answered bool
	speaksV5 bool
}

// askDialect returns whether the source speaks MQTT 5. While known is false, a question is under way. The question is a
// CONNECT without credentials, so a refusal is an answer too.
func (s *source) askDialect() (speaksV5, known bool) {
	t, q := s.t, &s.question
	switch {
	case q.answered:
	case t.connect.Version == mqtt.V5 || s.link.cluster.Spec.Driver == fsm.DriverEMQX:
		q.speaksV5, q.answered = true, true
	case q.link != nil:
		q.answered = q.link.err != nil || t.hasPassed(t.carrier.timing.giveUp, s.since)
	default:
		if q.speaksV5, q.answered = t.carrier.places.findDialect(s.place, t.loop.Now()); !q.answered {
			id := fmt.Appendf(nil, "turnout-probe-%08x", rand.Uint32())
			q.link = dialPlace(t, s.place, &feed{}, s.takeDialect)
			q.link.send(mqtt.AppendConnect(nil, mqtt.Connect{Version: mqtt.V5, CleanStart: true, KeepAlive: 10, ClientID: id}))
		}
	}
	return q.speaksV5, q.answered
}

func (s *source) takeDialect(p piece) {
	const unsupportedVersion = 0x84
	q := &s.question
	if connack, err := mqtt.ParseConnack(p.data, mqtt.V5); err == nil && !q.answered {
		q.answered, q.speaksV5 = true, connack.Version == mqtt.V5 && connack.Code != unsupportedVersion
		s.t.carrier.places.noteDialect(s.place, s.t.loop.Now(), q.speaksV5)
		q.link.send(mqtt.ClientDisconnect(mqtt.V5))
	}
}
