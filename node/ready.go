package node

import "github.com/turnout-mqtt/turnout/node/peer"

// Ready reports whether the gateway should get devices, as /readyz does.
func (n *Node) Ready() bool { return len(n.ready()) == 0 }

// ready returns why the gateway should get no devices, nothing when it should.
func (n *Node) ready() []string {
	var why []string
	switch {
	case n.replaced.Load(): // a late request; the gateway goes on in the successor
	case n.upgrader.stranded.Load():
		why = append(why, "the gateway has not recovered from a failed upgrade; see its log")
	case n.stopping.Load():
		why = append(why, "the gateway is stopping")
	case n.draining.Load():
		why = append(why, "the gateway is draining")
	case !n.serving.Load():
		why = append(why, "the listeners for devices are not open yet")
	}
	status := n.peer.Status()
	switch {
	case status.Detached != "":
		why = append(why, status.Detached)
	case n.tables.Topology().Settings.ClusterID == "":
		reason := "this gateway has not joined an installation yet"
		if status.Problem != "" {
			reason += ": " + status.Problem
		}
		why = append(why, reason)
	case n.tables.Halted() != nil:
		why = append(why, "the log contains an entry from a later release; upgrade this gateway")
	case status.State == peer.StateRemoved:
		why = append(why, "this gateway was removed from its installation and no longer receives updates; move its data directory aside, and it can join as a new one")
	case status.Disk.Slow:
		why = append(why, "writes to data_dir are very slow")
	case !status.Complete && !n.peer.MayPlace():
		why = append(why, "the tables have not caught up with the leader since the start")
	case !status.Ready:
		// A write with wait=all waits for the registered gateways, so an unregistered one must not get devices.
		why = append(why, "this gateway is still registering with its installation")
	case n.brokers.pending.Load():
		why = append(why, "the tables do not have the brokers of --broker yet")
	case n.brokers.shares.pending.Load():
		why = append(why, "the topics of --share are not shared yet")
	}
	return why
}
