package route

import "github.com/turnout-mqtt/turnout/fsm"

// homes returns the nodes that a device's record names, nil for one that is not set or has left the cluster. A pin also holds on a draining node,
// because an operator chose it. A binding does not, nor does it hold when the brokers move devices away from the node. In a cluster that is not sticky
// bindings are ignored.
func homes(c *fsm.Cluster, dev *fsm.Device) (pin, binding *fsm.Node) {
	pin = member(c, dev.Pin)
	if binding = member(c, dev.Binding); binding != nil && (binding.Leaving() || c.Spec.NotSticky) {
		binding = nil
	}
	return pin, binding
}

// Home returns the node that a device returns to whenever that is up: its pin, its binding, or the first node of the ring. nil: all nodes are the same
// to the device.
func (d *Decision) Home() *fsm.Node { return d.home }

// FirstHome returns the node at which a new device must be recorded although a fallback or a standby has accepted it,
// or 0. Without a record, its session would not follow it home.
func (d *Decision) FirstHome() fsm.NodeID { return d.first }

func (v *View) chooseFirstHome(req *Request, c *choice) fsm.NodeID {
	own := c.cluster
	if c.instead != nil {
		own = v.clusters[c.instead.ID]
	}
	if spec := &own.cluster.Spec; req.Device.Cluster != 0 || !req.Keyed || req.recordFull || !spec.CarrySessions || spec.NotSticky {
		return 0
	}
	if c.node != nil && c.node.Address != "" && !c.node.Leaving() {
		return c.node.ID
	}
	if n := own.owner(req.Hash); n != nil {
		return n.ID
	}
	return 0
}

// Home returns the node on which a device that is connected to a cluster belongs; nil if it may stay where it is. fellBack says that the device could
// not connect to its home. Without that, the ring says nothing about a session: it may have changed since.
func (v *View) Home(cluster fsm.ClusterID, dev *fsm.Device, hash uint64, fellBack bool) *fsm.Node {
	cv := v.clusters[cluster]
	if cv == nil || dev.Blocked || dev.Cluster != 0 && dev.Cluster != cluster {
		return nil
	}
	pin, binding := homes(cv.cluster, dev)
	switch {
	case pin != nil && pin.Address != "":
		return pin
	case binding != nil:
		return binding
	case dev.Binding != 0, cv.cluster.Spec.NotSticky, !fellBack: // a binding that does not hold any more: one node is as good as the other
		return nil
	}
	return cv.owner(hash)
}

// BackFrom returns a node of a cluster to which a device at the standby of that cluster returns, nil if it stays there. It is the same node for all devices: a
// device is routed anew when it returns. index is that of the decision which led the device to the standby. If its record names another cluster since, the close
// order in the record decides.
func (v *View) BackFrom(cluster fsm.ClusterID, dev *fsm.Device, index uint64) *fsm.Node {
	c := v.Topology.ClusterByID(cluster)
	if c == nil || c.OnStandby || len(c.Nodes) == 0 || dev.Blocked || dev.Cluster != cluster && dev.Version > index {
		return nil
	}
	return &c.Nodes[0]
}

// Evicted returns the node of a device's binding if the brokers are moving devices away from it, nil otherwise. The node that accepts the device then
// becomes its binding.
func (v *View) Evicted(dev *fsm.Device) *fsm.Node {
	cv := v.clusters[dev.Cluster]
	if cv == nil || cv.cluster.Spec.NotSticky {
		return nil
	}
	if n := member(cv.cluster, dev.Binding); n != nil && n.State == fsm.NodeEvacuating {
		return n
	}
	return nil
}

// owns reports whether a node of the ring may be the home of devices.
func owns(n *fsm.Node) bool { return n != nil && n.Address != "" && n.State != fsm.NodeEvacuating }

// owner returns the first node of the ring that may be the home of devices.
func (cv *clusterView) owner(hash uint64) (owner *fsm.Node) {
	if cv.ring != nil {
		cv.ring.walk(hash, func(i int) bool {
			if n := cv.nodes[i]; owns(n) {
				owner = n
			}
			return owner == nil
		})
	}
	return owner
}

// member returns the node with this id, nil when the cluster does not have it. It is fsm.Cluster.Node without the copy, for the path of each CONNECT.
func member(c *fsm.Cluster, id fsm.NodeID) *fsm.Node {
	if id == 0 {
		return nil
	}
	lo, hi := 0, len(c.Nodes)
	for lo < hi {
		mid := (lo + hi) / 2
		if c.Nodes[mid].ID < id {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	if lo < len(c.Nodes) && c.Nodes[lo].ID == id {
		return &c.Nodes[lo]
	}
	return nil
}

// NeedsConfirmation reports whether a device has a binding in use that was not confirmed on the current day of the tables. A binding that is never
// confirmed expires.
func NeedsConfirmation(topo *fsm.Topology, dev *fsm.Device) bool {
	if dev.Binding == 0 || dev.Seen == topo.Day {
		return false
	}
	c := topo.ClusterByID(dev.Cluster)
	return c != nil && !c.Spec.NotSticky
}

// Owners returns a function that finds the home of devices of a cluster that have no binding: the first node of the ring that may be one, nil for none.
func Owners(c *fsm.Cluster) (owner func(fsm.DeviceKey) *fsm.Node, err error) {
	cv := newClusterView(nil, c)
	if cv.state == ringWaiting {
		members, _ := ringMembers(c)
		r, err := buildRing(c.Spec.Ring, members)
		if err != nil {
			return nil, err
		}
		cv.setRing(r)
	}
	return func(key fsm.DeviceKey) *fsm.Node { return cv.owner(KeyHash([]byte(key))) }, nil
}
