package adopt

import (
	"context"
	"regexp"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// applicationSet has the client identifiers of the applications that gateways connect to a cluster. Brokers tell
// sessions apart by the identifier alone, so the user does not matter.
type applicationSet map[string]bool

// brokerSuffix is what a gateway appends at the brokers if two applications have the same client identifier.
var brokerSuffix = regexp.MustCompile(`-[0-9a-f]{12}$`)

func (s applicationSet) has(brokerClientID string) bool {
	return len(s) > 0 && (s[brokerClientID] || s[brokerSuffix.ReplaceAllString(brokerClientID, "")])
}

// findApplications returns the stored and the connected applications whose listener lists the cluster.
func (a *Adopter) findApplications(ctx context.Context, cluster fsm.ClusterName) applicationSet {
	found := applicationSet{}
	for _, stored := range a.Tables.Topology().Applications {
		if cluster.In(stored.Clusters) {
			found[stored.ID.ClientID] = true
		}
	}
	for _, live := range a.ListApplications(ctx).Items {
		if slices.Contains(live.Clusters, string(cluster)) || slices.Contains(live.Clusters, string(fsm.AllClusters)) {
			found[live.ClientID] = true
		}
	}
	return found
}
