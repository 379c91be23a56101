// Package connlog remembers what happened to the connections of devices: those that were refused, those that became sessions, and how sessions ended. Its
// memory is bounded. When it is full, the log drops what there is most of, so that neither a device in a retry loop nor a flood from one address pushes
// out the others.
package connlog

import (
	"net/netip"
	"time"
)

// Event is what happened.
type Event uint8

// The events.
const (
	Refused   Event = iota + 1 // the device did not get a session
	Connected                  // a broker accepted the device
	Ended                      // a session ended
)

// String returns the name that the API uses.
func (e Event) String() string {
	switch e {
	case Refused:
		return "refused"
	case Connected:
		return "connected"
	case Ended:
		return "ended"
	}
	return "unknown"
}

// Entry is what happened to one device, once or several times.
type Entry struct {
	Event    Event
	Count    uint32 // how many times; 0 counts as one
	First    time.Time
	Last     time.Time
	Reason   string // of a closed set, as metrics show it
	Detail   string // of a closed set: why the gateway ended a session with the reason "moved"
	Text     string // the cause in words
	Key      string // device key
	ClientID string
	Username string
	Source   netip.AddrPort // of the last time
	Listener string
	Protocol string // MQTT version
	Cluster  string
	Node     string // that accepted the device
	Tries    []Try  // nodes that did not, the last time
	// Begun orders the sessions of a device, as the gateways agree on it. 0: not known, or there was no session.
	Begun int64
}

// Try is an attempt at a broker node that did not accept the device.
type Try struct {
	Node   string
	Reason string // of a closed set, as metrics show it
	Text   string // the cause in words
}
