package fsm

import (
	"encoding/binary"
	"iter"
)

// MaxOtherHomes is how many further tenants the record of one device key has room for. The last place is kept for a
// device that no rule leads to a cluster: the others find their cluster by their rule, and their node by the ring.
const MaxOtherHomes = 16

// TenantHome is where the device of one tenant is recorded.
type TenantHome struct {
	Tenant  Tenant    // unknown for an unclaimed home: see tenant_unclaimed.go
	Cluster ClusterID // may have been removed
	Node    NodeID
}

// OtherHomes lists the devices of further tenants that use the key of a record. It is a string of fixed-size entries,
// so that records stay comparable.
type OtherHomes string

const homeBytes = tenantBytes + 4 + 4

// Len returns the number of homes.
func (o OtherHomes) Len() int { return len(o) / homeBytes }

// All yields the homes with their positions.
func (o OtherHomes) All() iter.Seq2[int, TenantHome] {
	return func(yield func(int, TenantHome) bool) {
		for i := range o.Len() {
			if !yield(i, o.at(i)) {
				return
			}
		}
	}
}

func (o OtherHomes) at(i int) TenantHome {
	b := []byte(o[i*homeBytes:][:homeBytes])
	cluster, node := binary.BigEndian.Uint32(b[tenantBytes:]), binary.BigEndian.Uint32(b[tenantBytes+4:])
	return TenantHome{Tenant(b), ClusterID(cluster), NodeID(node)}
}

// with returns the list with h at position i, which may be Len.
func (o OtherHomes) with(i int, h TenantHome) OtherHomes {
	b := binary.BigEndian.AppendUint32(h.Tenant[:], uint32(h.Cluster))
	b = binary.BigEndian.AppendUint32(b, uint32(h.Node))
	return o[:i*homeBytes] + OtherHomes(b) + o[min(len(o), (i+1)*homeBytes):]
}

// firstHome is the position of the cluster and binding of the record itself, ahead of its OtherHomes.
const firstHome = -1

// findHome returns the position of a tenant's home in a record, d.Others.Len() if it has none. If the rules allow
// several, the most similar fingerprint wins: both tenants stay at home after their rule is removed.
func (t *Topology) findHome(d *Device, tenant Tenant) int {
	if !tenant.Known() || t.Features < FeaturesFourth {
		return firstHome
	}
	fixed := d.Origin == OriginAssigned || d.Pin != 0
	if d.Others == "" && (fixed || d.Cluster == 0 || d.Tenant.RuleHash() == tenant.RuleHash()) {
		return firstHome
	}
	if d.Others == "" && !d.Tenant.Known() && t.Features >= Level7 {
		return firstHome // see tenant_unclaimed.go
	}
	at, best := d.Others.Len(), 0
	if d.Cluster != 0 {
		best = t.rateHome(TenantHome{d.Tenant, d.Cluster, d.Binding}, tenant)
	}
	switch {
	case best > 0 && fixed:
		return firstHome
	case best > 0, fixed, d.Cluster == 0:
		at = firstHome
	}
	for i, h := range d.Others.All() {
		if rating := t.rateHome(h, tenant); rating > best && (!fixed || h.Tenant.Known()) {
			at, best = i, rating
		}
	}
	return at
}

// rateHome returns 0 for the home of another tenant, and otherwise more the more similar the fingerprints are.
func (t *Topology) rateHome(h TenantHome, tenant Tenant) int {
	if !h.Tenant.Known() {
		// Only a rule that asks for nothing but the key is sure to match the device that made the record.
		r := t.RuleOf(tenant)
		if targetOf(r).action == RuleCluster && !t.leadsTo(r, h) &&
			(r.Match.asksForEndpoint() || r.Match.asksForNames(t.Settings.Identity) || r.Match.Source != "") {
			return 0
		}
		return 1
	}
	if t.Separates(h.Tenant, tenant) {
		renamed := h.Tenant.RuleHash() != 0 && t.RuleOf(h.Tenant) == nil && t.leadsTo(t.RuleOf(tenant), h)
		if !renamed {
			return 0
		}
	}
	rating := 1
	for _, same := range [...]bool{
		h.Tenant.endpoint() == tenant.endpoint(), h.Tenant.names() == tenant.names(), h.Tenant.source() == tenant.source(),
	} {
		if same {
			rating += 2
		}
	}
	if h.Tenant.RuleHash() == tenant.RuleHash() {
		rating++
	}
	return rating
}

// leadsTo reports whether a rule sends devices to a home. r may be nil.
func (t *Topology) leadsTo(r *Rule, h TenantHome) bool {
	c := t.Cluster(targetOf(r).cluster)
	if c == nil || c.ID != h.Cluster {
		return false
	}
	n, bound := c.Node(h.Node)
	return r.Node == "" || !bound || n.Name == r.Node
}

// Owns reports whether the cluster and the nodes of a record are those of this tenant's device. Operators mean that
// device when they name the key.
func (t *Topology) Owns(d *Device, tenant Tenant) bool { return t.findHome(d, tenant) == firstHome }

// Narrow changes a record into what it says about the device of one tenant. A block holds for all tenants. other is
// false if the tenant owns the record, and full is true if the record has no room for the tenant.
func (t *Topology) Narrow(d *Device, tenant Tenant) (other, full bool) {
	at := t.findHome(d, tenant)
	if at == firstHome {
		return false, false
	}
	own := Device{Key: d.Key, Blocked: d.Blocked, BlockedUntil: d.BlockedUntil, Seen: d.Seen}
	if d.Blocked {
		own.Enforce, own.Pace, own.Version = d.Enforce, d.Pace, d.Version
	}
	if at == d.Others.Len() {
		full = !t.hasRoom(d.Others, tenant)
	} else if h := d.Others.at(at); t.ClusterByID(h.Cluster) != nil {
		own.Cluster, own.Binding, own.Tenant, own.Origin = h.Cluster, h.Node, h.Tenant, OriginPlaced
	}
	*d = own
	return true, full
}

func (t *Topology) hasRoom(o OtherHomes, tenant Tenant) bool {
	return o.Len() < MaxOtherHomes-1 || o.Len() < MaxOtherHomes && targetOf(t.RuleOf(tenant)).action != RuleCluster
}

// fitsTenants reports whether a row of a snapshot has tenants that bindings can have written.
func (t *Topology) fitsTenants(r row) bool {
	for _, h := range r.others.All() {
		unclaimed := h.Tenant == Tenant{} && t.Features >= Level7
		if !h.Tenant.Known() && !unclaimed || h.Cluster == 0 || h.Cluster > t.lastCluster || h.Node > t.lastNode {
			return false
		}
	}
	return r.others.Len() <= MaxOtherHomes && (r.tenant.Known() || r.tenant == Tenant{})
}

// hasTenants reports whether the row needs the bytes of appendTenants.
func (r *row) hasTenants() bool { return r.tenant.Known() || r.others != "" }

// appendTenants appends the tenant of a row, the number of other homes and these homes.
func (r *row) appendTenants(dst []byte) []byte {
	return append(append(append(dst, r.tenant[:]...), byte(r.others.Len())), r.others...)
}

// tenantsHead is the part of the bytes of appendTenants that tenantsSize reads.
const tenantsHead = tenantBytes + 1

func tenantsSize(b []byte) int { return tenantsHead + int(b[tenantBytes])*homeBytes }

// readTenants reads the bytes of appendTenants and returns how many they are.
func (r *row) readTenants(b []byte) int {
	size := tenantsSize(b)
	r.tenant, r.others = Tenant(b), OtherHomes(b[tenantsHead:size])
	return size
}
