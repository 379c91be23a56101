package fsm

import (
	"cmp"
	"errors"
	"slices"
)

// Place is a broker that can hold a session. Node 0 is any node of a cluster that shares sessions.
type Place struct {
	Cluster ClusterID `cbor:"1,keyasint,omitempty"`
	Node    NodeID    `cbor:"2,keyasint,omitempty"`
}

// SessionOwner names the device of a session. The zero Tenant is the device that operators mean by the key.
type SessionOwner struct {
	Key      DeviceKey `cbor:"1,keyasint"`
	Tenant   Tenant    `cbor:"2,keyasint,omitzero"`
	ClientID string    `cbor:"3,keyasint,omitempty"`
}

// ErrMessagesKept says why a switch is not confirmed yet: an application's message to a group has reached some brokers,
// and a gateway still keeps it for a former place of the session.
var ErrMessagesKept = errors.New("a gateway still keeps a message for the old broker")

// MaxLeftPlaces is how many former places of a session are remembered.
const MaxLeftPlaces = 8

// MaxOutdatedBytes bounds LeftPlace.Outdated.
const MaxOutdatedBytes = 512

// LeftPlace is a former place of a session.
type LeftPlace struct {
	Place
	Outcome  CarryOutcome
	Retained RetainedOutcome
	// Outdated has digests of the retained messages that the next place had from earlier times. It exists only with
	// RetainedFailed, and tells these values from those published after the switch.
	Outdated string
	// Marker names a message that a carry has left unacknowledged there, behind the queue. It is zero unless the device
	// has acknowledged all that the broker sent it since. The next carry can then go on with that proof.
	Marker uint32
	// Crossed says that shared topics owe this session nothing more: all messages from before the device subscribed at
	// its next place have crossed. It exists only while the session waits.
	Crossed bool
}

// StoredSession says where the brokers keep the session of a device. A move changes the device's home, and leaves this
// alone: the session follows at the device's next CONNECT.
type StoredSession struct {
	At       Place       // where messages for the device are published; zero if it has no session
	Clean    bool        // the session ends with its connection, so only retained messages are at At
	Complete bool        // all its subscriptions are known
	Left     []LeftPlace // oldest first
	Presumed bool        // no gateway has seen the device at At
	Login    LoginDigest // that At has accepted

	notesOnly bool // see carry_notes.go
	set       setID
	serials   serials
	gap       bool // a gateway saw a subscription that it could not note, so stated ones do not complete the set
	phase     sessionPhase
	revert    MoveID // the revert that changed the home last; a move in the forward direction has its MoveMark
}

// sessionPhase says how a session relates to the last change of its device's home.
type sessionPhase uint8

const (
	phaseSettled  sessionPhase = 0 // it did not have to follow
	phaseDue      sessionPhase = 1 // it follows at the next CONNECT
	phaseSwitched sessionPhase = 2 // it has followed, and the last of Left says how that went
	phaseRefused  sessionPhase = 3 // it is due, but its broker refused the last login that arrived elsewhere; Level7
)

func (s *StoredSession) isDue() bool { return s.phase == phaseDue || s.phase == phaseRefused }

// IsWithheld reports whether the session stays at At because that broker refused the last login that arrived elsewhere.
func (s *StoredSession) IsWithheld() bool { return s.phase == phaseRefused }

// CarriesSessions reports whether any cluster carries sessions.
func (t *Topology) CarriesSessions() bool { return t.carrying > 0 }

// countCarrying adds n to the number of clusters that carry sessions, if c is one. c may be nil.
func (t *Topology) countCarrying(c *Cluster, n int) {
	if c != nil && c.Spec.CarrySessions {
		t.carrying += n
	}
}

// CarriesFrom reports whether sessions follow a device out of the cluster at. A standby inherits the setting for
// devices whose home is elsewhere.
func (t *Topology) CarriesFrom(at, home ClusterID) bool {
	c := t.byID[at]
	if c == nil || c.Spec.CarrySessions {
		return c != nil
	}
	return at != home && slices.ContainsFunc(t.Clusters, func(user *Cluster) bool {
		return user.Spec.CarrySessions && user.Spec.Standby == c.Name
	})
}

// SharesSessions reports whether a session at one place is also at the other. Two clusters can name the same brokers.
func (t *Topology) SharesSessions(a, b Place) bool {
	first, second := t.byID[a.Cluster], t.byID[b.Cluster]
	if a == b || first == nil || second == nil {
		return a == b
	}
	if first == second && first.sharesSessions() {
		return true
	}
	for _, m := range first.nodesSharing(a.Node) {
		for _, n := range second.nodesSharing(b.Node) {
			if m.Address != "" && m.Address == n.Address {
				return true
			}
		}
	}
	return false
}

func (c *Cluster) sharesSessions() bool { return c.Spec.NotSticky || c.Spec.NodesShare() }

// nodesSharing returns the members that have the sessions of a node.
func (c *Cluster) nodesSharing(id NodeID) []Node {
	if c.sharesSessions() {
		return c.Nodes
	}
	if n, ok := c.Node(id); ok {
		return []Node{n}
	}
	return nil
}

// ResolvePlace returns a member that has the sessions of a place: its own node, or one that is up and shares them. The
// cluster is nil if there is none.
func (t *Topology) ResolvePlace(p Place) (*Cluster, Node) {
	c := t.byID[p.Cluster]
	if c == nil {
		return nil, Node{}
	}
	best, _ := c.Node(p.Node)
	for _, n := range c.nodesSharing(p.Node) {
		if best.ID == 0 || best.State != NodeUp && n.State == NodeUp && n.Address != "" {
			best = n
		}
	}
	if best.ID == 0 {
		return nil, Node{}
	}
	return c, best
}

// canCarry reports whether a place still exists, and sessions follow the devices of a home out of it.
func (t *Topology) canCarry(from Place, home ClusterID) bool {
	return t.CarriesFrom(from.Cluster, home) && len(t.byID[from.Cluster].nodesSharing(from.Node)) > 0
}

// homeAt returns the home of a tenant. Slot 0 is the record's own, and its OtherHomes follow.
func (r *row) homeAt(slot int) Place {
	if slot == 0 {
		return Place{r.cluster, cmp.Or(r.pin, r.binding)}
	}
	h := r.others.at(slot - 1)
	return Place{h.Cluster, h.Node}
}

// findSlot returns the slot of a tenant. ok is false if the record has no home for it.
func (t *Topology) findSlot(r *row, tenant Tenant) (slot int, ok bool) {
	d := r.device("")
	slot = t.findHome(&d, tenant) - firstHome
	return slot, slot <= r.others.Len() && (slot > 0 || !t.hasForeignSession(r, tenant))
}

// hasForeignSession reports whether a record without a cluster, which any tenant can take, may still have the session
// of another one.
func (t *Topology) hasForeignSession(r *row, tenant Tenant) bool {
	switch {
	case r.cluster != 0 || r.sessions == "" || !tenant.Known():
		return false
	case r.tenant.Known():
		return t.Separates(r.tenant, tenant)
	}
	return slices.ContainsFunc(t.Rules.List(), func(rule Rule) bool {
		return rule.Action == RuleCluster && !rule.Match.AsksOnlyForKey(t.Settings.Identity)
	})
}

// sessionAt returns the session of a slot. A device that has not connected since the setting was turned on is presumed
// to have one at its home.
func (t *Topology) sessionAt(r *row, slot int) StoredSession {
	s := r.sessions.at(slot)
	if s.At.Cluster == 0 || s.notesOnly {
		if home, known := t.findBroker(r.homeAt(slot)); known {
			return t.presumeSession(home, s)
		}
	}
	if s.notesOnly {
		return StoredSession{}
	}
	return s
}

// findBroker returns where a home that carries sessions would keep one. A device that was imported, and has not
// connected since, has no node. From Level7 on, that does not matter if its cluster has only one place for sessions.
func (t *Topology) findBroker(home Place) (_ Place, known bool) {
	switch c := t.byID[home.Cluster]; {
	case c == nil || !c.Spec.CarrySessions:
		return home, false
	case home.Node != 0 || c.Spec.NotSticky:
		return home, true
	case len(c.Nodes) == 1:
		return Place{c.ID, c.Nodes[0].ID}, t.Features >= Level7
	default:
		return home, t.Features >= Level7 && c.Spec.NodesShare()
	}
}

// findSession returns the session of a device and the cluster of its home.
func (t *Topology) findSession(devices *deviceTable, key DeviceKey, tenant Tenant) (StoredSession, ClusterID) {
	r, _ := devices.get(key)
	slot, ok := t.findSlot(&r, tenant)
	if !ok {
		return StoredSession{}, 0
	}
	return t.sessionAt(&r, slot), r.homeAt(slot).Cluster
}

// StoredSession returns what is known about the session of a device.
func (t *Tables) StoredSession(key DeviceKey, tenant Tenant) StoredSession {
	s, _ := t.Topology().findSession(t.rows.Load(), key, tenant)
	return s
}

// SessionPlace returns where messages for a device must be published so that they follow it. ok is false if they
// would not: the place does not carry sessions, or the message is not retained and no session would keep it.
func (t *Tables) SessionPlace(key DeviceKey, retain bool) (at Place, ok bool) {
	topo := t.Topology()
	s, home := topo.findSession(t.rows.Load(), key, Tenant{})
	return s.At, (retain || !s.Clean) && topo.canCarry(s.At, home)
}

// VisibleIndex returns an index that covers everything the caller has read. Unlike Index, it waits for a running Apply.
func (t *Tables) VisibleIndex() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.index
}

// SessionSources returns the places from which a device that connects at to has something to fetch, oldest first.
func (t *Tables) SessionSources(key DeviceKey, tenant Tenant, to Place) (sources []Place) {
	topo := t.Topology()
	s, home := topo.findSession(t.rows.Load(), key, tenant)
	add := func(p Place) {
		if !topo.SharesSessions(p, to) && topo.canCarry(p, home) {
			sources = append(sources, p)
		}
	}
	for _, l := range s.Left {
		if l.Outcome.Waiting() {
			add(l.Place)
		}
	}
	add(s.At)
	return sources
}

// Outcome sums up what became of the session since the last change of its device's home.
func (s *StoredSession) Outcome() (CarryOutcome, RetainedOutcome) {
	last := LeftPlace{Outcome: CarryNotNeeded}
	switch {
	case s.phase == phaseRefused:
		return CarryRefused, 0
	case s.phase == phaseDue && !s.Clean:
		return CarryDue, 0
	case s.phase == phaseDue:
		last.Outcome = CarryNoSession
	case s.At.Cluster == 0:
		last.Outcome = CarryAbandoned
	case s.phase == phaseSwitched && len(s.Left) > 0:
		last = s.Left[len(s.Left)-1]
	}
	if i := slices.IndexFunc(s.Left, func(l LeftPlace) bool { return l.Outcome.Waiting() }); i >= 0 {
		last.Outcome = s.Left[i].Outcome
	}
	return last.Outcome, s.sumUpRetained(last.Retained)
}

// ReachesRetained reports whether the channel of a cluster reaches the retained messages of all its nodes.
// c may be nil.
func (c *Cluster) ReachesRetained() bool {
	if c == nil {
		return false
	}
	ch := &c.Spec.Channel
	return ch.Kind != ChannelNone &&
		(ch.Kind != ChannelMQTT || ch.URL == "" || len(c.Nodes) == 1 || c.Spec.NodesShare())
}
