package application

import (
	"bufio"
	"fmt"
	"hash/maphash"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// MQTT 3.1.1 refuses a message by closing the connection. That tells a tool which publishes once. A client that resends
// the message would never get past it, so the second time the gateway acknowledges it and tells the operator.

const (
	refusalMemory = 10 * time.Minute
	maxRefusals   = 1 << 16 // that a gateway remembers
)

// isFinal reports whether a message would fail in the same way if it came again.
func (o outcome) isFinal() bool {
	return o.reason != "" && o.reason != reasonUnavailable && o.code != mqtt.CodeQuotaExceeded
}

// shouldDrop reports whether a failed message is acknowledged all the same. A bridge always resends, and a closed
// connection would stop its other topics for many seconds.
func (s *session) shouldDrop(m *message) bool {
	if s.connect.Version == mqtt.V5 || m.QoS == 0 || !m.failure.isFinal() {
		return false
	}
	return s.connect.Bridge || m.Dup || s.srv.refused.cameBefore(s, m)
}

// refusedMessages recognizes the messages of clients that resend without the DUP flag. Its lock is taken last.
type refusedMessages struct {
	mu     sync.Mutex
	seed   maphash.Seed
	latest map[uint64]time.Time // by the hash of application and message; when it was refused first
}

// cameBefore notes a refused message, and reports whether an earlier connection has lately sent it too.
func (r *refusedMessages) cameBefore(s *session, m *message) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest == nil || len(r.latest) >= maxRefusals {
		r.seed, r.latest = maphash.MakeSeed(), map[uint64]time.Time{}
	}
	key := maphash.Comparable(r.seed, s.key) ^ hashContent(r.seed, &m.Publish)
	if at, known := r.latest[key]; known && time.Since(at) < refusalMemory {
		return !at.After(s.since)
	}
	r.latest[key] = time.Now()
	return false
}

func hashContent(seed maphash.Seed, p *packet.Publish) uint64 {
	return 31*maphash.Bytes(seed, p.Topic) + maphash.Bytes(seed, p.Payload)
}

// refuseOversized reads a packet above the listener's limit. It ends the connection unless the packet is a message of
// MQTT 3.1.1, whose sender was never told the limit.
func (s *session) refuseOversized(in *bufio.Reader, h packet.Header) error {
	text := fmt.Sprintf("a packet has %d bytes; the listener's max_packet_bytes is %d", h.Size(), s.listener.MaxPacketBytes)
	if h.Type() != mqtt.PUBLISH || s.connect.Version == mqtt.V5 {
		return &packet.Error{Code: mqtt.CodePacketTooLarge, Text: text}
	}
	p, err := packet.SkipPublish(in, h)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.awaitRoom(mqtt.PUBLISH); err != nil {
		return err
	}
	m := &message{Publish: p, failure: outcome{mqtt.CodePacketTooLarge, reasonTooLarge, text}}
	s.outbound.add(m)
	s.finishMessage(m)
	s.answerPublishes()
	return nil
}
