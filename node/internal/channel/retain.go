package channel

import (
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// retainsPerNode reports whether the nodes of a cluster share sessions but not retained messages.
func retainsPerNode(c *fsm.Cluster) bool {
	return c.Spec.Driver == fsm.DriverRabbitMQ && len(c.Nodes) > 1
}

// SharesRetained reports whether a retained command for one place also is the one for another place.
func SharesRetained(topo *fsm.Topology, a, b fsm.Place) bool {
	if c := topo.ClusterByID(a.Cluster); c != nil && a.Cluster == b.Cluster {
		if ch := &c.Spec.Channel; ch.URL != "" && ch.Kind != fsm.ChannelHTTP { // a service learns the node
			return true
		}
		if retainsPerNode(c) {
			return a == b
		}
	}
	return topo.SharesSessions(a, b)
}

// isTaken reports whether the broker is known to have taken a message.
func isTaken(r driver.Result) bool {
	return r.Outcome != driver.Rejected && r.Outcome != driver.Unknown
}

// resultOfRetained corrects the result of a retained message, which needs no subscriber now.
func resultOfRetained(m driver.Message, r driver.Result) driver.Result {
	unmounted := strings.HasPrefix(r.Detail, detailUnmounted)
	switch {
	case !isTaken(r):
		return r
	case unmounted && r.Outcome != driver.Dispatched: // the device may never see that topic
		return driver.Result{Outcome: driver.Unknown, Detail: detailUnmounted + "the broker took it under that topic"}
	case len(m.Payload) == 0:
		r = driver.Result{Outcome: driver.Accepted, Detail: "the broker took the deletion of the retained message"}
	case r.Outcome == driver.Offline:
		r = driver.Result{Outcome: driver.Retained, Detail: "the device is not connected, and gets it when it subscribes"}
	case r.Outcome == driver.NoSubscriber:
		r = driver.Result{Outcome: driver.Retained, Detail: "the device gets it when it subscribes to the topic"}
	default:
		return r
	}
	if m.QoS == 0 {
		r.Detail += "; MQTT does not acknowledge QoS 0"
	}
	return r
}
