// Package locator answers two questions for commands, application messages, moves and the admin API: where is a device
// connected, and where does a message for it go?
//
// A search (search.go) has three results: here, nowhere and unknown. A device is nowhere only if every gateway that may
// have it has answered. The Locator remembers which gateways did not answer (silence.go), so that a frozen one delays
// few searches. [Choose] turns the record, the result of a search and the place of a carried session into a
// destination. It is a pure function, and a [Policy] names what differs between commands and application messages.
//
// The package sends no message. Package fleet has the calls that list the sessions of one gateway.
package locator

import (
	"context"
	"errors"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// Presence says whether a device is connected.
type Presence uint8

// The results of a search.
const (
	Unknown Presence = iota // a gateway that may have the device did not answer
	Here
	Nowhere
)

// Location is where a device is connected.
type Location struct {
	Cluster  fsm.ClusterID
	Node     fsm.NodeID
	ClientID string
	Will     fsm.WillDigest
	Arriving bool // at a standby that lacks its subscriptions so far
}

// Whereabouts is the result of a search for one device key. It leaves out the sessions of other tenants.
type Whereabouts struct {
	At       []Location // the newest session first
	Complete bool       // false if a gateway that may have another session did not answer
}

// Presence sums the result up.
func (w Whereabouts) Presence() Presence {
	switch {
	case len(w.At) > 0:
		return Here
	case w.Complete:
		return Nowhere
	}
	return Unknown
}

// Session is one session that a gateway has listed.
type Session struct {
	Location
	Position int // of its key in the request
	Tenant   fsm.Tenant
	Since    int64  // Unix time in milliseconds
	ID       uint64 // among the sessions of its gateway
}

// ErrPartial says that a gateway has answered, but could not list all sessions.
var ErrPartial = errors.New("the list of connections is incomplete")

// Directory knows which gateways to ask for a device. *directory.Directory is one.
type Directory interface {
	// FindHolders returns the gateways that probably have sessions of a key, or the one that failed to tell.
	FindHolders(ctx context.Context, key fsm.DeviceKey) (holders []fsm.GatewayID, late fsm.GatewayID)
	// Suspects reports whether a gateway is unlikely to answer.
	Suspects(fsm.GatewayID) bool
	// Suspect makes a gateway suspected until it answers a ping.
	Suspect(fsm.GatewayID)
}

// Locator finds the sessions of devices on all gateways. Any goroutine may use it.
type Locator struct {
	Gateways *rpc.Gateways
	// List asks one gateway for its sessions of some keys. It may return sessions with an error.
	List      func(context.Context, fsm.GatewayID, []fsm.DeviceKey) ([]Session, error)
	Directory Directory                // nil: every search asks all gateways
	Upgrading func(fsm.GatewayID) bool // reports whether a gateway is being upgraded in place; may be nil

	mu     sync.Mutex // guards silent
	silent map[fsm.GatewayID]silence
}

// IsRecordedDevice reports whether a session is of the device that operators mean by a key, and not of another tenant.
// At the recorded node itself, the broker makes no difference between the two.
func IsRecordedDevice(tables *fsm.Tables, key fsm.DeviceKey, tenant fsm.Tenant, at fsm.NodeID) bool {
	record, _ := tables.Device(key)
	return record.Binding == at || tables.Topology().Owns(&record, tenant)
}
