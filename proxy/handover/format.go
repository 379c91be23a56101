package handover

import (
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/internal/limit"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// formatVersion is the first byte of an offer and of a batch; CBOR follows. The format includes the State types of
// other packages, and the way in which package session makes IDs. A successor refuses fields that it does not know, so
// any change needs a new version. A release must still read the version of the release before it.
const formatVersion = 2

// oldFormat lacks the last fields of sessionState. A sender writes it for a successor of an older release.
const oldFormat = 1

// terms say what a successor can take. They have no version, and unknown fields are ignored.
type terms struct {
	Versions    []uint8    `cbor:"1,keyasint"`
	Listeners   []Listener `cbor:"2,keyasint"`
	Descriptors int        `cbor:"3,keyasint"` // for devices and their nodes
}

// Listener is what must stay the same about a listener for its sessions to move.
type Listener struct {
	Name        string `cbor:"1,keyasint"`
	Application bool   `cbor:"2,keyasint,omitempty"`
	WebSocket   bool   `cbor:"3,keyasint,omitempty"`
	TLS         bool   `cbor:"4,keyasint,omitempty"`
	TLSHandOver bool   `cbor:"5,keyasint,omitempty"`
}

// offer is what a successor must know before it accepts devices.
type offer struct {
	IDLimit  uint64         `cbor:"1,keyasint"`
	Now      session.Moment `cbor:"2,keyasint"`
	Sessions uint32         `cbor:"3,keyasint"`
}

// batchState comes with two descriptors for each session: the device's, then the node's.
type batchState struct {
	Sessions []sessionState `cbor:"1,keyasint,omitempty"`
	Closings []closing      `cbor:"2,keyasint,omitempty"`
	Records  []Record       `cbor:"3,keyasint,omitempty"`
}

type sessionState struct {
	ID          uint64           `cbor:"1,keyasint"`
	Key         fsm.DeviceKey    `cbor:"2,keyasint,omitempty"`
	ClientID    string           `cbor:"3,keyasint,omitempty"`
	Username    string           `cbor:"4,keyasint,omitempty"`
	Tenant      fsm.Tenant       `cbor:"5,keyasint"`
	Cluster     fsm.ClusterID    `cbor:"6,keyasint"`
	Node        fsm.NodeID       `cbor:"7,keyasint"`
	Away        session.Away     `cbor:"8,keyasint,omitempty"`
	StandbyOf   fsm.ClusterID    `cbor:"9,keyasint,omitempty"`
	Remote      netip.AddrPort   `cbor:"10,keyasint"`
	Since       int64            `cbor:"11,keyasint"` // Unix time in nanoseconds
	Begun       session.Moment   `cbor:"12,keyasint"`
	Index       uint64           `cbor:"13,keyasint"`
	Listener    string           `cbor:"14,keyasint"`
	Version     mqtt.Version     `cbor:"15,keyasint"`
	MaxPacket   uint32           `cbor:"16,keyasint,omitempty"`
	Clean       bool             `cbor:"17,keyasint,omitempty"`
	DelayedWill bool             `cbor:"18,keyasint,omitempty"`
	Relay       relay.State      `cbor:"19,keyasint"`
	WebSocket   *websocket.State `cbor:"20,keyasint,omitzero"`
	Tap         *carry.TapState  `cbor:"21,keyasint,omitzero"`
	Returns     uint8            `cbor:"22,keyasint,omitempty"` // failed attempts to send the device home

	// Since format 2.
	KeepAlive uint16      `cbor:"23,keyasint,omitempty"`
	Messages  [2]uint64   `cbor:"24,keyasint,omitzero"` // by direction
	Detailed  bool        `cbor:"25,keyasint,omitempty"`
	Home      fsm.NodeID  `cbor:"26,keyasint,omitempty"`
	Debts     limit.Debts `cbor:"30,keyasint,omitzero"`
	IDTail    uint64      `cbor:"31,keyasint,omitempty"`
}

// closing is an end that the old process owed to a session of an earlier batch.
type closing struct {
	ID     uint64         `cbor:"1,keyasint"`
	Ending session.Ending `cbor:"2,keyasint"`
	Paced  bool           `cbor:"3,keyasint,omitempty"` // it still waits for the fleet's closing rate
}

// Record is a binding or a confirmation that waits to be written. Writing it twice does no harm.
type Record struct {
	Queue   Queue       `cbor:"1,keyasint,omitempty"`
	Binding fsm.Binding `cbor:"2,keyasint"`
	Tenant  fsm.Tenant  `cbor:"3,keyasint,omitzero"`
}

// Queue is the kind of a Record.
type Queue uint8

// The queues.
const (
	Bindings      Queue = 0
	RuleBindings  Queue = 1
	Confirmations Queue = 2
)

// Strings travel as bytes, because a client identifier need not be UTF-8. The options are constant and valid.
var (
	encoding, _ = cbor.EncOptions{String: cbor.StringToByteString}.EncMode()
	tolerant, _ = cbor.DecOptions{ByteStringToString: cbor.ByteStringToStringAllowed}.DecMode()
	strict, _   = cbor.DecOptions{
		ByteStringToString: cbor.ByteStringToStringAllowed, ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		MaxArrayElements: 1 << 20,
	}.DecMode()
)

// EncodeTerms describes a successor with these listeners and so many descriptors for devices and nodes.
func EncodeTerms(listeners []Listener, descriptors int) []byte {
	b, _ := encoding.Marshal(terms{[]uint8{oldFormat, formatVersion}, listeners, descriptors}) // plain data
	return b
}

// encodeMessage clears the fields of a batch that the format lacks.
func encodeMessage(format uint8, v any) []byte {
	if batch, ok := v.(*batchState); ok && format == oldFormat {
		for i := range batch.Sessions {
			s := &batch.Sessions[i]
			s.KeepAlive, s.Messages, s.Detailed, s.Home, s.Debts, s.IDTail = 0, [2]uint64{}, false, 0, limit.Debts{}, 0
		}
	}
	b, _ := encoding.Marshal(v) // plain data
	defer clear(b)
	return append([]byte{format}, b...)
}

func decodeMessage(b []byte, v any) error {
	switch {
	case len(b) == 0:
		return errors.New("empty message")
	case b[0] != formatVersion && b[0] != oldFormat:
		return fmt.Errorf("state format %d is unknown; this release reads %d and %d", b[0], oldFormat, formatVersion)
	}
	return strict.Unmarshal(b[1:], v)
}

func describeSession(id uint64, i session.Info, listener string) sessionState {
	return sessionState{
		ID: id, Key: i.Key, ClientID: i.ClientID, Tenant: i.Tenant, Cluster: i.Place.Cluster, Node: i.Place.Node,
		Away: i.Away, StandbyOf: i.StandbyOf, Remote: i.Remote, Since: i.Since.UnixNano(), Begun: i.Begun, Index: i.Index,
		Listener: listener, Version: i.Version, MaxPacket: i.MaxPacket, Clean: i.Clean, DelayedWill: i.DelayedWill,
		Username: i.Username, KeepAlive: i.KeepAlive, Detailed: i.Detailed, Home: i.Home, IDTail: i.IDTail,
	}
}

func (s *sessionState) toInfo(listener uint8) session.Info {
	return session.Info{
		Key: s.Key, ClientID: s.ClientID, Tenant: s.Tenant, Place: session.Place{Cluster: s.Cluster, Node: s.Node},
		Away: s.Away, StandbyOf: s.StandbyOf, Remote: s.Remote, Since: time.Unix(0, s.Since), Begun: s.Begun, Index: s.Index,
		Listener: listener, Version: s.Version, MaxPacket: s.MaxPacket, Clean: s.Clean, DelayedWill: s.DelayedWill,
		Username: s.Username, KeepAlive: s.KeepAlive, Detailed: s.Detailed, Home: s.Home, IDTail: s.IDTail,
	}
}

func (s *sessionState) validateStreams() error {
	err := errors.Join(s.Relay[0].Framer.Validate(), s.Relay[1].Framer.Validate())
	if err == nil && s.WebSocket != nil {
		return s.WebSocket.Validate()
	}
	return err
}

// countBuffered returns about how many bytes of the two streams the state holds.
func (s *sessionState) countBuffered() (n int) {
	for _, d := range s.Relay {
		n += len(d.Source.Held) + len(d.Source.Unread) + len(d.Source.TLS)
	}
	if s.WebSocket != nil {
		n += len(s.WebSocket.Input) + len(s.WebSocket.Packet)
	}
	if s.Tap != nil {
		n += len(s.Tap.Partial[0]) + len(s.Tap.Partial[1])
		for _, r := range s.Tap.Waiting {
			n += int(r.Bytes)
		}
	}
	return n
}

func (b *batchState) wipeKeys() {
	for i := range b.Sessions {
		for _, d := range b.Sessions[i].Relay {
			clear(d.Source.TLS)
		}
	}
}
