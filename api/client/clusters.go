package client

import (
	"strconv"
	"time"
)

// ClusterSpec is the operator's word on a broker cluster. What is left out takes its default, on every PUT anew; only the
// ring and fields after the client's [Revision] stay as they are.
// Bounds are those of the replicated tables; a refusal names the field and the bound.
type ClusterSpec struct {
	Driver         string            `json:"driver,omitempty" doc:"How the nodes are found: static (the address table), emqx (EMQX 5 and 6), emqx4, rabbitmq, vernemq or dns. Left out: the product that answers at the management URLs, or else emqx" example:"emqx"`
	ManagementURLs []string          `json:"management_urls,omitempty" doc:"http or https URLs of the broker's management API, tried in order, without user info; for the driver dns, dns://NAME[:PORT] or dns://_SERVICE._tcp.NAME" nullable:"false"`
	Credential     string            `json:"credential,omitempty" doc:"Where every gateway finds key:secret: env:NAME or file:/path, never the secret itself"`
	ManagementCA   string            `json:"management_ca,omitempty" since:"2" doc:"Where every gateway finds the PEM certificates to trust for https management URLs: env:NAME or file:/path; left out: the system's"`
	PollSeconds    *uint32           `json:"poll_seconds,omitempty" doc:"Seconds between two polls, 1 to 3600"`
	RemoveAfter    *uint32           `json:"remove_after,omitempty" doc:"Polls a node must be missing before it counts as gone, 2 to 1000"`
	Port           *uint16           `json:"port,omitempty" doc:"MQTT port of a node that the address table does not name, 1 to 65535"`
	Addresses      map[string]string `json:"addresses,omitempty" doc:"Node name to host:port where devices reach it; with driver static this is the node list"`
	Weight         *uint32           `json:"weight,omitempty" doc:"Share of unknown devices under the policies weighted and least_loaded, 0 to 1000000"`
	Ring           *RingSpec         `json:"ring,omitempty" doc:"Consistent hash of the nodes; left out: an existing cluster keeps its ring, and a new one gets the most even one"`
	Channel        *ChannelSpec      `json:"channel,omitempty" doc:"How commands reach the devices of this cluster"`
	TLS            *UpstreamTLS      `json:"tls,omitempty" doc:"TLS to the MQTT ports of the nodes; left out: plain TCP"`
	ProxyProtocol  string            `json:"proxy_protocol,omitempty" doc:"v2: every connection to a node begins with a PROXY header that names the device's address; left out: none"`

	ConnectsPerSecond     uint32 `json:"connects_per_second,omitempty" doc:"CONNECTs that reach the cluster in a second, from all gateways together, 1 to 1000000; 0 or left out: no limit"`
	NodeConnectsPerSecond uint32 `json:"node_connects_per_second,omitempty" doc:"The same for each of its nodes"`

	DeviceLimits DeviceLimits `json:"device_limits,omitzero" since:"4" doc:"Limits for each device of the cluster"`

	Sharing             string `json:"sharing,omitempty" since:"3" doc:"shared: the nodes share messages and sessions. separate: each is a broker of its own. Left out: by the driver"`
	Sticky              *bool  `json:"sticky,omitempty" doc:"Devices are recorded and return to their node; false, for brokers that share all sessions: the consistent hash decides each time and nothing is written. Left out: true"`
	Capacity            uint32 `json:"capacity,omitempty" since:"4" doc:"Devices that the brokers can serve. An alarm is raised at 80 %; nothing is refused. 0 or left out: max_devices"`
	MaxDevices          uint32 `json:"max_devices,omitempty" doc:"Devices in this cluster from which on new ones are served but not recorded; 0 or left out: no limit"`
	NewDevicesPerSecond uint32 `json:"new_devices_per_second,omitempty" doc:"New devices that are recorded in a second, by all gateways together, 1 to 1000000; more are served but not recorded. 0 or left out: no limit"`

	ReturnHome       *bool  `json:"return_home,omitempty" since:"2" doc:"Devices that are connected to another node than their own are disconnected once that is up again, so that they return to it. Left out: true"`
	ReturnsPerSecond uint32 `json:"returns_per_second,omitempty" since:"2" doc:"Devices that return in a second, by all gateways together, 1 to 1000000; 0 or left out: 20"`

	Standby              string `json:"standby,omitempty" since:"2" doc:"Name of the cluster that takes the devices while no node of this one answers"`
	StandbyAfterSeconds  uint32 `json:"standby_after_seconds,omitempty" since:"2" doc:"How long no node may have answered before the standby is used, 10 to 86400; 0 or left out: 300"`
	StandbyReturnSeconds uint32 `json:"standby_return_seconds,omitempty" since:"2" doc:"How long the cluster must have answered again before its devices return, 10 to 86400; 0 or left out: 300"`
	StandbyWithoutQuorum bool   `json:"standby_without_quorum,omitempty" since:"4" doc:"Gateways without a leader switch by themselves. In a partition, both clusters may then serve devices"`

	CarrySessions bool `json:"carry_sessions,omitempty" since:"3" doc:"Subscriptions, queued and retained messages follow a device when it leaves this cluster or its node"`

	DeviceSubscriptions []string `json:"device_subscriptions,omitempty" since:"4" doc:"Topic filters of the devices whose own subscriptions no gateway has seen in full, at most 64 of 1024 bytes each. {key} and {client_id} stand for the device. The QoS is 1, unless a space and qos=0 or qos=2 follow the filter" nullable:"false"`
}

// UpstreamTLS says how the nodes of a cluster are met over TLS.
type UpstreamTLS struct {
	ServerName string `json:"server_name,omitempty" doc:"Name to ask for and to verify; left out: the host of the node's address"`
	CA         string `json:"ca,omitempty" doc:"Where every gateway finds the PEM certificates to trust: env:NAME or file:/path; left out: the system's"`
	Insecure   bool   `json:"insecure,omitempty" doc:"Take any certificate"`
	Cert       string `json:"cert,omitempty" since:"3" doc:"Where every gateway finds the PEM client certificate that it presents to the nodes: env:NAME or file:/path. A broker that takes identities from certificates gives every device the rights of this one"`
	Key        string `json:"key,omitempty" since:"3" doc:"The same for its private key"`
	HandOver   bool   `json:"hand_over,omitempty" since:"3" doc:"New connections to the nodes survive the upgrade of a gateway. After the handshake they use Turnout's TLS record layer instead of Go's"`
}

// RingSpec fixes the consistent hash of a cluster's members.
type RingSpec struct {
	Algorithm   *uint8  `json:"algorithm,omitempty" doc:"1: a ring of partitions with the three parameters below. 2: rendezvous hashing, which is even; its parameters are 0"`
	Partitions  *uint32 `json:"partitions,omitempty" doc:"Partitions of the ring, 4000 to 65536"`
	Replication *uint32 `json:"replication,omitempty" doc:"Points of one node on the ring, 1 to 1000"`
	LoadPercent *uint32 `json:"load_percent,omitempty" doc:"Bound of a node's share, in percent of the mean, 100 to 200"`
}

// ChannelSpec says how commands reach the devices of a cluster.
type ChannelSpec struct {
	Kind          string  `json:"kind,omitempty" doc:"emqx (the broker's HTTP publish API), mqtt (a connection held by the gateway), http (your own service), or left out for none"`
	URL           string  `json:"url,omitempty" doc:"emqx: left out for the management URLs; mqtt: mqtt://host:port, left out for the device's own node; http: the service"`
	Credential    string  `json:"credential,omitempty" doc:"env:NAME or file:/path, as for the cluster; http: the secret that signs requests"`
	Topic         string  `json:"topic,omitempty" doc:"Topic template; {key} stands for the device key"`
	QoS           *uint8  `json:"qos,omitempty" doc:"Quality of service, 0 or 1"`
	ExpirySeconds *uint32 `json:"expiry_seconds,omitempty" doc:"Message expiry in seconds, 0 for none"`
	MaxBytes      *uint32 `json:"max_bytes,omitempty" doc:"Largest payload in bytes, 1 to 1048576"`

	CA              string `json:"ca,omitempty" since:"3" doc:"env:NAME or file:/path of the CAs to trust for url"`
	ReplyTopic      string `json:"reply_topic,omitempty" since:"3" doc:"Topic template of replies, with {key} and optionally {id}; left out: devices/{key}/replies"`
	ReplyCredential string `json:"reply_credential,omitempty" since:"3" doc:"Reference to the MQTT user:password that subscribes to replies; left out: that of an mqtt channel"`
}

// Cluster is a broker cluster as it is stored. Its spec may be sent back by PUT unchanged.
type Cluster struct {
	Name         string      `json:"name" doc:"Name of the cluster"`
	Spec         ClusterSpec `json:"spec"`
	Nodes        int         `json:"nodes" doc:"Number of nodes"`
	Devices      int         `json:"devices" doc:"Devices assigned to or placed in this cluster"`
	Version      uint64      `json:"version" doc:"Version of the spec, for If-Match"`
	NodesVersion uint64      `json:"nodes_version" doc:"Version of the node list"`
	Trouble      string      `json:"trouble,omitempty" doc:"What keeps discovery from following the nodes; missing when nothing does"`
	NodesShare   bool        `json:"nodes_share,omitempty" doc:"The nodes count as sharing messages and sessions"`
	OnStandby    bool        `json:"on_standby,omitempty" doc:"No node answered, and the standby has the devices now"`
}

// ClusterCheck is what a gateway found when it tested the settings of a broker cluster.
type ClusterCheck struct {
	Driver   string           `json:"driver,omitempty" doc:"The driver that was tested: the given one, or the one that the gateway chose"`
	Findings []ClusterFinding `json:"findings" nullable:"false" doc:"Empty if everything works"`
}

// ClusterFinding is one problem with the settings of a broker cluster.
type ClusterFinding struct {
	Location string `json:"location" doc:"Part of the request, as in the errors of a problem document" example:"body.credential"`
	Message  string `json:"message" doc:"Explanation for people"`
	Wrong    bool   `json:"wrong" doc:"true: the cluster cannot work with these settings. false: the reason may pass, for example if a broker is not up yet"`
}

// ClusterList is the answer to a listing of clusters, sorted by name.
type ClusterList struct {
	Items []Cluster `json:"items" nullable:"false"`
}

// Node is one member of a broker cluster.
type Node struct {
	Name     string `json:"name" doc:"Name of the node"`
	ID       uint32 `json:"id" doc:"Given when the node joined the table; never given to another node"`
	Address  string `json:"address" doc:"host:port for MQTT, empty while unknown"`
	State    string `json:"state" doc:"up, down, suspect or evacuating"`
	Draining bool   `json:"draining" doc:"Gets no new devices; its devices are bound elsewhere when they connect again"`
	Version  uint64 `json:"version" doc:"For If-Match"`

	Close *CloseOrder `json:"close,omitempty" doc:"How the connections on a draining node are closed; missing if they stay until the devices connect again"`
	Held  string      `json:"held,omitempty" doc:"Why these connections are not closed at the moment"`

	StopWarning string `json:"stop_warning,omitempty" doc:"Why the node is not safe to stop even after a drain"`

	Failure *NodeFailure `json:"failure,omitempty" doc:"Why this gateway could not use the node for the last device that it sent there; missing if it could"`
}

// NodeFailure says why a gateway could not use a broker node for the last device that it sent there.
type NodeFailure struct {
	Cluster     string    `json:"cluster" doc:"Name of the cluster"`
	Node        string    `json:"node" doc:"Name of the node"`
	Gateway     string    `json:"gateway,omitempty" doc:"Id of the gateway that saw it; missing for the one that answers"`
	GatewayName string    `json:"gateway_name,omitempty" doc:"Name of the gateway"`
	Reason      string    `json:"reason" doc:"One word of a fixed set, such as connection_refused or certificate_name"`
	Text        string    `json:"text" doc:"What happened and what to do"`
	At          time.Time `json:"at" doc:"Time of the last failure"`
}

// NodeFailureList is the answer to a question to all gateways about the nodes of a cluster.
type NodeFailureList struct {
	Items []NodeFailure `json:"items" nullable:"false"`
	Coverage
}

// NodeList is the answer to a listing of nodes, in the order of their ids.
type NodeList struct {
	Items []Node `json:"items" nullable:"false"`
}

// NodePatch is the operator's word on a node.
type NodePatch struct {
	Draining *bool `json:"draining,omitempty" doc:"The node is being drained"`
	// Close needs a draining node. Devices see their connection close in both modes, so that they come back at once.
	Close *CloseOrder `json:"close,omitempty" doc:"For the connections on a draining node; next_connect ends the closing. per_second is kept as it is"`
}

// NodeRef is a node as a device record names it. The record keeps an id; a node that left its cluster has no name any more.
type NodeRef struct {
	ID   uint32 `json:"id" doc:"Id of the node"`
	Name string `json:"name,omitempty" doc:"Missing when the node is gone"`
	Gone bool   `json:"gone,omitempty" doc:"The node is no longer in the cluster"`
}

// String returns the node's name, or its id when it is gone; "" for nil.
func (n *NodeRef) String() string {
	switch {
	case n == nil:
		return ""
	case n.Gone:
		return strconv.FormatUint(uint64(n.ID), 10)
	}
	return n.Name
}
