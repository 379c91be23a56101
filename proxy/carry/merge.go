package carry

import (
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

var errCutShort = errors.New("the old broker closed in the middle of a message")

// merger turns the feeds of several brokers into one stream for the device, and routes its acknowledgements back. It
// has no sockets and no clock.
//
// Packet identifiers are never translated, because the table would be lost with the gateway. A message waits instead
// while the device has its identifier open for another broker.
type merger struct {
	feeds []*feed // oldest session first, the target last
	order []*feed // those that may deliver now, in their order; usually all
	// predecessor, if set, returns the feed that delivers in place of one whose turn it is, or nil to wait.
	predecessor func(*feed) *feed
	// skips, if set, sees each packet that is about to go to the device, and reports whether it must not.
	skips  func(*feed, piece) bool
	window int    // the device's Receive Maximum
	out    []byte // ready for the device
	urgent []byte // whole packets that overtake the feeds
	within *feed  // out ends within a packet of this feed

	open map[uint16]*feed
	// skip holds acknowledgements that the device owes to no broker.
	skip map[ack]bool
	// An earlier connection may have left a QoS 2 identifier open at the device, which would then take another broker's
	// message for a repetition. resent names the broker that has shown to own such an identifier. If a source cannot
	// be asked, all identifiers are in doubt until they are in released.
	resent   map[uint16]*feed
	released *[1 << 16 / 64]uint64
}

type ack struct {
	kind mqtt.PacketType
	id   uint16
}

func newMerger(window uint16) merger {
	return merger{window: int(window), open: map[uint16]*feed{}, skip: map[ack]bool{}, resent: map[uint16]*feed{}}
}

// add takes a PUBLISH, a PUBREL or a part of a long packet from a broker.
func (m *merger) add(f *feed, p piece) {
	if p.kind == mqtt.PUBREL && m.open[p.id] == f && !p.more {
		m.urgent = append(m.urgent, p.data...)
		return
	}
	if p.kind == mqtt.PUBREL || p.qos == 2 && isResent(p) {
		if other, seen := m.resent[p.id]; seen && other != f {
			m.resent[p.id] = nil // either one
		} else {
			m.resent[p.id] = f
		}
	}
	f.push(p)
}

// fill moves pieces to out until it has limit bytes or none may go. It returns the number of messages from sources.
func (m *merger) fill(now time.Time, limit int) (carried int, err error) {
	for len(m.out) < limit {
		f := m.within
		if f == nil {
			m.out, m.urgent = append(m.out, m.urgent...), nil
			if f = m.chooseFeed(); f == nil {
				break
			}
		}
		if len(f.queue) == 0 {
			if f.ended {
				err = errCutShort
			}
			break
		}
		p := f.pop()
		if m.skips != nil && m.skips(f, p) {
			continue
		}
		if p.id != 0 && m.open[p.id] == nil {
			m.releaseIfInDoubt(f, p)
			m.open[p.id] = f
			f.open++
		}
		if p.kind == mqtt.PUBLISH && f != m.feeds[len(m.feeds)-1] {
			carried++
		}
		if m.out, m.within, f.progress = append(m.out, p.data...), nil, now; p.more {
			m.within = f
		}
	}
	return carried, err
}

// chooseFeed returns the feed whose first packet may go to the device now, or nil.
func (m *merger) chooseFeed() *feed {
	var holds func(piece) bool
	for _, f := range m.order {
		if len(f.queue) > 0 && (holds == nil || !holds(f.queue[0])) {
			next := f
			if m.predecessor != nil {
				next = m.predecessor(f)
			}
			if next != nil && m.hasRoomFor(next) {
				return next
			}
		}
		if f.blocking {
			break
		}
		if f.holds != nil {
			holds = f.holds
		}
	}
	return nil
}

// hasRoomFor reports whether the device can take the identifier of a feed's first packet.
func (m *merger) hasRoomFor(f *feed) bool {
	id := f.queue[0].id
	// The target alone keeps the limit itself.
	hasRoom := len(m.open) < m.window || len(m.open) == f.open && f == m.feeds[len(m.feeds)-1]
	return id == 0 || m.open[id] == f || m.open[id] == nil && hasRoom
}

// hasOutput reports whether fill has something to do.
func (m *merger) hasOutput() bool {
	if f := m.within; f != nil {
		return len(m.out) > 0 || len(f.queue) > 0 || f.ended
	}
	return len(m.out) > 0 || len(m.urgent) > 0 || m.chooseFeed() != nil
}

// releaseIfInDoubt puts a PUBREL before a QoS 2 message whose identifier the device may hold for another broker. That
// can cause a duplicate, where the message would otherwise be lost (5.0 §4.3.3).
func (m *merger) releaseIfInDoubt(f *feed, p piece) {
	if p.qos != 2 && p.kind != mqtt.PUBREL {
		return
	}
	owner, doubt := m.resent[p.id]
	doubt = doubt && owner != f
	delete(m.resent, p.id)
	if m.released != nil {
		word, bit := &m.released[p.id/64], uint64(1)<<(p.id%64)
		doubt = doubt || *word&bit == 0
		*word |= bit
	}
	if doubt && p.kind == mqtt.PUBLISH {
		m.out = mqtt.AppendAck(m.out, mqtt.PUBREL, p.id)
		m.skip[ack{mqtt.PUBCOMP, p.id}] = true
	}
}

// doubtAll makes the merger release each QoS 2 identifier before its next use.
func (m *merger) doubtAll() { m.released = new([1 << 16 / 64]uint64) }

// routeAck returns the feed that a PUBACK, PUBREC or PUBCOMP of the device is for. It returns nil for one that answers
// nothing on this connection, because a broker might take that for the acknowledgement of a message that still waits.
func (m *merger) routeAck(now time.Time, p piece) *feed {
	if key := (ack{p.kind, p.id}); m.skip[key] {
		delete(m.skip, key)
		return nil
	}
	f := m.open[p.id]
	if f == nil {
		return nil
	}
	f.progress = now
	if p.kind == mqtt.PUBREC {
		delete(m.skip, ack{mqtt.PUBCOMP, p.id}) // the device has ignored the PUBREL of releaseIfInDoubt
		if _, code := mqtt.ParseAck(p.data); code < firstRefusal && !f.ended {
			return f
		}
	}
	delete(m.open, p.id)
	f.open--
	return f
}

// abandonIDs frees the identifiers of a feed that the device does not complete. Should it do so after all, the
// acknowledgement reaches no broker.
func (m *merger) abandonIDs(f *feed) {
	for id, owner := range m.open {
		if owner == f {
			delete(m.open, id)
			m.skip[ack{mqtt.PUBACK, id}] = true
		}
	}
	f.open = 0
}

// isPlain reports whether the merger holds nothing, and all open identifiers belong to the target.
func (m *merger) isPlain() bool {
	target := m.feeds[len(m.feeds)-1]
	return len(m.out)+len(m.urgent)+len(target.queue)+len(m.skip) == 0 && m.within == nil &&
		len(m.open) == target.open && m.released == nil
}
