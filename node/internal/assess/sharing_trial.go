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

// tryShares logs in at all members of the topics that the commands share. A dry run also tries the other topics at the clusters
// that the gateways will reach differently. That never blocks, because the change may be needed for the devices.
func (t *Tally) tryShares(ctx context.Context, commands []fsm.Command) {
	try, after := t.assessor.o.TryShare, t.after.topo
	if try == nil {
		return
	}
	found := make([][]client.Finding, len(after.SharedTopics))
	var running sync.WaitGroup
	for i, s := range after.SharedTopics {
		share := &fsm.PutSharedTopic{Filter: s.Filter, Clusters: s.Clusters, Credential: s.Credential}
		isNamed := slices.ContainsFunc(commands, func(c fsm.Command) bool {
			put, ok := c.(*fsm.PutSharedTopic)
			return ok && put.Filter == s.Filter
		})
		if !isNamed {
			if share.Clusters = t.listNewLogins(s); !t.DryRun || len(share.Clusters) == 0 {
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
