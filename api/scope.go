package api

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// scope lists the clusters whose devices a request may see or change. Only nil means no limit.
type scope []fsm.ClusterName

const wantClusters = "must list names of clusters; leave the key out to allow the whole fleet"

// parseScope reads the key "clusters" of a file. A key that is present but empty must not mean the whole fleet.
func parseScope(names []string, present bool) (s scope, ok bool) {
	for _, name := range names {
		if !fsm.ClusterName(name).Valid() {
			return nil, false
		}
		s = append(s, fsm.ClusterName(name))
	}
	return s, len(s) > 0 || names == nil && !present
}

// scopeFrom returns the clusters in which the caller has the role of the running operation.
func scopeFrom(ctx context.Context) scope { return infoFrom(ctx).scope }

// scopeForRole is for a parameter that needs a higher role than its operation. ok is false if the caller has that
// role nowhere.
func scopeForRole(ctx context.Context, role Role) (s scope, ok bool) {
	return infoFrom(ctx).grants.scopeFor(role)
}

func (s scope) limited() bool { return s != nil }

func (s scope) allows(cluster string) bool {
	return !s.limited() || slices.Contains(s, fsm.ClusterName(cluster))
}

func (s scope) allowsID(topo *fsm.Topology, id fsm.ClusterID) bool {
	c := topo.ClusterByID(id)
	return !s.limited() || c != nil && s.allows(string(c.Name))
}

// narrowDevice returns a record as the caller may see it, and false if it must look like a missing one.
func (s scope) narrowDevice(topo *fsm.Topology, d fsm.Device) (fsm.Device, bool) {
	if !s.limited() {
		return d, true
	}
	others := d.Others
	d.Others = ""
	if s.allowsID(topo, d.Cluster) {
		return d, true
	}
	for _, home := range others.All() { // another tenant was the first to use the key
		if home.Tenant.Known() && s.allowsID(topo, home.Cluster) {
			return fsm.Device{
				Key: d.Key, Cluster: home.Cluster, Binding: home.Node, Tenant: home.Tenant, Origin: fsm.OriginPlaced,
				Blocked: d.Blocked, BlockedUntil: d.BlockedUntil, Seen: d.Seen, Version: d.Version,
			}, true
		}
	}
	return fsm.Device{}, false
}

// grant is a role in some clusters. A token has one, and a person has one for each group.
type grant struct {
	role     Role
	clusters scope
}

type grants []grant

// scopeFor joins the clusters of only those grants that have at least this role, so that one grant's role never
// applies to another's clusters.
func (all grants) scopeFor(role Role) (s scope, ok bool) {
	s = scope{}
	for _, g := range all {
		if g.role >= role && !g.clusters.limited() {
			return nil, true
		} else if g.role >= role {
			s = append(s, g.clusters...)
		}
	}
	slices.Sort(s)
	return slices.Compact(s), len(s) > 0
}

// highestRoles returns the highest role in any cluster, and the highest one without a limit.
func (all grants) highestRoles() (anywhere, everywhere Role) {
	for _, g := range all {
		anywhere = max(anywhere, g.role)
		if !g.clusters.limited() {
			everywhere = max(everywhere, g.role)
		}
	}
	return anywhere, everywhere
}
