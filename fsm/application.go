package fsm

import (
	"cmp"
	"math"
	"slices"
)

// Limits of the records of applications.
const (
	MaxApplications         = 1024
	MaxApplicationFilters   = 1024 // before Level7; see MaxHubFilters
	MaxApplicationLegs      = 1024
	MaxApplicationNameBytes = 4096 // of a user name or a client identifier

	maxApplicationBytes  = 256 << 10 // of one record
	maxApplicationsBytes = 8 << 20   // of all records
)

// The limits from Level7 on, when a record can be written in parts.
const (
	MaxHubFilters     = 32768
	MaxHubFilterBytes = 4 << 20 // of the filters of one application

	maxHubBytes  = 6 << 20  // of one record
	maxHubsBytes = 64 << 20 // of all records
)

// NeverExpires is the Session Expiry Interval of a session that is kept for good (MQTT 5, 3.1.2.11.2).
const NeverExpires = math.MaxUint32

// ReorderedMillis is how long an alarm names an application after Application.Reordered.
const ReorderedMillis = 10 * 60 * 1000

// ApplicationID names the session of an application.
type ApplicationID struct {
	Listener string `cbor:"1,keyasint"`
	User     string `cbor:"2,keyasint,omitempty"`
	ClientID string `cbor:"3,keyasint"`
}

// Compare orders by client identifier, user and listener.
func (id ApplicationID) Compare(other ApplicationID) int {
	return cmp.Or(
		cmp.Compare(id.ClientID, other.ClientID), cmp.Compare(id.User, other.User),
		cmp.Compare(id.Listener, other.Listener))
}

// Application is the record of a persistent session on an application listener. It has no messages and no password.
// Records in a Topology are immutable: change a Clone, and write it with PutApplication.
type Application struct {
	ID            ApplicationID       `cbor:"1,keyasint"`
	Clusters      []ClusterName       `cbor:"2,keyasint,omitempty"` // as its listener lists them; see AllClusters
	Filters       []ApplicationFilter `cbor:"3,keyasint,omitempty"`
	ExpirySeconds uint32              `cbor:"4,keyasint,omitempty"`
	Legs          []ApplicationLeg    `cbor:"5,keyasint,omitempty"`
	// Gateway and Connection identify the connection that had the session last.
	Gateway    GatewayID `cbor:"6,keyasint,omitempty"`
	Connection uint64    `cbor:"7,keyasint,omitempty"`
	Left       int64     `cbor:"8,keyasint,omitempty"` // when it ended, in Unix milliseconds; 0 while it lasts
	Version    uint64    `cbor:"9,keyasint,omitempty"` // Raft index of the last change
	// BrokerClientID is the client identifier at the brokers, if it differs from that of ID.
	BrokerClientID string `cbor:"10,keyasint,omitempty"`
	// Reordered is about when it last got a device's messages in an uncertain order, in Unix milliseconds. Level7.
	Reordered int64 `cbor:"11,keyasint,omitempty"`
}

// ApplicationFilter is one subscription with its options (MQTT 5, 3.8.3.1).
type ApplicationFilter struct {
	Filter            string `cbor:"1,keyasint"`
	QoS               uint8  `cbor:"2,keyasint,omitempty"`
	NoLocal           bool   `cbor:"3,keyasint,omitempty"`
	RetainAsPublished bool   `cbor:"4,keyasint,omitempty"`
	RetainHandling    uint8  `cbor:"5,keyasint,omitempty"`
	Identifier        uint32 `cbor:"6,keyasint,omitempty"`
}

// ApplicationLeg is what is known of the application's session at one broker.
type ApplicationLeg struct {
	Leg Leg `cbor:"1,keyasint"`
	// Slot selects the packet identifiers of the leg's messages, so that they are the same through every gateway.
	Slot            uint16   `cbor:"2,keyasint,omitempty"`
	Subscribed      bool     `cbor:"3,keyasint,omitempty"` // the broker has granted all filters
	OwesCleanStart  bool     `cbor:"4,keyasint,omitempty"` // the broker may still have an earlier session
	OwesUnsubscribe []string `cbor:"5,keyasint,omitempty"` // filters that the broker may still have
	// At is the node that had the session last, where nodes share sessions; 0 if that is not known. Level7.
	At NodeID `cbor:"6,keyasint,omitempty"`
	// Leftover says that messages may wait at the broker, although it lacks a filter or the record has none. Level7.
	Leftover bool `cbor:"7,keyasint,omitempty"`
	// MoreSlots is how many of the slots after Slot belong to the leg too. Level7.
	MoreSlots uint16 `cbor:"8,keyasint,omitempty"`
	// GroupsSince is a time from which the broker has had all $share filters, in Unix milliseconds; 0 if none is known. Level7.
	GroupsSince int64 `cbor:"9,keyasint,omitempty"`
}

// HasQueue reports whether the record knows that the broker of one of its legs may have messages for the application.
func (a *Application) HasQueue(l *ApplicationLeg) bool {
	return l.Leftover || l.Subscribed && len(a.Filters) > 0
}

// MayQueue reports whether the broker of a leg may have messages for an application. A leg that came in its absence
// may be a former one under another name.
func (t *Topology) MayQueue(a *Application, leg Leg) bool {
	if l := a.Leg(leg); l != nil {
		return a.HasQueue(l)
	}
	legs := t.LegsOf(a.Clusters)
	return slices.Contains(legs, leg) && slices.ContainsFunc(a.Legs, func(l ApplicationLeg) bool {
		return a.HasQueue(&l) && !slices.Contains(legs, l.Leg)
	})
}

// NameSessionNode returns "cluster/node" for the At of a leg, if the tables have that node.
func (t *Topology) NameSessionNode(leg Leg, at NodeID) (name string, known bool) {
	if c := t.ClusterByID(leg.Cluster); c != nil && at != 0 {
		_, known = c.Node(at)
	}
	if !known {
		return "", false
	}
	return t.LegName(Leg{Cluster: leg.Cluster, Node: at}), true
}

// Application finds a record, nil if there is none.
func (t *Topology) Application(id ApplicationID) *Application {
	if i, ok := t.searchApplication(id); ok {
		return t.Applications[i]
	}
	return nil
}

func (t *Topology) searchApplication(id ApplicationID) (int, bool) {
	return slices.BinarySearchFunc(t.Applications, id, func(a *Application, id ApplicationID) int {
		return a.ID.Compare(id)
	})
}

// Clone returns a copy that shares nothing with a.
func (a *Application) Clone() *Application {
	c := *a
	c.Clusters, c.Filters, c.Legs = slices.Clone(a.Clusters), slices.Clone(a.Filters), slices.Clone(a.Legs)
	for i := range c.Legs {
		c.Legs[i].OwesUnsubscribe = slices.Clone(c.Legs[i].OwesUnsubscribe)
	}
	return &c
}

// Leg returns the state of a leg, nil if the record does not have it.
func (a *Application) Leg(leg Leg) *ApplicationLeg {
	if i := slices.IndexFunc(a.Legs, func(l ApplicationLeg) bool { return l.Leg == leg }); i >= 0 {
		return &a.Legs[i]
	}
	return nil
}

// FollowLegs makes legs the legs of the record, and returns those for which no slot below slots was free. Legs that
// stay keep their slots. New legs continue after the slot given last, because a late PUBACK may still name a free one.
// If slots are short, legs give up their MoreSlots.
func (a *Application) FollowLegs(legs []Leg, slots int) (without []Leg) {
	next := 0
	if len(a.Legs) > 0 {
		next = int(a.Legs[len(a.Legs)-1].Slot) + 1
	}
	a.Legs = slices.DeleteFunc(a.Legs, func(l ApplicationLeg) bool { return !slices.Contains(legs, l.Leg) })
	needed := len(legs)
	for _, l := range a.Legs {
		needed += int(l.MoreSlots)
	}
	for i := 0; needed > slots && i < len(a.Legs); i++ {
		needed, a.Legs[i].MoreSlots = needed-int(a.Legs[i].MoreSlots), 0
	}
	isTaken := func(l ApplicationLeg) bool { return int(l.Slot) <= next%slots && next%slots <= int(l.Slot+l.MoreSlots) }
	for _, leg := range legs {
		switch {
		case a.Leg(leg) != nil:
		case len(a.Legs) >= slots:
			without = append(without, leg)
		default:
			for slices.ContainsFunc(a.Legs, isTaken) {
				next++
			}
			a.Legs = append(a.Legs, ApplicationLeg{Leg: leg, Slot: uint16(next % slots)})
		}
	}
	return without
}

// Expired reports whether the session has expired at a Unix time in milliseconds.
func (a *Application) Expired(millis int64) bool {
	return a.Left != 0 && a.ExpirySeconds != NeverExpires && millis-a.Left >= int64(a.ExpirySeconds)*1000
}

// MissingLegs returns the legs of a cluster that should have the application's subscriptions and do not.
func (a *Application) MissingLegs(c *Cluster) []Leg {
	if len(a.Filters) == 0 || !c.Name.In(a.Clusters) {
		return nil
	}
	return slices.DeleteFunc(c.Legs(), func(leg Leg) bool {
		state := a.Leg(leg)
		return state != nil && state.Subscribed
	})
}

// countBytes returns an upper bound of the encoded size.
func (a *Application) countBytes() int {
	const perItem, perText = 32, 3
	n := 4*perItem + len(a.ID.Listener) + len(a.ID.User) + len(a.ID.ClientID) + len(a.Gateway) + len(a.BrokerClientID)
	for _, name := range a.Clusters {
		n += perText + len(name)
	}
	for i := range a.Filters {
		n += perItem + len(a.Filters[i].Filter)
	}
	for i := range a.Legs {
		n += perItem
		for _, filter := range a.Legs[i].OwesUnsubscribe {
			n += perText + len(filter)
		}
	}
	return n
}
