package fsm

import (
	"cmp"
	"regexp"
	"slices"
	"unicode/utf8"
)

// ClusterName is the operator's name of a broker cluster: 1–63 of a–z, 0–9 and '-', not at the ends.
type ClusterName string

// ClusterID stands for a broker cluster in device records. It is given by Apply, never reused; 0 means none.
type ClusterID uint32

// NodeName is a broker node as its own cluster calls it, such as "emqx@10.20.7.31": 1–255 bytes.
type NodeName string

// NodeID stands for one node in one cluster. It is given by Apply and never reused for another node; 0 means none. A node that discovery removed gets
// its id again if it comes back under its name (formernodes.go); one that an operator removed does not.
type NodeID uint32

// DeviceKey is what a device is known by: the identity template filled from its CONNECT. 1–256 bytes of UTF-8.
type DeviceKey string

// GatewayID is the UUID in a gateway's data directory; it is also its Raft server id.
type GatewayID string

// Bounds of the tables. They bound memory and log entries, not fleets: devices have none.
const (
	MaxKeyBytes     = 256
	MaxNameBytes    = 255
	MaxURLBytes     = 2048
	MaxClusters     = 1024
	MaxClusterNodes = 200
	MaxGateways     = 1024
	MaxBatch        = 4096 // elements of one batch command
)

// Channels: how a command reaches a device through its home cluster.
const (
	ChannelNone = ""
	ChannelEMQX = "emqx" // the broker's own HTTP publish API
	ChannelMQTT = "mqtt" // an MQTT connection that the gateway holds
	ChannelHTTP = "http" // the operator's own service
)

// ClusterSpec is what an operator says about a broker cluster.
type ClusterSpec struct {
	Driver         string   `cbor:"1,keyasint"`           // see driver.go
	ManagementURLs []string `cbor:"2,keyasint,omitempty"` // http(s) or dns, tried in order; no user info
	Credential     string   `cbor:"3,keyasint,omitempty"` // "env:NAME" or "file:/path" holding "key:secret"; never a literal
	PollSeconds    uint32   `cbor:"4,keyasint"`           // 1–3600
	RemoveAfter    uint32   `cbor:"5,keyasint"`           // consecutive polls a member must be missing before it is gone, 2–1000
	Port           uint16   `cbor:"6,keyasint"`           // MQTT port of a node without an entry in Addresses
	// Addresses maps a node's name to "host:port" where devices reach it. For DriverStatic it is the member list.
	Addresses map[NodeName]string `cbor:"7,keyasint,omitempty"`
	// Weight is this cluster's share under the weighted policy for unknown devices; 0 takes no new devices.
	Weight  uint32      `cbor:"8,keyasint"`
	Ring    RingSpec    `cbor:"9,keyasint"`
	Channel ChannelSpec `cbor:"10,keyasint"`
	// TLS to the nodes' MQTT ports; nil: plain TCP.
	TLS           *UpstreamTLS `cbor:"11,keyasint,omitempty"`
	ProxyProtocol string       `cbor:"12,keyasint,omitempty"` // header in front of each connection to a node: ProxyNone or ProxyV2
	// Budgets of CONNECTs that reach the brokers, over all gateways together; 0: none.
	ConnectsPerSecond     uint32 `cbor:"13,keyasint,omitempty"` // of the whole cluster
	NodeConnectsPerSecond uint32 `cbor:"14,keyasint,omitempty"` // of each of its nodes
	// DeviceLimits apply to each device of the cluster.
	DeviceLimits DeviceLimits `cbor:"40,keyasint,omitzero"`
	// NotSticky is for brokers that share all sessions: devices go where the ring says, and nothing is recorded of them.
	NotSticky bool `cbor:"15,keyasint,omitempty"`
	// What new devices may write; over a bound they go where the ring says all the same, and nothing is recorded of them.
	MaxDevices          uint32 `cbor:"16,keyasint,omitempty"` // records that may name the cluster before new ones are no longer made; 0: no bound
	NewDevicesPerSecond uint32 `cbor:"17,keyasint,omitempty"` // new bindings, over all gateways together; 0: no bound
	// Capacity is how many devices the brokers can serve. It raises an alarm and refuses nothing. See [ClusterSpec.DeviceCapacity].
	Capacity uint32 `cbor:"45,keyasint,omitempty"`
	// ManagementCA is "env:NAME" or "file:/path" of PEM certificates to trust for the management URLs; empty: the system's.
	ManagementCA string `cbor:"18,keyasint,omitempty"`
	// Devices that are connected to another node than their own return to it when it is back, by being closed.
	ReturnsPerSecond uint32 `cbor:"19,keyasint,omitempty"` // over all gateways together; 0: DefaultReturnsPerSecond
	NoReturns        bool   `cbor:"20,keyasint,omitempty"` // they stay until they connect again by themselves
	// Standby is the cluster that takes the devices while no node of this one answers (standby.go); empty: none.
	Standby       ClusterName `cbor:"21,keyasint,omitempty"`
	StandbyAfter  uint32      `cbor:"22,keyasint,omitempty"` // seconds without an answer; 0: DefaultStandbyAfter
	StandbyReturn uint32      `cbor:"23,keyasint,omitempty"` // seconds with answers before the devices return; 0: DefaultStandbyReturn
	// StandbyWithoutQuorum lets gateways that have no leader switch by themselves (standby_local.go).
	StandbyWithoutQuorum bool `cbor:"35,keyasint,omitempty"`
	// CarrySessions makes sessions follow their devices out of this cluster and its nodes (carry.go).
	CarrySessions bool `cbor:"26,keyasint,omitempty"`
	// DeviceSubscriptions are added to the noted subscriptions of a device if those are incomplete.
	DeviceSubscriptions []SubscriptionTemplate `cbor:"27,keyasint,omitempty"`
	// Sharing is SharingCluster or SharingNone; empty: the driver's default. See [ClusterSpec.NodesShare].
	Sharing string `cbor:"24,keyasint,omitempty"`
}

// features returns the level that the spec belongs to.
func (s *ClusterSpec) features() Features {
	if s.DeviceLimits != (DeviceLimits{}) {
		return Level7
	}
	if s.Ring.hasTightLoad() || len(s.DeviceSubscriptions) > 0 {
		return Level7
	}
	if s.StandbyWithoutQuorum {
		return Level7
	}
	if s.Capacity > 0 {
		return Level7
	}
	if s.Channel.features() == FeaturesFourth {
		return FeaturesFourth
	}
	if s.driverFeatures() == FeaturesFourth {
		return FeaturesFourth
	}
	if s.Ring.Algorithm == RingAlgorithm2 || s.CarrySessions || s.Sharing != "" || s.TLS != nil && s.TLS.HandOver {
		return FeaturesFourth
	}
	if s.Standby != "" {
		return FeaturesThird
	}
	if s.ManagementCA != "" || s.ReturnsPerSecond > 0 || s.NoReturns {
		return FeaturesSecond
	}
	return FeaturesFirst
}

// DeviceCapacity returns Capacity, or MaxDevices if that is lower or the only one set. 0 means unknown.
func (s *ClusterSpec) DeviceCapacity() int {
	return int(min(cmp.Or(s.Capacity, s.MaxDevices), cmp.Or(s.MaxDevices, s.Capacity)))
}

// DefaultReturnsPerSecond is how many devices of a cluster return to their node in a second when its spec names no rate.
const DefaultReturnsPerSecond = 20

// ReturnRate returns how many devices may return to their node in a second, 0 for none.
func (s *ClusterSpec) ReturnRate() uint32 {
	switch {
	case s.NoReturns:
		return 0
	case s.ReturnsPerSecond == 0:
		return DefaultReturnsPerSecond
	}
	return s.ReturnsPerSecond
}

// Headers that go in front of a connection to a node.
const (
	ProxyNone = ""
	ProxyV2   = "v2" // PROXY protocol, version 2
)

// UpstreamTLS says how the nodes of a cluster are met over TLS. The zero value verifies a node by its address and the system's roots.
type UpstreamTLS struct {
	ServerName string `cbor:"1,keyasint,omitempty"` // name to ask for and to verify; empty: the host of the node's address
	CA         string `cbor:"2,keyasint,omitempty"` // "env:NAME" or "file:/path" of PEM certificates to trust; empty: the system's
	Insecure   bool   `cbor:"3,keyasint,omitempty"` // take any certificate
	// Cert and Key are references, like CA, to the client certificate that gateways present; both or none.
	Cert string `cbor:"4,keyasint,omitempty"`
	Key  string `cbor:"5,keyasint,omitempty"`
	// HandOver lets a gateway pass these connections to its successor in an upgrade.
	HandOver bool `cbor:"6,keyasint,omitempty"`
}

// ChannelSpec says how commands reach the devices of a cluster.
type ChannelSpec struct {
	Kind string `cbor:"1,keyasint,omitempty"` // one of the channels above
	// URL of the channel. ChannelEMQX: empty means the management URLs. ChannelMQTT: "mqtt://host:port"; empty
	// means the device's own node, which is right for brokers with and without clustering.
	URL           string `cbor:"2,keyasint,omitempty"`
	Credential    string `cbor:"3,keyasint,omitempty"` // as in ClusterSpec; for ChannelMQTT "user:password", for ChannelHTTP a secret
	Topic         string `cbor:"4,keyasint,omitempty"` // template; "{key}" is the device key
	QoS           uint8  `cbor:"5,keyasint"`           // 0 or 1
	ExpirySeconds uint32 `cbor:"6,keyasint"`           // message expiry, 0 for none
	MaxBytes      uint32 `cbor:"7,keyasint"`           // largest payload, 1–1 MiB

	CA         string `cbor:"8,keyasint,omitempty"` // reference to the CAs of URL; empty: the system's
	ReplyTopic string `cbor:"9,keyasint,omitempty"` // template with "{key}" and maybe "{id}"; empty: DefaultReplyTopic
	// ReplyCredential is the MQTT "user:password" for subscribing. Empty means Credential for ChannelMQTT, else none.
	ReplyCredential string `cbor:"10,keyasint,omitempty"`
}

// NodeState is what discovery last learned of a member. No state takes a node off the ring: states only let
// a gateway try others first. Leaving the ring is leaving the table.
type NodeState uint8

// The states of a member.
const (
	NodeUp      NodeState = 1 // listed as running
	NodeDown    NodeState = 2 // listed as stopped
	NodeSuspect NodeState = 3 // missing from the last answers
	// NodeEvacuating is running, and its brokers are moving devices away from it: it refuses new ones.
	NodeEvacuating NodeState = 4
)

// String returns the state as the API spells it.
func (s NodeState) String() string {
	switch s {
	case NodeUp:
		return "up"
	case NodeDown:
		return "down"
	case NodeSuspect:
		return "suspect"
	case NodeEvacuating:
		return "evacuating"
	}
	return "unknown"
}

// Node is one member of a broker cluster.
type Node struct {
	ID      NodeID    `cbor:"1,keyasint"`
	Name    NodeName  `cbor:"2,keyasint"`
	Address string    `cbor:"3,keyasint"` // "host:port" for MQTT; empty while unknown
	State   NodeState `cbor:"4,keyasint"`
	// Draining nodes get no new bindings, and bindings to them are replaced by other nodes when their devices connect again.
	Draining bool   `cbor:"5,keyasint,omitempty"`
	Version  uint64 `cbor:"6,keyasint"` // Raft index of the last change
	// Close says what becomes of the sessions on a draining node.
	Close CloseOrder `cbor:"7,keyasint,omitzero"`
	// Keyless says that the node has accepted a persistent session of a device without a key, which no record shows. Level7.
	Keyless bool `cbor:"8,keyasint,omitempty"`
}

// Leaving reports whether the devices of the node get another one when they connect again: an operator is draining it, or its brokers move them.
func (n *Node) Leaving() bool { return n.Draining || n.State == NodeEvacuating }

// Cluster is a broker cluster with its members, in the order of their ids.
type Cluster struct {
	ID      ClusterID   `cbor:"1,keyasint"`
	Name    ClusterName `cbor:"2,keyasint"`
	Spec    ClusterSpec `cbor:"3,keyasint"`
	Nodes   []Node      `cbor:"4,keyasint,omitempty"`
	Version uint64      `cbor:"5,keyasint"` // Raft index of the last change of name or spec
	// NodesVersion is the Raft index of the last change of the members; discovery writes only against the list it read.
	NodesVersion uint64 `cbor:"6,keyasint"`
	// Trouble is what keeps the leader's discovery from following the members, in words for people; empty when nothing does.
	Trouble string `cbor:"7,keyasint,omitempty"`
	// Former are nodes that discovery removed and that may come back.
	Former []FormerNode `cbor:"8,keyasint,omitempty"`
	// OnStandby is whether the standby of the spec has the devices now.
	OnStandby bool `cbor:"9,keyasint,omitempty"`
}

// Node returns the member with this id.
func (c *Cluster) Node(id NodeID) (Node, bool) {
	i, ok := slices.BinarySearchFunc(c.Nodes, id, func(n Node, id NodeID) int { return cmp.Compare(n.ID, id) })
	if !ok {
		return Node{}, false
	}
	return c.Nodes[i], true
}

// NodeByName returns the member with this name.
func (c *Cluster) NodeByName(name NodeName) (Node, bool) {
	i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.Name == name })
	if i < 0 {
		return Node{}, false
	}
	return c.Nodes[i], true
}

// Settings are the replicated settings. Secret keys the password placeholder of the identity template; it never leaves the tables.
type Settings struct {
	ClusterID string `cbor:"1,keyasint"` // of the gateway cluster, made at bootstrap
	Secret    []byte `cbor:"2,keyasint"`
	Identity  string `cbor:"3,keyasint"` // identity template
	Unknown   Policy `cbor:"4,keyasint"`
	Version   uint64 `cbor:"5,keyasint"`
	// Closing bounds the closing of sessions, but that by a gateway which drains or stops.
	Closing ClosingSettings `cbor:"6,keyasint,omitzero"`
	// Expiry says when bindings of devices that are not seen any more go.
	Expiry ExpirySettings `cbor:"7,keyasint,omitzero"`
	// Rebalance says how sessions are spread over the gateways. Level7.
	Rebalance RebalanceSettings `cbor:"15,keyasint,omitzero"`
	// DeviceTopics find the device key in a topic; empty: the default of [Topology.DeviceTopics].
	DeviceTopics []TopicTemplate `cbor:"8,keyasint,omitempty"`
	OtherTopics  OtherTopics     `cbor:"9,keyasint,omitzero"`
}

// CommonNamePlaceholder stands for the common name of a device's certificate in an identity template.
const CommonNamePlaceholder = "{certificate_cn}"

// Gateway is one row of the roster: who belongs to this cluster of gateways, whatever gossip says at the moment.
type Gateway struct {
	ID          GatewayID `cbor:"1,keyasint"`
	Name        string    `cbor:"2,keyasint"`
	Zone        string    `cbor:"3,keyasint,omitempty"`
	PeerAddress string    `cbor:"4,keyasint"`
	APIAddress  string    `cbor:"5,keyasint,omitempty"`
	Release     string    `cbor:"6,keyasint,omitempty"` // version of the binary
	Version     uint64    `cbor:"7,keyasint"`
}

// Origin says who decided a device's cluster.
type Origin uint8

// The origins.
const (
	OriginNone     Origin = 0 // no cluster decided
	OriginAssigned Origin = 1 // an operator's assignment
	OriginPlaced   Origin = 2 // the policy's choice, recorded after the first successful CONNECT
)

// String returns the origin as the API spells it.
func (o Origin) String() string {
	switch o {
	case OriginAssigned:
		return "assigned"
	case OriginPlaced:
		return "placed"
	}
	return "none"
}

// Device is the record of one device.
type Device struct {
	Key       DeviceKey
	Cluster   ClusterID
	Origin    Origin
	Pin       NodeID // the operator's node, 0 for none
	PinStrict bool   // refuse rather than fall back
	Binding   NodeID // the node that accepted the device first, 0 for none
	Blocked   bool
	// BlockedUntil is when the block ends, 0 for never.
	BlockedUntil UnixTime
	// Enforce is what the operator's last change asked for sessions that began before it and are now in the wrong place, Pace how fast.
	Enforce CloseMode
	Pace    Pace
	Seen    Day    // the replicated day on which the binding was last confirmed by a session
	Version uint64 // Raft index of the last change; being seen is none
	// Moved says which move brought the device here. It is zero after any other change of the record by an operator.
	Moved MoveMark
	// Tenant describes the connection that was placed here, and Others has further tenants. See [Topology.Narrow].
	Tenant Tenant
	Others OtherHomes
}

var clusterNamePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// Valid reports whether the name may be given to a cluster.
func (n ClusterName) Valid() bool { return clusterNamePattern.MatchString(string(n)) }

// Valid reports whether the key may stand in a record: 1–256 bytes of UTF-8.
func (k DeviceKey) Valid() bool {
	return len(k) > 0 && len(k) <= MaxKeyBytes && utf8.ValidString(string(k))
}
