package fleet

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// pair is two sessions with one client identifier and one device key at two nodes.
type pair struct {
	newer, older found
	closed       bool // the older one
}

// planDuplicates pairs the newest session of each device with every older one at another node. Older ones at the same node are left to
// the broker, which takes them over. The clocks of the gateways decide which is newer; if they say the same, the higher id is.
func planDuplicates(topo *fsm.Topology, sessions []found) []pair {
	type device struct{ key, clientID string }
	newest := map[device][]found{} // one for each tenant
	var pairs []pair
	for _, s := range slices.SortedFunc(slices.Values(sessions), func(a, b found) int { return byAge(&b, &a) }) {
		d := device{string(s.Key), string(s.ClientID)}
		i := slices.IndexFunc(newest[d], func(n found) bool { return !topo.Separates(n.Tenant, s.Tenant) })
		if i < 0 {
			newest[d] = append(newest[d], s)
		} else if n := newest[d][i]; n.Cluster != s.Cluster || n.Node != s.Node {
			pairs = append(pairs, pair{newer: n, older: s})
		}
	}
	slices.SortFunc(pairs, func(a, b pair) int {
		return cmp.Or(bytes.Compare(a.older.Key, b.older.Key), bytes.Compare(a.older.ClientID, b.older.ClientID), byAge(&a.older, &b.older))
	})
	return pairs
}

func byAge(a, b *found) int {
	return cmp.Or(cmp.Compare(a.Since, b.Since), cmp.Compare(a.id.gateway, b.id.gateway), cmp.Compare(a.id.number, b.id.number))
}
