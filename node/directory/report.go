package directory

import (
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Reporter queues presence events for a receiver, and delivers them in order. Its methods must not wait.
type Reporter interface {
	// ReportDevice returns the number of the event. Numbers increase.
	ReportDevice(online bool, d *Device) uint64
	ReportGateway(GatewayEvent)
	Backlog() Backlog
}

// Backlog is the state of a Reporter's queue.
type Backlog struct {
	Done       uint64 // events up to this number have left the queue
	Room       int    // how many events to add now, of those that can wait
	Overflows  uint64 // how often events were dropped for lack of room
	Failing    bool   // the receiver did not take the last request
	Last       uint64 // the number of the latest event
	Inheriting bool   // the events of the old process of an upgrade are still to be queued
}

// Device describes the begin or the end of a session.
type Device struct {
	Key         fsm.DeviceKey   `cbor:"1,keyasint,omitempty"`
	ClientID    string          `cbor:"2,keyasint,omitempty"`
	Cluster     fsm.ClusterName `cbor:"3,keyasint,omitempty"`
	Node        fsm.NodeName    `cbor:"4,keyasint,omitempty"`
	Rule        fsm.RuleName    `cbor:"5,keyasint,omitempty"` // the routing rule that matched
	Gateway     fsm.GatewayID   `cbor:"6,keyasint,omitempty"`
	GatewayName string          `cbor:"7,keyasint,omitempty"`
	Reason      string          `cbor:"8,keyasint,omitempty"`
	At          int64           `cbor:"9,keyasint"` // Unix time in milliseconds
}

// Departure is an ended session whose device has not been reported offline yet.
type Departure struct {
	Device `cbor:"1,keyasint"`
	Begun  session.Moment `cbor:"2,keyasint"`
	Tenant fsm.Tenant     `cbor:"3,keyasint"`
	// Repeated says that the online event may have been repeated after that of a newer session.
	Repeated bool `cbor:"4,keyasint,omitempty"`
}

// GatewayChange is what happened to a gateway.
type GatewayChange string

// The changes.
const (
	GatewayLost GatewayChange = "lost" // it crashed, or cannot be reached
	GatewayBack GatewayChange = "back" // it was only cut off
	// GatewayReset says that offline events may be missing: devices whose last event is an online event of this
	// gateway from before GatewayEvent.Before are offline.
	GatewayReset GatewayChange = "reset"
)

// GatewayEvent describes a change of a gateway.
type GatewayEvent struct {
	Change  GatewayChange
	ID      fsm.GatewayID
	Name    string
	At      time.Time
	Devices *int      // with GatewayLost: how many were connected there; nil: not all are known
	Reason  string    // with GatewayReset
	Before  time.Time // with GatewayReset
}

// Reasons in events, beside those of the relay.
const (
	reasonAccepted = "accepted"
	reasonLost     = "gateway_lost"
	reasonStopped  = "shutdown"
	reasonCrash    = "crash"
	// ReasonDropped is the reason of a reset event that no crash caused.
	ReasonDropped = "events_dropped"
)

// describeDevice looks up the names behind a record.
func describeDevice(topo *fsm.Topology, key fsm.DeviceKey, clientID string, r *record) Device {
	d := Device{Key: key, ClientID: clientID}
	if c := topo.ClusterByID(r.place.Cluster); c != nil {
		node, _ := c.Node(r.place.Node)
		d.Cluster, d.Node = c.Name, node.Name
	}
	if rule := topo.RuleOf(r.tenant); rule != nil {
		d.Rule = rule.Name
	}
	return d
}

// newDeparture describes the record of a holder, without time and reason.
func newDeparture(topo *fsm.Topology, r *record, holder fsm.GatewayID, holderName string) Departure {
	key, clientID, origin := unpackNames(r.names)
	d := Departure{Device: describeDevice(topo, key, clientID, r), Begun: r.begun, Tenant: r.tenant}
	d.Gateway, d.GatewayName = holder, holderName
	if origin != "" {
		row, _ := topo.Gateway(origin)
		d.Gateway, d.GatewayName = origin, row.Name
	}
	return d
}
