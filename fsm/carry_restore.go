package fsm

// mergeSessions replaces the sessions of a backup's records with the running ones. A restore does not take the brokers
// back in time: a place that a session has left would acknowledge its messages and lose them.
func (p *pinned) mergeSessions(running *deviceTable) {
	for s := (scan{table: p.devices}); s.load(); { // a copy of each page, so that its rows may change
		for i := range s.page.n() {
			b := s.page.record(i)
			saved, _ := recordRow(b)
			now, _ := running.get(keyIn(b))
			if r := p.takeSessions(saved, &now, running.sessions); r != saved {
				p.devices.put(keyIn(b), r)
			}
		}
	}
}

// takeSessions returns r with those sessions of now that are of the same tenants, and at places that the backup has.
func (p *pinned) takeSessions(r row, now *row, sets *sessionIndex) row {
	for slot, s := range now.sessions.decode() {
		if c, _ := p.topo.ResolvePlace(s.At); c == nil || slot > r.others.Len() {
			continue
		}
		a, b := r.tenantAt(slot), now.tenantAt(slot)
		if same := a == b || a.SameNames(b) && a.SameEndpoint(b) && !p.topo.Separates(a, b); !same {
			continue
		}
		set, found := sets.findSet(s.set)
		id, room := p.devices.sessions.findID(set, p.topo.Features)
		if s.set = id; !found || !room {
			s.clearSubscriptions(false)
			s.gap = p.topo.Features >= Level7
		} else if id > p.devices.sessions.last {
			p.devices.sessions.addSet(id, set)
		}
		r.sessions = r.sessions.with(slot, s)
	}
	return r
}

func (r *row) tenantAt(slot int) Tenant {
	if slot == 0 {
		return r.tenant
	}
	return r.others.at(slot - 1).Tenant
}
