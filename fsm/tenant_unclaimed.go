package fsm

// A record from before FeaturesFourth has no fingerprint. If a rule on the user name, the source or the endpoint leads
// a connection with its key elsewhere, nothing shows whether that is the recorded device or a second tenant.
//
// From Level7 on, the connection gets the record, because one device is the usual case. The old place stays in
// OtherHomes as an unclaimed home, one without a fingerprint. If another device with the key turns up and belongs
// there, it was recorded first. It then finds its node, and gets the record back.

// Shared reports whether another tenant uses the key. An unclaimed home does not count.
func (o OtherHomes) Shared() bool {
	for _, h := range o.All() {
		if h.Tenant.Known() {
			return true
		}
	}
	return false
}

func (r *row) isPlaced() bool { return r.cluster != 0 && r.pin == 0 && r.origin() != OriginAssigned }

// keepUnclaimedHome adds the home of old to r, if a connection that may be another tenant has just taken the record.
func (t *Topology) keepUnclaimedHome(old, r *row) {
	if t.Features < Level7 || !old.isPlaced() || old.tenant.Known() || !r.tenant.Known() || old.others != "" {
		return
	}
	if h := (TenantHome{Cluster: old.cluster, Node: old.binding}); t.rateHome(h, r.tenant) == 0 {
		r.others = r.others.with(0, h)
	}
}

// findSplitHome returns the position of the home that a record without a fingerprint should have as its own. Level 6
// stored the record's device there, as another tenant of itself.
func (t *Topology) findSplitHome(r *row) (at int, found bool) {
	if t.Features < Level7 || r.tenant.Known() || !r.isPlaced() {
		return 0, false
	}
	for i, h := range r.others.All() {
		if h.Tenant.Known() && t.ClusterByID(h.Cluster) != nil {
			return i, true
		}
	}
	return 0, false
}

// swapHomes makes one of the other homes the record's own. Each session stays with its home.
func (r *row) swapHomes(at int, index uint64) {
	h := r.others.at(at)
	r.others = r.others.with(at, TenantHome{r.tenant, r.cluster, r.binding})
	r.tenant, r.cluster, r.binding, r.version = h.Tenant, h.Cluster, h.Node, index
	if r.sessions != "" {
		first, other := r.sessions.at(0), r.sessions.at(at+1)
		r.sessions = r.sessions.with(0, other).with(at+1, first)
	}
}

// promoteHome is swapHomes for running tables. A move or a close order was meant for the previous home, so it ends.
func (t *Tables) promoteHome(r *row, at int, index uint64) {
	t.counts.leave(r)
	if r.flags&flagBlocked == 0 {
		r.setClose(CloseOrder{})
	}
	r.swapHomes(at, index)
}

// healSplitRecords gives each split record back to its device. It runs once, when Level7 comes into force.
func (t *Tables) healSplitRecords(topo *Topology, index uint64) {
	t.devices.rewrite(func(r row) row {
		if at, found := topo.findSplitHome(&r); found {
			t.promoteHome(&r, at, index)
		}
		return r
	})
}

// healSplitRecords does the same for a backup, whose records have lost their marks and close orders.
func (p *pinned) healSplitRecords() {
	p.devices.rewrite(func(r row) row {
		if at, found := p.topo.findSplitHome(&r); found {
			r.swapHomes(at, p.index)
		}
		return r
	})
}
