// Package events keeps what happens at one gateway, and streams the events of all gateways to readers of the admin API.
//
// Each gateway numbers its events and keeps the latest ones in a ring, but only while somebody asks (ring.go). Device
// events come from the proxy; sources.go derives the others from alarms and tables. The gateway of a reader polls all
// gateways (stream.go). A reader that is too slow learns how many events it missed. Nothing is stored on disk.
package events

import (
	"context"
	"net/netip"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// maxReplyBytes is about how many bytes of events one reply has.
const maxReplyBytes = 512 << 10

// Hub has the events of this gateway. It implements api.Events. Any goroutine may use it.
type Hub struct {
	gateways *rpc.Gateways
	tables   *fsm.Tables
	alarms   func() []peer.Alarm
	failures func() []health.NodeFailure // the broker nodes that this gateway cannot use

	ring        *eventRing
	tableEvents tableEvents
}

// NewHub returns a Hub. The caller serves [Call], because it knows when an upgrade has split the events.
func NewHub(g *rpc.Gateways, alarms func() []peer.Alarm, failures func() []health.NodeFailure) *Hub {
	return &Hub{gateways: g, tables: g.Tables, alarms: alarms, failures: failures, ring: newEventRing(time.Now())}
}

// Call asks a gateway for its events.
var Call = rpc.Method[eventsRequest, eventsReply]{Name: "events"}

// eventsRequest asks a gateway for its events after a number.
type eventsRequest struct {
	After    uint64       `cbor:"1,keyasint,omitempty"` // 0: the present
	Types    []string     `cbor:"2,keyasint,omitempty"`
	Device   []byte       `cbor:"3,keyasint,omitempty"`
	Reason   string       `cbor:"4,keyasint,omitempty"`
	Username []byte       `cbor:"5,keyasint,omitempty"`
	Source   netip.Prefix `cbor:"6,keyasint"`
	Cluster  string       `cbor:"7,keyasint,omitempty"`
}

type eventsReply struct {
	Events    []eventAnswer `cbor:"1,keyasint,omitempty"`
	Last      uint64        `cbor:"2,keyasint"`           // number to go on after
	Missed    uint64        `cbor:"3,keyasint,omitempty"` // events before these that are gone
	Restarted bool          `cbor:"4,keyasint,omitempty"` // an unknown number of events is gone
	More      bool          `cbor:"5,keyasint,omitempty"` // ask again at once
}

// eventAnswer is an event as gateways send it to each other.
type eventAnswer struct {
	Number uint64     `cbor:"1,keyasint"`
	Type   string     `cbor:"2,keyasint"`
	State  string     `cbor:"3,keyasint,omitempty"`
	About  Connection `cbor:"4,keyasint"`
}

func newEventsRequest(q *api.EventQuery) eventsRequest {
	return eventsRequest{
		Types: q.Types, Device: []byte(q.Device), Reason: q.Reason, Username: []byte(q.Username), Source: q.Source, Cluster: q.Cluster,
	}
}

func (r *eventsRequest) filter() *eventFilter {
	return &eventFilter{r.Types, connlog.Filter{Device: string(r.Device), Reason: r.Reason, Username: string(r.Username), Source: r.Source, Cluster: r.Cluster}}
}

// Answer serves [Call].
func (h *Hub) Answer(_ context.Context, r eventsRequest) (out eventsReply, _ error) {
	filter, size, number := r.filter(), 0, uint64(0)
	var found []event
	var numbers []uint64
	p := h.ring.after(r.After, time.Now(), func(e *event) bool {
		if len(found) == rpc.MaxItems || size > maxReplyBytes {
			out.More = true
			return false
		}
		number++
		if filter.match(e) {
			found, numbers = append(found, *e), append(numbers, number)
			size += e.size()
		}
		return true
	})
	out.Last, out.Missed, out.Restarted = p.last, p.missed, p.restarted
	out.More = out.More || number == maxRingScan
	for i := range found { // outside of the lock
		out.Events = append(out.Events, eventAnswer{
			Number: p.last - number + numbers[i], Type: found[i].kind, State: found[i].state, About: NewConnection(&found[i].Entry),
		})
	}
	return out, nil
}

// json returns the event as the admin API shows it, without ID and gateway.
func (e *eventAnswer) json() client.Event {
	c := e.About.JSON()
	out := client.Event{
		Type: e.Type, Time: c.Last, State: e.State, Reason: c.Reason, Cause: c.Cause, Key: c.Key, ClientID: c.ClientID, Username: c.Username, Remote: c.Remote,
		Listener: c.Listener, Protocol: c.Protocol, Cluster: c.Cluster, Node: c.Node, Attempts: c.Attempts,
	}
	if e.Type == eventMissed {
		out.Count = uint64(c.Count)
	}
	return out
}

// NoteConnections takes in what happened to devices at this gateway. It never waits. lost more events could not be handed over.
func (h *Hub) NoteConnections(batch []connlog.Entry, lost int) {
	h.ring.addConnections(batch, lost, time.Now())
}
