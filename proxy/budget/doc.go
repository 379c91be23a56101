// Package budget limits how fast and how many devices a gateway lets through, so that a reconnect storm overloads neither the gateway nor the
// brokers.
//
//	admission.go   [Admission]: sessions of this gateway; CONNECTs per second of the gateway, a source address, a cluster and a node
//	newdevices.go  [NewDevices]: devices that are recorded for the first time, per cluster and source address
//	retry.go       [Retries]: further attempts at the nodes of a cluster, and dials in progress
//	pacer.go       [Pacer]: spreads the closing of sessions over time
//	bucket.go      the token bucket under all of them; sources.go one for each source address
//
// Limits of clusters and nodes are set for the whole fleet and replicated. Each gateway spends an equal share: the limit divided by the number of
// gateways in the replicated roster. The callers pass the time, so tests run on a clock of their own. The package only answers yes or no: it does not
// refuse devices itself, and it never waits. Nothing here allocates for a device, except the first one from a source address.
package budget

// Limit names the limit that was reached, as metrics show it. The empty Limit means that there is room.
type Limit string

// The limits that refuse a CONNECT.
const (
	// The gateway has as many connections as `max_sessions` allows. Raise it, or add a gateway.
	TooManySessions Limit = "too_many_sessions"
	// More devices connect than the gateway's `connects_per_second` allows. They retry; raise the limit if it persists.
	GatewayRate Limit = "gateway_rate"
	// More devices connect from one address than the listener's `connects_per_source` allows. They retry; raise the
	// limit if it persists.
	SourceRate Limit = "source_rate"
	// This gateway's share of the cluster's CONNECTs per second is used up. Devices retry; raise the
	// [limit](docs/tasks/limits.md) if it persists.
	ClusterRate Limit = "cluster_rate"
	// This gateway's share of a node's CONNECTs per second is used up. Devices retry; raise the
	// [limit](docs/tasks/limits.md) if it persists.
	NodeRate Limit = "node_rate"
	// One device connects too often. Stop its loop, or raise its [limit](docs/tasks/limits.md).
	DeviceRate Limit = "device_rate"
)

// The limits that keep a new device from being recorded. It is served all the same.
const (
	ClusterFull   Limit = "cluster_full" // the cluster has its MaxDevices
	NewDeviceRate Limit = "over_budget"  // new devices per second of the cluster or of the source address
)

// ConnectLimits lists the limits that refuse a CONNECT.
func ConnectLimits() []Limit {
	return []Limit{TooManySessions, GatewayRate, SourceRate, ClusterRate, NodeRate, DeviceRate}
}
