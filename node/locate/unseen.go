package locate

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// findUnseenLegs returns where a message goes whose topic looks like that of a device which has no home and no
// connection. The key may also be a group or a typing error, and nothing tells these apart. So the message goes both to
// the device's future home and to where other topics go, and nothing is recorded.
func (r *Router) findUnseenLegs(key fsm.DeviceKey, clusters []fsm.ClusterName) ([]fsm.Leg, error) {
	legs, refused := r.findOtherLegs()
	if record, _ := r.Tables.Device(key); !record.Blocked && r.PredictHomes != nil && !r.broadcasts() {
		homes, err := r.PredictHomes(key)
		if err != nil {
			return nil, err
		}
		legs = appendLegs(r.Tables.Topology(), legs, r.chooseHome(homes, clusters)...)
	}
	if len(legs) == 0 && refused != nil {
		return nil, fsm.ErrUnknownDevice
	}
	return legs, nil
}

// chooseHome returns the one possible home that an application can reach. Rules that ask for more than the key may tell
// tenants apart, and a message must not go to two of them. So if several homes remain, the device has none.
func (r *Router) chooseHome(homes [][]fsm.Place, clusters []fsm.ClusterName) (chosen []fsm.Place) {
	topo := r.Tables.Topology()
	isListed := func(at fsm.Place) bool {
		c := topo.ClusterByID(at.Cluster)
		return c != nil && c.Name.In(clusters)
	}
	for _, home := range homes {
		switch {
		case !slices.ContainsFunc(home, isListed):
		case chosen == nil:
			chosen = home
		case !slices.Equal(appendLegs(topo, nil, chosen...), appendLegs(topo, nil, home...)):
			return nil
		}
	}
	if chosen == nil && len(homes) > 0 {
		return homes[0] // so that the refusal says that the cluster is not listed
	}
	return chosen
}

// broadcasts reports whether other topics go to every leg.
func (r *Router) broadcasts() bool {
	return r.Tables.Topology().Settings.OtherTopics.Kind == fsm.OtherTopicsAll
}

// findOtherLegs returns where a message goes whose topic names no device.
func (r *Router) findOtherLegs() ([]fsm.Leg, error) {
	topo := r.Tables.Topology()
	switch other := topo.Settings.OtherTopics; other.Kind {
	case fsm.OtherTopicsAll:
		return topo.LegsOf([]fsm.ClusterName{fsm.AllClusters}), nil
	case fsm.OtherTopicsCluster:
		if c := topo.Cluster(other.Cluster); c != nil && c.OnStandby {
			other.Cluster = c.Spec.Standby
		}
		return topo.LegsOf([]fsm.ClusterName{other.Cluster}), nil
	}
	return nil, fsm.ErrOtherTopic
}

// appendLegs appends the legs of places, each once. It skips a cluster that has left the tables.
func appendLegs(topo *fsm.Topology, legs []fsm.Leg, places ...fsm.Place) []fsm.Leg {
	for _, at := range places {
		if c := topo.ClusterByID(at.Cluster); c != nil && !slices.Contains(legs, c.LegOf(at.Node)) {
			legs = append(legs, c.LegOf(at.Node))
		}
	}
	return legs
}
