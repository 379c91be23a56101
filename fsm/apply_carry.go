package fsm

import (
	"slices"
	"unicode/utf8"
)

// KindNoteSessions is the kind of [NoteSessions].
const KindNoteSessions Kind = 35

// NoteSessions records what gateways saw of the sessions of devices. It skips devices without a record, and changes no
// version: an operator's conditional write must not fail because a device subscribed.
type NoteSessions struct {
	Changes []SessionChange `cbor:"1,keyasint"`
}

// SessionChange is what happened to one session. Its parts take effect in the order of the fields.
type SessionChange struct {
	Owner SessionOwner `cbor:"1,keyasint"`
	// At is where the device is connected. Subscriptions count only while the session is there.
	At Place `cbor:"2,keyasint,omitzero"`
	// Connect says that At accepted a CONNECT. The session is there from now on, and its former place waits.
	Connect bool `cbor:"3,keyasint,omitempty"`
	Clean   bool `cbor:"4,keyasint,omitempty"` // with Connect: the session ends with the connection
	// Reset says that the session has no subscriptions, and Incomplete that it may have some that nobody noted.
	Reset       bool           `cbor:"5,keyasint,omitempty"`
	Incomplete  bool           `cbor:"6,keyasint,omitempty"`
	Unsubscribe []string       `cbor:"7,keyasint,omitempty"`
	Subscribe   []Subscription `cbor:"8,keyasint,omitempty"`
	// Left is a former place. It gets those of Outcome and Retained that are not zero.
	Left     Place           `cbor:"9,keyasint,omitzero"`
	Outcome  CarryOutcome    `cbor:"10,keyasint,omitempty"`
	Retained RetainedOutcome `cbor:"11,keyasint,omitempty"`
	Outdated []byte          `cbor:"12,keyasint,omitempty"` // with RetainedFailed
	// From is where the gateway's tables had the session when the device connected. If a third place has it by now, the
	// gateway acted on outdated tables, and the change does nothing. Zero sets no condition. It needs Level7.
	//
	// Without Connect, CarryRefused for Left equal to From says that the session stays there for that reason.
	From Place `cbor:"13,keyasint,omitzero"`

	// The other fields need Level7 too.

	// Copied has got copies of the device's retained messages. Unless the session is there, it becomes a former place.
	Copied Place `cbor:"14,keyasint,omitzero"`
	// Login is that of the CONNECT, with Connect.
	Login LoginDigest `cbor:"15,keyasint,omitempty"`
	// Marker replaces LeftPlace.Marker, with an Outcome.
	Marker uint32 `cbor:"16,keyasint,omitempty"`
	// Crossed sets LeftPlace.Crossed for all former places, if the session is at At.
	Crossed bool `cbor:"17,keyasint,omitempty"`
}

// DropLevel7 clears the fields that earlier feature levels do not have.
func (c *SessionChange) DropLevel7() {
	c.From, c.Copied, c.Login, c.Marker, c.Crossed = Place{}, Place{}, 0, 0, false
}

func (c SessionChange) needsLevel7() bool {
	return c.From != Place{} || c.Copied != Place{} || c.Login != 0 || c.Marker != 0 || c.Crossed
}

// Kind implements Command.
func (*NoteSessions) Kind() Kind { return KindNoteSessions }

func (c *NoteSessions) features() Features {
	if slices.ContainsFunc(c.Changes, SessionChange.needsLevel7) {
		return Level7
	}
	return FeaturesFourth
}

// Validate implements Command.
func (c *NoteSessions) Validate() error {
	if len(c.Changes) == 0 || len(c.Changes) > MaxBatch {
		return invalid("changes", "1 to %d in one batch", MaxBatch)
	}
	for i := range c.Changes {
		if err := c.Changes[i].Validate(); err != nil {
			return err
		}
	}
	return nil
}

// Validate reports why a change cannot be part of a command.
func (c *SessionChange) Validate() error {
	switch {
	case !c.Owner.Key.Valid() || !utf8.ValidString(c.Owner.ClientID):
		return invalid("owner", "needs a device key, and a client identifier in UTF-8")
	case c.Outcome != 0 && !c.Outcome.Valid(), c.Retained > RetainedTooLarge, len(c.Outdated) > MaxOutdatedBytes:
		return invalid("outcome", "is not known")
	case c.Size() > MaxCommandBytes/4:
		return invalid("subscribe", "no more than %d bytes in one change", MaxCommandBytes/4)
	case slices.ContainsFunc(c.Subscribe, func(s Subscription) bool { return !isStorableFilter(s.Filter) }),
		slices.ContainsFunc(c.Unsubscribe, func(filter string) bool { return !isStorableFilter(filter) }):
		return invalid("filter", "must be UTF-8 and not empty")
	}
	return nil
}

// Size returns an upper bound of the bytes that the change takes in a command.
func (c *SessionChange) Size() int {
	const perChange, perFilter = 96, 16
	size := perChange + len(c.Owner.Key) + len(c.Owner.ClientID) + len(c.Outdated)
	if c.needsLevel7() {
		size += 3 * perFilter
	}
	for _, s := range c.Subscribe {
		size += perFilter + len(s.Filter)
	}
	for _, filter := range c.Unsubscribe {
		size += perFilter + len(filter)
	}
	return size
}

func (t *Tables) applyNoteSessions(c *NoteSessions) (res Result) {
	if err := c.Validate(); err != nil {
		return refusal(err)
	}
	topo, index := t.topo.Load(), t.devices.sessions
	for i := range c.Changes {
		change := &c.Changes[i]
		edit, ok := topo.editSession(t.devices, change)
		if edit.overLimit {
			res.Full++
		}
		if !ok || !edit.changed {
			continue
		}
		if edit.session.set > index.last {
			index.addSet(edit.session.set, edit.set)
		}
		t.devices.put(change.Owner.Key, edit.row)
		res.Touched++
	}
	return res
}

// PreviewSession reports whether a change would alter the tables now, and whether its device has a record.
func (t *Tables) PreviewSession(c *SessionChange) (alters, recorded bool) {
	edit, ok := t.Topology().editSession(t.rows.Load(), c)
	return edit.changed, ok
}

// sessionEdit is a row after a SessionChange.
type sessionEdit struct {
	row                row
	session            StoredSession
	set                subscriptionSet // of the session, if the change has filters
	changed, overLimit bool
}

// editSession computes a change without writing it. ok is false if the device has no record.
func (t *Topology) editSession(devices *deviceTable, c *SessionChange) (e sessionEdit, ok bool) {
	r, known := devices.get(c.Owner.Key)
	slot, ok := t.findSlot(&r, c.Owner.Tenant)
	if !known || !ok {
		return e, false
	}
	e.row, e.session = r, t.sessionAt(&r, slot)
	s, home := &e.session, r.homeAt(slot)
	if c.From != (Place{}) && s.At != (Place{}) && !t.SharesSessions(s.At, c.From) && !t.SharesSessions(s.At, c.At) {
		return e, true
	}
	if !c.Connect && c.Outcome == CarryRefused && c.From == c.Left && t.SharesSessions(s.At, c.From) {
		s.phase = phaseRefused
	}
	exists, noted := t.byID[c.At.Cluster] != nil && t.knowsPlace(c.At), t.CarriesFrom(c.At.Cluster, home.Cluster)
	learns := exists && t.Features >= Level7
	if !noted && s.isEmpty() {
		if learns {
			e.editNotes(t, devices.sessions, slot, c)
		}
		return e, true
	}
	if c.Connect && exists {
		keeps := noted
		if learns {
			keeps = t.SharesSessions(s.At, c.At) || t.canCarry(s.At, home.Cluster)
		}
		s.noteLogin(c, t.SharesSessions(s.At, c.At))
		t.switchSession(s, c.At, home)
		t.followNode(s, c)
		if s.Clean = c.Clean; s.Clean || !keeps {
			s.clearSubscriptions(s.Clean && noted)
		}
	}
	if (noted || learns) && !s.Clean && t.SharesSessions(s.At, c.At) {
		e.changeSubscriptions(t, devices.sessions, c)
	}
	for i := range s.Left {
		l := &s.Left[i]
		l.Crossed = l.Crossed || c.Crossed && t.SharesSessions(s.At, c.At)
		if t.SharesSessions(l.Place, c.Left) {
			if c.Outcome != 0 && (l.Outcome.Waiting() || !c.Outcome.Waiting()) { // two connections may report in any order
				l.Outcome, l.Marker = c.Outcome, c.Marker
			}
			if c.Retained != 0 {
				l.Retained, l.Outdated = c.Retained, string(c.Outdated)
			}
		}
	}
	t.noteCopies(s, c.Copied)
	e.row.sessions = r.sessions.with(slot, *s)
	e.changed = e.row != r
	return e, true
}

// followNode notes the node that has a persistent session, among nodes that share sessions. Such a session usually ends
// with that node, so an operator must know it. Earlier levels note only the device's home.
func (t *Topology) followNode(s *StoredSession, c *SessionChange) {
	if cluster := t.byID[c.At.Cluster]; t.Features >= Level7 && c.Connect && !c.Clean && !cluster.Spec.NotSticky {
		s.At = c.At
	}
}

// switchSession makes to the place of a session.
func (t *Topology) switchSession(s *StoredSession, to, home Place) {
	switch {
	case s.At.Cluster == 0:
		s.At = to
	case t.SharesSessions(s.At, to):
		if s.At.Cluster != to.Cluster || to == home { // see followNode for the other nodes
			s.At = to
		}
		if s.isDue() && t.SharesSessions(to, home) {
			s.phase = phaseSettled
		} else if s.isDue() {
			s.phase = phaseDue
		}
	default:
		left := LeftPlace{Place: s.At, Outcome: CarryStarted}
		if s.Clean {
			left.Outcome = CarryNoSession
		}
		s.At, s.phase, s.Left = to, phaseSwitched, append(s.Left, left)
		if c := t.byID[home.Cluster]; c != nil && c.ID != to.Cluster && c.Spec.Standby != t.byID[to.Cluster].Name {
			s.phase = phaseDue // its home changed again during the CONNECT
		}
	}
	s.Left = slices.DeleteFunc(s.Left, func(l LeftPlace) bool { return t.SharesSessions(l.Place, to) })
	for i, l := range s.Left {
		if l.Outcome.Waiting() && !t.canCarry(l.Place, home.Cluster) && !t.mayReturn(l.Place) {
			s.Left[i].Outcome = CarryAbandoned
		}
	}
	if len(s.Left) > MaxLeftPlaces {
		oldest := max(0, slices.IndexFunc(s.Left, func(l LeftPlace) bool { return !l.Outcome.Waiting() }))
		s.Left = slices.Delete(s.Left, oldest, oldest+1)
	}
}

// mayReturn reports whether discovery removed the node of a place, and still expects it back.
func (t *Topology) mayReturn(p Place) bool {
	c := t.byID[p.Cluster]
	return c != nil && slices.ContainsFunc(c.Former, func(n FormerNode) bool { return n.ID == p.Node })
}

// keepSessions leaves the sessions of a record where they are while its homes change from old to r. revert is the move
// that is being reverted, if any.
func (t *Topology) keepSessions(old, r *row, revert MoveID) {
	if old.sessions == "" && t.carrying == 0 {
		return
	}
	for slot := range 1 + old.others.Len() {
		was, home := old.homeAt(slot), r.homeAt(slot)
		if was == home {
			continue
		}
		s := t.sessionAt(old, slot)
		if s.isEmpty() && old.sessions.at(slot).notesOnly { // the notes stay true, because the broker keeps the session
			continue
		}
		// A binding only follows its device: the switch may have been written first.
		bound := home.Node != 0 && revert == 0 && (was.Cluster == home.Cluster || s.At == home)
		switch {
		case t.SharesSessions(s.At, home):
			if s.isDue() || !bound {
				s.phase = phaseSettled
			}
			repinned := slot == 0 && r.pin != old.pin && t.Features >= Level7 // the device has not connected there yet
			if bound && !repinned || s.At.Cluster != home.Cluster {
				s.At = home
			}
		case t.CarriesFrom(s.At.Cluster, was.Cluster):
			if !bound || s.phase != phaseRefused {
				s.phase = phaseDue
			}
		default:
			s = StoredSession{Left: s.Left}
		}
		if !bound && !s.isEmpty() {
			s.revert = revert
		}
		r.sessions = r.sessions.with(slot, s)
	}
}

func (c *RemoveCluster) features() Features {
	if c.Force {
		return FeaturesFourth
	}
	return FeaturesFirst
}
