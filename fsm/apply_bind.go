package fsm

import "slices"

// bindBatch applies the bindings of one command and counts what becomes of them.
type bindBatch struct {
	tables  *Tables
	topo    *Topology
	index   uint64
	byRule  bool
	revokes bool // unknown devices are refused, so a binding makes no record
	res     Result
}

func (t *Tables) applyBind(index uint64, c *Bind) Result {
	topo := t.topo.Load()
	batch := bindBatch{tables: t, topo: topo, index: index, byRule: c.ByRule}
	// Entries from before the first level are judged as they were then, or tables that begin with them would differ.
	batch.revokes = topo.Features >= FeaturesFirst && topo.Settings.Unknown.Kind == PolicyRefuse && !c.ByRule
	var hashes [warmGroup]uint64
	tenants := c.Tenants
	for group := range slices.Chunk(c.Bindings, warmGroup) {
		for i := range group {
			hashes[i] = t.devices.key.of(bytesOf(group[i].Key))
		}
		t.devices.warm(hashes[:len(group)])
		for i := range group {
			var tenant Tenant
			if len(tenants) >= tenantBytes {
				tenant, tenants = Tenant(tenants), tenants[tenantBytes:]
			}
			batch.applyBinding(&group[i], tenant, hashes[i])
		}
	}
	return batch.res
}

// applyBinding writes one binding into the home of its tenant. hash is that of its key.
func (x *bindBatch) applyBinding(b *Binding, tenant Tenant, hash uint64) {
	l := x.tables.devices.locate(hash, b.Key)
	r, d := l.row, l.row.device(b.Key)
	at := x.topo.findHome(&d, tenant)
	reclaimed := false // the device of an unclaimed home has turned up
	if at == firstHome {
		x.bindRow(&r, b, tenant, l.at < 0)
		x.topo.keepUnclaimedHome(&l.row, &r)
	} else if _, full := x.topo.Narrow(&d, tenant); full {
		x.res.Full++
	} else {
		own := row{cluster: d.Cluster, binding: d.Binding, tenant: d.Tenant, flags: r.flags & flagBlocked}
		before := own
		if x.bindRow(&own, b, tenant, d.Cluster == 0); own != before {
			r.others = r.others.with(at, TenantHome{own.tenant, own.cluster, own.binding})
			r.setSeen(x.topo.Day) // and no new version: the device that operators mean has not changed
			reclaimed = at < l.row.others.Len() && !l.row.others.at(at).Tenant.Known()
		}
	}
	if r != l.row {
		x.topo.keepSessions(&l.row, &r, 0)
		if at == firstHome && x.topo.hasForeignSession(&l.row, tenant) {
			r.sessions = r.sessions.with(0, StoredSession{})
		}
		if reclaimed && r.isPlaced() {
			x.tables.promoteHome(&r, at, x.index)
		} else if split, found := x.topo.findSplitHome(&r); found {
			x.tables.promoteHome(&r, split, x.index)
		}
		x.tables.devices.write(l, b.Key, r)
	}
}

// bindRow puts a binding into a row, unless it is stale or the row keeps its own.
func (x *bindBatch) bindRow(old *row, b *Binding, tenant Tenant, isNew bool) {
	res, r := &x.res, *old
	cluster := x.topo.ClusterByID(b.Cluster)
	if cluster == nil || !b.Key.Valid() {
		res.Bind.Stale++
		return
	}
	node, member := cluster.Node(b.Node)
	placed := r.pin == 0 && r.origin() != OriginAssigned
	if x.byRule && placed && r.binding != b.Node && !node.Leaving() {
		r.binding = 0 // the rule counts more than what was recorded earlier
		if r.cluster != b.Cluster {
			r.cluster = 0
		}
	}
	if !member || r.flags&flagBlocked != 0 || r.cluster != 0 && r.cluster != b.Cluster {
		res.Bind.Stale++
		return
	}
	if home, member := cluster.Node(r.binding); member && (!home.Leaving() || node.Leaving()) {
		if placed && tenant.Known() && tenant.Updates(r.tenant) {
			old.tenant = tenant
		}
		res.Bind.Kept++
		return
	}
	limit := int(cluster.Spec.MaxDevices)
	switch {
	case node.Leaving(), r.cluster == 0 && x.revokes: // the node was drained or the record removed since the CONNECT
		res.Bind.Stale++
		return
	case r.cluster == 0 && limit > 0 && x.tables.devices.counts.of(b.Cluster) >= limit:
		res.Full++
		return
	case isNew:
		res.Bind.Created++
	case old.binding != 0:
		res.Bind.Replaced++
	default:
		res.Bind.Bound++
	}
	if r.cluster == 0 {
		r.cluster = b.Cluster
		r.setOrigin(OriginPlaced)
	}
	if r.moved.By != 0 {
		r.noteArrival(Place{b.Cluster, b.Node})
		x.tables.bindMoved(&r, old.cluster)
	}
	if placed && tenant.Known() {
		r.tenant = tenant
	}
	r.binding, r.version = b.Node, x.index
	r.setSeen(x.topo.Day)
	*old = r
}
