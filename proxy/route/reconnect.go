package route

import "github.com/turnout-mqtt/turnout/fsm"

// ReturnsTo reports whether a connected device would reach the same broker if it connected again. dev is its record,
// zero if it has none; hash is that of its key; rule is the routing rule that it would meet, or nil. The answer is false
// where a policy would choose anew.
func (v *View) ReturnsTo(at fsm.Place, dev *fsm.Device, hash uint64, rule *fsm.Rule) bool {
	cv := v.clusters[at.Cluster]
	if cv == nil || dev.Blocked || dev.Cluster != 0 && dev.Cluster != at.Cluster {
		return false
	}
	node, member := cv.cluster.Node(at.Node)
	if !member || !node.Takes() {
		return false
	}
	switch {
	case rule != nil && rule.Action != fsm.RuleContinue && !fixed(dev):
		if rule.Cluster != cv.cluster.Name {
			return false
		} else if rule.Node != "" {
			return rule.Node == node.Name
		}
	case dev.Cluster == 0:
		if !v.Topology.Settings.Unknown.Lasting() {
			return false
		} else if chosen, _ := v.applyPolicy(&Request{Keyed: true, Hash: hash}); chosen != cv {
			return false
		}
	}
	if home := v.Home(at.Cluster, dev, hash, true); home != nil {
		return home.ID == at.Node
	}
	return cv.cluster.Spec.NotSticky // its nodes share all sessions
}
