package fsm

// From Level7 on, gateways note subscriptions also where no cluster carries sessions, so that they are known when the
// setting is turned on. Such an entry has notesOnly set. It says which subscriptions the device had at the broker of its
// last connection, and nothing about where its messages go: sessionAt hides it, and no count includes it.

// NotedSession returns the place and the completeness of a device's noted subscriptions, whether or not that place
// carries sessions. The place is zero if nothing is noted.
func (t *Tables) NotedSession(key DeviceKey, tenant Tenant) (at Place, complete bool) {
	r, _ := t.rows.Load().get(key)
	slot, ok := t.Topology().findSlot(&r, tenant)
	if s := r.sessions.at(slot); ok && !s.Clean {
		return s.At, s.Complete
	}
	return Place{}, false
}

// presumeSession returns the session of a device that has not connected since its home began to carry sessions. notes
// is its entry, which may have no place. Notes from another broker are only a part of what the home may have.
func (t *Topology) presumeSession(home Place, notes StoredSession) StoredSession {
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
	switch {
	case c.Connect && c.Clean:
		*s = StoredSession{}
	case c.Connect && !t.SharesSessions(s.At, c.At):
		*s = StoredSession{At: c.At, notesOnly: true}
	}
	if t.SharesSessions(s.At, c.At) {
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
