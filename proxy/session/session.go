// Package session holds the sessions of one gateway: devices that a broker has accepted and that the relay serves.
// A listener hands each pair of connections to [Table.Adopt]. The table finds, lists and ends sessions, and reports
// each end through one callback. It ends the older session of a device; package evict decides about all other ends.
package session

import (
	"encoding/binary"
	"net/netip"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// MaxClientID is how many bytes of a client identifier a session keeps. Longer ones would fill the memory.
const MaxClientID = fsm.MaxKeyBytes

// Place is the cluster and node of a session.
type Place struct {
	Cluster fsm.ClusterID
	Node    fsm.NodeID
}

// Away says why a session is at another node than the home of its device.
type Away uint8

// The values of Away.
const (
	AtHome    Away = iota
	Fallback       // the home could not be reached, or took no more devices
	Declined       // the home answered, and did not accept the device
	AtStandby      // the device is at the standby of its cluster
)

// Info is what a listener knows about a new session. It is plain data.
type Info struct {
	Key         fsm.DeviceKey // empty when the device has none
	ClientID    string
	Tenant      fsm.Tenant
	Place       Place
	Away        Away
	StandbyOf   fsm.ClusterID // the device's own cluster, with AtStandby
	Remote      netip.AddrPort
	Since       time.Time // when the connection was accepted
	Begun       Moment    // when the CONNECT was complete
	Index       uint64    // Raft index that the routing decision knew
	Listener    uint8     // position in the configuration
	Version     mqtt.Version
	MaxPacket   uint32 // the device's Maximum Packet Size, 0 for no limit
	Clean       bool   // the CONNECT asked for a new session
	DelayedWill bool   // the device has a will, with a delay
	// Will recognises a late will of the device's previous connection. An upgrade in place does not hand it over.
	Will fsm.WillDigest

	Username  string
	KeepAlive uint16 // seconds; the broker's value if its CONNACK has one
	// Detailed says that Username, KeepAlive and the message counts are right. Older releases do not hand them over.
	Detailed bool
	// Home is the node that a device without a key could not use, or 0. Other devices have it in their record or key.
	Home fsm.NodeID
	// IDTail is a hash of what ClientID lacks of a long identifier, or 0. It tells identifiers apart that begin alike.
	IDTail uint64
}

// Session is a connected device. There is one for each device, so it holds its Info in a packed form. The exported
// fields are read-only.
type Session struct {
	relay.Session

	ID       uint64 // unique in its table
	Key      fsm.DeviceKey
	Place    Place
	Index    uint64
	Begun    Moment
	Tenant   fsm.Tenant
	Listener uint8
	Version  mqtt.Version
	Will     fsm.WillDigest
	port     uint16 // of a device whose IPv4 address is in Tenant; 0: see details
	flags    uint8
	left     bool  // the device or its node has ended the session; guarded by the shard's lock
	since    int64 // Unix time in nanoseconds
	*profile
	details *details // &noDetails for most sessions
	// Sessions with the same key hash form a circular list in the order of ids. The shard's lock guards it.
	next, prev *Session
}

// The bits of Session.flags.
const (
	flagsAway       = 0b00011
	flagClean       = 0b00100
	flagDelayedWill = 0b01000
	flagOwnClientID = 0b10000 // the client identifier differs from the key
	flagDetailed    = 0b100000
	flagIDTail      = 0b1000000
)

// idTailBytes is the size of Info.IDTail. It follows details.clientID, so that other sessions need no room for it.
const idTailBytes = 8

// details are values that most sessions do not need.
type details struct {
	clientID  string // with flagOwnClientID
	remote    netip.AddrPort
	standbyOf fsm.ClusterID
	maxPacket uint32
	older     *Session // next in the list of shard.byClient, whose lock guards it
}

// noDetails is shared and never written.
var noDetails details

func newSession(t *Table, i *Info) *Session {
	s := &Session{
		Key: i.Key, Place: i.Place, Index: i.Index, Begun: i.Begun, Tenant: i.Tenant, Listener: i.Listener,
		Version: i.Version, flags: uint8(i.Away), since: i.Since.UnixNano(), profile: t.findProfile(i),
		details: &noDetails, Will: i.Will,
	}
	if i.Detailed {
		s.flags |= flagDetailed
	}
	d := details{standbyOf: i.StandbyOf, maxPacket: i.MaxPacket}
	if i.Clean {
		s.flags |= flagClean
	}
	if i.DelayedWill {
		s.flags |= flagDelayedWill
	}
	if i.ClientID != string(i.Key) {
		s.flags |= flagOwnClientID
		d.clientID = i.ClientID
	}
	if i.IDTail != 0 {
		s.flags |= flagOwnClientID | flagIDTail
		d.clientID = string(binary.BigEndian.AppendUint64([]byte(i.ClientID), i.IDTail))
	}
	if ip, port := i.Remote.Addr().Unmap(), i.Remote.Port(); ip == i.Tenant.IPv4() && port != 0 {
		s.port = port
	} else {
		d.remote = netip.AddrPortFrom(ip, port)
	}
	if d != noDetails {
		s.details = new(d)
	}
	return s
}

// ClientID returns the client identifier.
func (s *Session) ClientID() string {
	switch {
	case s.flags&flagOwnClientID == 0:
		return string(s.Key)
	case s.flags&flagIDTail != 0:
		return s.details.clientID[:len(s.details.clientID)-idTailBytes]
	}
	return s.details.clientID
}

// IDTail returns [Info.IDTail].
func (s *Session) IDTail() uint64 {
	if s.flags&flagIDTail == 0 {
		return 0
	}
	return binary.BigEndian.Uint64([]byte(s.details.clientID[len(s.ClientID()):]))
}

// Remote returns the address of the device. It is not valid when it is unknown.
func (s *Session) Remote() netip.AddrPort {
	if s.port != 0 {
		return netip.AddrPortFrom(s.Tenant.IPv4(), s.port)
	}
	return s.details.remote
}

// Since returns when the connection was accepted.
func (s *Session) Since() time.Time { return time.Unix(0, s.since) }

// Away returns why the session is not at the home of its device.
func (s *Session) Away() Away { return Away(s.flags & flagsAway) }

// StandbyOf returns the cluster at whose standby the session is, 0 for none.
func (s *Session) StandbyOf() fsm.ClusterID { return s.details.standbyOf }

// Home returns [Info.Home].
func (s *Session) Home() fsm.NodeID { return s.home }

// Username returns the user name of the CONNECT.
func (s *Session) Username() string {
	if s.userIsKey {
		return string(s.Key)
	}
	return s.username
}

// KeepAlive returns the keep alive in seconds, 0 for none.
func (s *Session) KeepAlive() uint16 { return s.keepAlive }

// Detailed returns [Info.Detailed].
func (s *Session) Detailed() bool { return s.flags&flagDetailed != 0 }
