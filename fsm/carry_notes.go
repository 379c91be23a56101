package fsm

import "slices"

// From Level7 on, gateways note subscriptions also where no cluster carries sessions, so that they are known when the
// setting is turned on. Such an entry has notesOnly set. It says which subscriptions the device had at the broker of its
// last connection, and nothing about where its messages go: sessionAt hides it, and no count includes it.
//
// A clean session has such an entry only if it was away from home. It says where the device left its newest retained
// messages.

// NotedSession returns the place and the completeness of a device's noted subscriptions, whether or not that place
// carries sessions. The place is zero if nothing is noted.
func (t *Tables) NotedSession(key DeviceKey, tenant Tenant) (at Place, complete bool) {
	r, _ := t.rows.Load().get(key)
	slot, ok := t.Topology().findSlot(&r, tenant)
	if s := r.sessions.at(slot); ok && (!s.Clean || s.notesOnly) {
		return s.At, s.Complete
	}
	return Place{}, false
}

// NotedSubscriptions returns the subscriptions that gateways saw a broker grant to a device, and whether they are all.
func (t *Tables) NotedSubscriptions(o SessionOwner, at Place) (list []Subscription, complete bool) {
	devices, topo := t.rows.Load(), t.Topology()
	r, _ := devices.get(o.Key)
	slot, ok := topo.findSlot(&r, o.Tenant)
	s := r.sessions.at(slot)
	if !ok || s.Clean || !topo.SharesSessions(s.At, at) {
		return nil, false
	}
	set, ok := devices.sessions.findSet(s.set)
	if !ok { // a write has just replaced it
		return nil, false
	}
	return slices.DeleteFunc(set.withSerials(s.serials).expand(o), Subscription.isCancelled), s.Complete
}

// LastPlace returns where a device connected last. It is zero if nothing is noted, which usually means at its home.
// moved says that the place is neither in the device's cluster nor in its standby.
func (t *Tables) LastPlace(key DeviceKey) (at Place, moved bool) {
	topo := t.Topology()
	r, _ := t.rows.Load().get(key)
	at = r.sessions.at(0).At
	last, home := topo.byID[at.Cluster], topo.byID[r.cluster]
	return at, last != nil && last != home && (home == nil || home.Spec.Standby != last.Name)
}

// presumeSession returns the session of a device that has not connected since its home began to carry sessions. notes
// is its entry, which may have no place. Notes from another broker are only a part of what the home may have.
func (t *Topology) presumeSession(home Place, notes StoredSession) StoredSession {
	if notes.notesOnly && notes.Clean {
		notes = StoredSession{}
	}
	seen := notes.notesOnly && t.SharesSessions(notes.At, home)
	notes.At, notes.Presumed, notes.Complete, notes.notesOnly = home, !seen, notes.Complete && seen, false
	if !seen {
		notes.Login = 0
	}
	return notes
}

// editNotes applies a change at a place that does not carry sessions, for a device with no other record of its session.
func (e *sessionEdit) editNotes(t *Topology, index *sessionIndex, slot int, c *SessionChange) {
	old, s := e.row.sessions, &e.session
	*s = old.at(slot)
	switch home := e.row.homeAt(slot); {
	case c.Connect && c.Clean:
		*s = StoredSession{}
		if home.Cluster != 0 && home != (Place{Cluster: c.At.Cluster}) && !t.SharesSessions(home, c.At) {
			*s = StoredSession{At: c.At, Clean: true, notesOnly: true}
		}
	case c.Connect && (s.Clean || !t.SharesSessions(s.At, c.At)):
		*s = StoredSession{At: c.At, notesOnly: true}
	}
	if !s.Clean && t.SharesSessions(s.At, c.At) {
		t.followNode(s, c)
		s.noteLogin(c, true)
		e.changeSubscriptions(t, index, c)
	}
	e.row.sessions = old.with(slot, *s)
	e.changed = e.row.sessions != old
}

// upgradeSessions prepares the sessions of earlier levels for Level7. Those levels stopped noting where the setting was
// off, so what they left there may be outdated.
func (t *deviceTable) upgradeSessions(topo *Topology) {
	t.rewrite(func(r row) row {
		for slot, s := range r.sessions.decode() {
			if !topo.CarriesFrom(s.At.Cluster, r.homeAt(slot).Cluster) {
				s.clearSubscriptions(false)
				r.sessions = r.sessions.with(slot, s)
			}
		}
		return r
	})
	t.takeSerials()
}
