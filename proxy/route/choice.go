package route

import "github.com/turnout-mqtt/turnout/fsm"

// Choice is the cluster of a device that the tables alone cannot tell. The zero value says that nobody knows better than the weights of the clusters.
type Choice struct {
	Cluster fsm.ClusterID
	Refusal Refusal // if set, the device gets no cluster
	Asked   bool    // the registry of the policy ask said so
}

// Loads says how full the clusters are.
type Loads interface {
	// Load returns the number of sessions of a cluster. known is false for a cluster that was not counted yet.
	Load(fsm.ClusterID) (sessions float64, known bool)
	// Full reports whether the cluster has as many devices as it may have.
	Full(*fsm.Cluster) bool
}

// LeftToChoice reports whether the policy for unknown devices decides about a request, and needs a Choice for that. It does not while the routing rules are
// not compiled.
func (v *View) LeftToChoice(req *Request) bool {
	if v.Topology.Settings.Unknown.Lasting() || v.rulesWait() || req.Found && (req.Device.Blocked || req.Device.Cluster != 0) {
		return false
	}
	return v.chooseCluster(req).by == ByPolicy
}

// LeastLoaded chooses the cluster that will have the fewest sessions for its weight with this device. Clusters that are full, have no weight or have no node
// that serves devices get none, and if there are only such clusters, the device is refused.
func (v *View) LeastLoaded(hash uint64, loads Loads, health Health) (best Choice) {
	var lowest float64
	var order uint64
	unknown := false
	for _, cv := range v.weighted {
		c := cv.cluster
		if !cv.serves(health) || loads.Full(c) {
			continue
		}
		sessions, known := loads.Load(c.ID)
		if !known {
			unknown = true
			continue
		}
		load, at := (sessions+1)/float64(c.Spec.Weight), mix(hash^mix(uint64(c.ID)))
		if best.Cluster == 0 || load < lowest || load == lowest && at < order {
			best.Cluster, lowest, order = c.ID, load, at
		}
	}
	if best.Cluster == 0 && !unknown {
		best.Refusal = NoCluster
	}
	return best
}

// Takes reports whether the policy least_loaded may choose a cluster.
func (v *View) Takes(id fsm.ClusterID, loads Loads, health Health) bool {
	cv := v.clusters[id]
	return cv != nil && cv.cluster.Spec.Weight > 0 && cv.placing && cv.serves(health) && !loads.Full(cv.cluster)
}

// serves reports whether a node of the cluster is up, takes new devices and answered this gateway lately.
func (cv *clusterView) serves(health Health) bool {
	for i := range cv.cluster.Nodes {
		if n := &cv.cluster.Nodes[i]; n.State == fsm.NodeUp && !n.Draining && n.Address != "" && !health.Cooling(n.ID) {
			return true
		}
	}
	return false
}

func (e *Explanation) tellLeastLoaded(req *Request, cluster string) {
	switch {
	case req.Choice.Refusal != Routed:
		e.step("The policy for unknown devices is least_loaded, and every cluster is full, has no weight, or has no node that is up and takes new devices.")
	case req.Choice.Cluster == 0:
		e.step("The policy for unknown devices is least_loaded. This gateway does not know the number of connections yet, so the hash chooses %q by weight.", cluster)
	default:
		e.step("The policy for unknown devices sends them to the cluster with the fewest connections for its weight, which is %q now.", cluster)
	}
}

func (e *Explanation) tellAsked(p *fsm.Policy, req *Request, cluster string) {
	switch {
	case req.Choice.Refusal == RegistryRefused:
		e.step("The policy for unknown devices is ask, and the registry refused the device lately.")
	case req.Choice.Refusal == RegistryLater:
		e.step("The policy for unknown devices is ask, and the registry had no cluster for the device yet.")
	case req.Choice.Refusal != Routed:
		e.step("The policy for unknown devices is ask. If the registry does not answer, the fallback least_loaded applies, and every cluster is full, has no weight, or has no node that is up and takes new devices.")
	case req.Choice.Asked:
		e.step("The policy for unknown devices is ask, and the registry answered %q lately.", cluster)
	case cluster == "":
		e.step("The policy for unknown devices is ask: the gateway asks %s when the device connects. If it does not answer, the fallback is %s.", p.URL, p.Fallback)
	default:
		e.step("The policy for unknown devices is ask: the gateway asks %s when the device connects. If it does not answer, the fallback %s leads the device to %q.", p.URL, p.Fallback, cluster)
	}
}
