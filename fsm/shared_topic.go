package fsm

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// Limits of shared topics.
const (
	MaxSharedTopics      = 64
	MaxSharedFilterBytes = 1024
	MaxShareMembers      = 128
)

// The form of the client identifiers of shared topics.
const (
	shareClientPrefix = "turnout-share-"
	shareClientBytes  = 23 // all brokers accept that many
)

// SharedTopic is a topic filter whose messages the gateways copy between brokers. Those in a Topology are immutable.
type SharedTopic struct {
	Filter     string        `cbor:"1,keyasint"`
	Clusters   []ClusterName `cbor:"2,keyasint"`           // sorted names, or only AllClusters
	Credential string        `cbor:"3,keyasint,omitempty"` // reference to "user:password"; empty: that of each channel
	// ID is larger than that of every older shared topic, and stays through changes. It names the sessions at the brokers.
	ID      uint64        `cbor:"4,keyasint,omitempty"`
	Members []ShareMember `cbor:"5,keyasint,omitempty"` // the brokers that have confirmed the subscription
	Stopped string        `cbor:"6,keyasint,omitempty"` // why a gateway or a restore stopped the sharing; empty while it runs
	// ResumedClientID names the sessions that a restore has taken over from another installation. See [Topology.ShareClientID].
	ResumedClientID string `cbor:"7,keyasint,omitempty"`
	// Writes let the next gateway bring a broker's retained values up to date after an outage.
	Writes SharedWrites `cbor:"8,keyasint,omitempty"`
	// BackupClientID names the sessions of another installation, if a restore finds them in its backup and they are not in
	// use here. It is not stored, so only [Rebase.Inspect] sees it.
	BackupClientID string `cbor:"-"`
}

// ShareMember is what the next gateway must know of one broker of a shared topic.
type ShareMember struct {
	Leg Leg `cbor:"1,keyasint"`
	// Filled says that the broker has had the retained values of the others, and has missed none since.
	Filled bool `cbor:"2,keyasint,omitempty"`
	// Outdated says that the values of the others replace its own, because it is new or has missed some. Together with Filled,
	// it says that the broker has kept values which the others may have deleted.
	Outdated bool   `cbor:"3,keyasint,omitempty"`
	Missed   uint64 `cbor:"4,keyasint,omitempty"` // messages of other members that it did not get
	Dropped  uint64 `cbor:"5,keyasint,omitempty"` // its own messages that it dropped before a gateway fetched them
	// LossMillis is when messages were last lost here, in Unix milliseconds, and Loss says how.
	LossMillis int64  `cbor:"6,keyasint,omitempty"`
	Loss       string `cbor:"7,keyasint,omitempty"` // at most 512 bytes
	// Held counts the messages for the broker that only the gateway has, in its memory. They are lost if that gateway fails.
	Held uint64 `cbor:"8,keyasint,omitempty"`
	// AwayMicros is when its outage began, in Unix microseconds. It is 0 once a gateway has fetched its queue.
	AwayMicros int64 `cbor:"9,keyasint,omitempty"`
	// Unrecorded says that [SharedTopic.Writes] may lack writes for this broker: it has no room for them, or the broker is
	// away and the gateway has not written its last note.
	Unrecorded bool `cbor:"10,keyasint,omitempty"`
	// OnlyReceives says that the broker lacks MQTT 5, so its own messages do not cross.
	OnlyReceives bool `cbor:"11,keyasint,omitempty"`
	// SessionDrops is the broker's own count of the drops in the present session, as far as Dropped includes them.
	SessionDrops uint64 `cbor:"12,keyasint,omitempty"`
}

// PutSharedTopic shares a filter, or changes the clusters and the credential of a shared one. It ends a stop.
type PutSharedTopic struct {
	Filter     string        `cbor:"1,keyasint"`
	Clusters   []ClusterName `cbor:"2,keyasint,omitempty"` // empty: all
	Credential string        `cbor:"3,keyasint,omitempty"`
}

// RemoveSharedTopic ends the sharing of a filter.
type RemoveSharedTopic struct {
	Filter string `cbor:"1,keyasint"`
}

// NoteSharedTopic is written by the gateway that carries a shared topic. It replaces the members. It is not part of the
// history of changes.
type NoteSharedTopic struct {
	ID      uint64        `cbor:"1,keyasint"`
	Members []ShareMember `cbor:"2,keyasint,omitempty"`
	Stop    string        `cbor:"3,keyasint,omitempty"` // sets Stopped, unless it is empty; at most 512 bytes
	Writes  SharedWrites  `cbor:"4,keyasint,omitempty"` // replace those with the same topics
	Settled []string      `cbor:"5,keyasint,omitempty"` // topics whose writes are no longer needed
}

// Member returns the state of a leg, if it has joined.
func (s *SharedTopic) Member(leg Leg) (_ ShareMember, joined bool) {
	if i := slices.IndexFunc(s.Members, func(m ShareMember) bool { return m.Leg == leg }); i >= 0 {
		return s.Members[i], true
	}
	return ShareMember{Leg: leg}, false
}

// KeepLosses takes the higher counts and the later loss from the stored topic. A gateway may have begun to carry the topic
// before its tables had the last note of the previous one.
func (m *ShareMember) KeepLosses(s *SharedTopic) {
	stored, _ := s.Member(m.Leg)
	m.Missed, m.Dropped = max(m.Missed, stored.Missed), max(m.Dropped, stored.Dropped)
	if stored.LossMillis > m.LossMillis {
		m.LossMillis, m.Loss = stored.LossMillis, stored.Loss
	}
}

// SharedTopic finds a shared filter, nil if there is none.
func (t *Topology) SharedTopic(filter string) *SharedTopic {
	if i := slices.IndexFunc(t.SharedTopics, func(s *SharedTopic) bool { return s.Filter == filter }); i >= 0 {
		return t.SharedTopics[i]
	}
	return nil
}

// ShareClientID returns the client identifier of a shared topic at its brokers. It has 23 bytes, and differs between
// installations unless one has resumed the sessions of the other.
func (t *Topology) ShareClientID(s *SharedTopic) string {
	if s.ResumedClientID != "" {
		return s.ResumedClientID
	}
	sum := sha256.Sum256(fmt.Append(nil, t.Settings.ClusterID, " ", s.ID))
	return fmt.Sprintf("%s%x", shareClientPrefix, sum)[:shareClientBytes]
}

// Joins reports whether a leg belongs to one of the clusters of a shared topic.
func (t *Topology) Joins(s *SharedTopic, leg Leg) bool {
	c := t.ClusterByID(leg.Cluster)
	return c != nil && c.Name.In(s.Clusters)
}
