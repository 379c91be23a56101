package carry

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

const (
	// maxAskedBytes and maxAsked bound the requests of one device that wait for an answer.
	maxAskedBytes = 256 << 10
	maxAsked      = 2048
	// firstRefusal is the lowest code with which a broker refuses a filter or a message.
	firstRefusal = 0x80
)

// notes tells the ledger which SUBSCRIBE and UNSUBSCRIBE packets of one connection the broker has granted.
type notes struct {
	ledger  Ledger
	owner   fsm.SessionOwner
	at      fsm.Place
	version mqtt.Version
	// resetDue means that the next change replaces the known set. The broker reported no session, but ActiveMQ always
	// does, so the set stays until the device subscribes again.
	resetDue bool
	asked    *requests // nil while no request is open
	// admit, if set, is asked whether to record a change. Only a transfer sets it.
	admit    func(*fsm.SessionChange) bool
	withheld *withheld // nil unless the old broker has refused the login
}

// requests are packets that are incomplete or not answered yet.
type requests struct {
	partial [2][]byte // by direction
	waiting []request
	bytes   int // of waiting
}

type request struct {
	id      uint16
	answer  mqtt.PacketType
	filters []mqtt.Filter
	bytes   int
}

// Observe implements relay.Tap.
func (n *notes) Observe(direction int, f mqtt.Framer, chunk []byte) {
	if n.asked == nil {
		n.asked = &requests{}
	}
	r := n.asked
	for partial := &r.partial[direction]; len(chunk) > 0; {
		kind := mqtt.TypeOf(chunk[0]) - mqtt.PacketType(direction) // an answer has the type of its request plus 1
		wanted := *partial != nil || f.AtBoundary() && (kind == mqtt.SUBSCRIBE || kind == mqtt.UNSUBSCRIBE)
		part := chunk[:f.Next(chunk)]
		chunk = chunk[len(part):]
		if !wanted {
			continue
		}
		packet := append(*partial, part...)
		switch *partial = nil; {
		case len(packet) > maxAskedBytes:
			n.record(fsm.SessionChange{Incomplete: true})
		case !f.AtBoundary():
			*partial = packet
		case direction == relay.FromDevice:
			n.keepRequest(packet)
		default:
			n.matchAnswer(packet)
		}
	}
	if len(r.waiting) == 0 && r.partial[0] == nil && r.partial[1] == nil {
		n.asked = nil
	}
}

func (n *notes) keepRequest(packet []byte) {
	r := n.asked
	id, filters, ok := mqtt.ParseFilters(packet, n.version)
	if !ok || len(r.waiting) == maxAsked || r.bytes+len(packet) > maxAskedBytes {
		n.record(fsm.SessionChange{Incomplete: true})
		return
	}
	r.waiting = append(r.waiting, request{id, mqtt.TypeOf(packet[0]) + 1, filters, len(packet)})
	r.bytes += len(packet)
}

func (n *notes) matchAnswer(packet []byte) {
	r, kind := n.asked, mqtt.TypeOf(packet[0])
	id, codes, ok := mqtt.ParseFilterCodes(packet, n.version)
	at := slices.IndexFunc(r.waiting, func(q request) bool { return q.id == id && q.answer == kind })
	if at < 0 {
		return
	}
	q := r.waiting[at]
	r.waiting, r.bytes = slices.Delete(r.waiting, at, at+1), r.bytes-q.bytes
	if kind == mqtt.UNSUBACK && n.version != mqtt.V5 {
		codes = make([]byte, len(q.filters))
	}
	if !ok || len(codes) != len(q.filters) {
		n.record(fsm.SessionChange{Incomplete: true})
		return
	}
	var change fsm.SessionChange
	for i, f := range q.filters {
		switch {
		case codes[i] >= firstRefusal:
		case kind == mqtt.SUBACK:
			change.Subscribe = append(change.Subscribe, fsm.Subscription(f))
		default:
			change.Unsubscribe = append(change.Unsubscribe, f.Filter)
		}
	}
	change.Reset, n.resetDue = n.resetDue, false
	n.record(change)
}

func (n *notes) record(change fsm.SessionChange) {
	if n.admit != nil && !n.admit(&change) {
		return
	}
	if n.withheld != nil && !n.releaseArrival(&change) {
		return
	}
	n.resetDue = n.resetDue && !change.Incomplete // a reset would call the set complete
	change.Owner, change.At = n.owner, n.at
	n.ledger.Note(change, nil)
}
