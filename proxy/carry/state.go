package carry

import (
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// TapState is what another process needs to go on noting the subscriptions of a session. Granted subscriptions are in
// the ledger already. A transfer has no such state: it must finish first.
type TapState struct {
	ResetDue bool           `cbor:"1,keyasint,omitempty"`
	Partial  [2][]byte      `cbor:"2,keyasint,omitzero"`
	Waiting  []RequestState `cbor:"3,keyasint,omitempty"`
}

// RequestState is a SUBSCRIBE or UNSUBSCRIBE that the broker has not answered.
type RequestState struct {
	ID      uint16             `cbor:"1,keyasint"`
	Answer  mqtt.PacketType    `cbor:"2,keyasint"`
	Filters []fsm.Subscription `cbor:"3,keyasint"`
	Bytes   uint32             `cbor:"4,keyasint"`
}

// StateOf returns the state of a tap that Attach has set, nil for no tap. It is valid until the tap is used again.
func StateOf(tap relay.Tap) *TapState {
	n, ok := tap.(*notes)
	if !ok {
		return nil
	}
	st := &TapState{ResetDue: n.resetDue}
	if n.asked == nil {
		return st
	}
	st.Partial = n.asked.partial
	for _, q := range n.asked.waiting {
		r := RequestState{ID: q.id, Answer: q.answer, Bytes: uint32(q.bytes)}
		for _, f := range q.filters {
			r.Filters = append(r.Filters, fsm.Subscription(f))
		}
		st.Waiting = append(st.Waiting, r)
	}
	return st
}

// RestoreTap returns a tap that continues from st and keeps its bytes. Without a ledger it returns nil.
func (c *Carrier) RestoreTap(st *TapState, owner fsm.SessionOwner, at fsm.Place, version mqtt.Version) relay.Tap {
	if c.ledger == nil {
		return nil
	}
	n := &notes{ledger: c.ledger, owner: owner, at: at, version: version, resetDue: st.ResetDue}
	if s := c.tables.StoredSession(owner.Key, owner.Tenant); s.IsWithheld() && !c.tables.Topology().SharesSessions(s.At, at) {
		n.withholdArrival(c.tables, s.At, false)
	}
	if len(st.Waiting)+len(st.Partial[0])+len(st.Partial[1]) == 0 {
		return n
	}
	n.asked = &requests{partial: st.Partial}
	for _, r := range st.Waiting {
		q := request{id: r.ID, answer: r.Answer, bytes: int(r.Bytes)}
		for _, f := range r.Filters {
			q.filters = append(q.filters, mqtt.Filter(f))
		}
		n.asked.waiting = append(n.asked.waiting, q)
		n.asked.bytes += q.bytes
	}
	return n
}
