package assess

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// tryShares logs in at all members of the topics that the commands share. It also tries the other topics at the clusters
// that the gateways will reach differently. That never blocks, because the change may be needed for the devices.
func (t *Tally) tryShares(ctx context.Context, stage *fsm.Rehearsal, commands []fsm.Command) {
	try := t.assessor.o.TryShare
	if try == nil {
		return
	}
	after := t.discoverMembers(ctx, stage)
	found := make([][]client.Finding, len(after.SharedTopics))
	var running sync.WaitGroup
	for i, s := range after.SharedTopics {
		share := &fsm.PutSharedTopic{Filter: s.Filter, Clusters: s.Clusters, Credential: s.Credential}
		isNamed := slices.ContainsFunc(commands, func(c fsm.Command) bool {
			put, ok := c.(*fsm.PutSharedTopic)
			return ok && put.Filter == s.Filter
		})
		if !isNamed {
			if share.Clusters = t.listNewLogins(s); len(share.Clusters) == 0 {
				continue
			}
		}
		running.Go(func() {
			for _, f := range try(ctx, after, share) {
				f.Blocks = f.Blocks && isNamed
				found[i] = append(found[i], f)
			}
		})
	}
	running.Wait()
	t.predicted = append(t.predicted, slices.Concat(found...)...)
}

// discoverMembers returns the later topology with the nodes of the new clusters that shared topics join.
func (t *Tally) discoverMembers(ctx context.Context, stage *fsm.Rehearsal) *fsm.Topology {
	after := t.after.topo
	updates := make([]fsm.UpdateNodes, len(after.Clusters))
	var running sync.WaitGroup
	for i, c := range after.Clusters {
		joins := func(s *fsm.SharedTopic) bool { return slices.Contains(t.listNewLogins(s), c.Name) }
		if len(c.Nodes) == 0 && slices.ContainsFunc(after.SharedTopics, joins) {
			running.Go(func() { updates[i] = fsm.UpdateNodes{Cluster: c.Name, Upsert: t.assessor.o.Discover(ctx, c.Spec)} })
		}
	}
	running.Wait()
	for i := range updates {
		if len(updates[i].Upsert) > 0 {
			_ = stage.Try(&updates[i]) // TryShare reports a cluster without nodes
		}
	}
	return stage.Topology()
}

// listNewLogins returns the clusters at which the change could break the login of a running shared topic.
func (t *Tally) listNewLogins(s *fsm.SharedTopic) (names []fsm.ClusterName) {
	for _, c := range t.after.topo.Clusters {
		old := t.before.topo.ClusterByID(c.ID)
		if s.Stopped == "" && c.Name.In(s.Clusters) && (old == nil || !isReachedAlike(&old.Spec, &c.Spec)) {
			names = append(names, c.Name)
		}
	}
	return names
}

func isReachedAlike(a, b *fsm.ClusterSpec) bool {
	return a.Channel == b.Channel && a.Port == b.Port && a.ProxyProtocol == b.ProxyProtocol && a.NodesShare() == b.NodesShare() &&
		reflect.DeepEqual(a.TLS, b.TLS) && maps.Equal(a.Addresses, b.Addresses)
}
