package carry

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// unsubscription precedes the clean start at ActiveMQ. That broker ends the draining connection in the background, and
// silently refuses to delete subscriptions that the connection still uses. An UNSUBSCRIBE deletes them at once, with their
// queues, so it must follow the proof too.
type unsubscription struct {
	sent    time.Time
	waiting int // answers
}

// unsubscribeFirst takes the next step at a source that may be ActiveMQ, and reports whether the clean start must wait.
// ActiveMQ grants QoS 2, reports no session, and speaks no MQTT 5.
func (s *source) unsubscribeFirst() bool {
	u, v := &s.unsubscription, s.t.connect.Version
	if !u.sent.IsZero() || s.proof.needsMarker || !s.denies && v != mqtt.V31 {
		return u.waiting > 0
	}
	if speaksV5, known := s.askDialect(); speaksV5 || !known {
		return !known
	}
	filters := []string{string(s.proof.topic), fmt.Sprintf(spacedFilter, s.proof.topic)}
	for _, sub := range s.t.restore.known {
		filters = append(filters, sub.Filter)
	}
	for i, filter := range filters {
		s.link.send(makeUnsubscribe(uint16(1+i), filter))
	}
	u.sent, u.waiting = s.t.loop.Now(), len(filters)
	return true
}

// makeUnsubscribe returns an UNSUBSCRIBE of MQTT 3 (§3.10).
func makeUnsubscribe(id uint16, filter string) []byte {
	packet := binary.AppendUvarint([]byte{byte(mqtt.UNSUBSCRIBE)<<4 | 2}, uint64(4+len(filter)))
	packet = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(packet, id), uint16(len(filter)))
	return append(packet, filter...)
}
