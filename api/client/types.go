package client

import (
	"strconv"
	"time"
)

// ClusterSpec is the operator's word on a broker cluster. What is left out takes its default, on every PUT anew; only the
// ring and fields after the client's [Revision] stay as they are.
// Bounds are those of the replicated tables; a refusal names the field and the bound.
type ClusterSpec struct {
	Driver         string            `json:"driver,omitempty" doc:"How the members are found: static (the address table), emqx (EMQX 5 and 6), emqx4, rabbitmq, vernemq or dns. Left out: the product that answers at the management URLs, or else emqx" example:"emqx"`
	ManagementURLs []string          `json:"management_urls,omitempty" doc:"http or https URLs of the broker's management API, tried in order, without user info; for the driver dns, dns://NAME[:PORT] or dns://_SERVICE._tcp.NAME" nullable:"false"`
	Credential     string            `json:"credential,omitempty" doc:"Where every gateway finds key:secret: env:NAME or file:/path, never the secret itself"`
	ManagementCA   string            `json:"management_ca,omitempty" since:"2" doc:"Where every gateway finds the PEM certificates to trust for https management URLs: env:NAME or file:/path; left out: the system's"`
	PollSeconds    *uint32           `json:"poll_seconds,omitempty" doc:"Seconds between two polls, 1 to 3600"`
	RemoveAfter    *uint32           `json:"remove_after,omitempty" doc:"Polls a member must be missing before it counts as gone, 2 to 1000"`
	Port           *uint16           `json:"port,omitempty" doc:"MQTT port of a node that the address table does not name, 1 to 65535"`
	Addresses      map[string]string `json:"addresses,omitempty" doc:"Node name to host:port where devices reach it; with driver static this is the member list"`
	Weight         *uint32           `json:"weight,omitempty" doc:"Share of unknown devices under the policies weighted and least_loaded, 0 to 1000000"`
	Ring           *RingSpec         `json:"ring,omitempty" doc:"Consistent hash of the members; left out: an existing cluster keeps its ring, and a new one gets the most even one"`
	Channel        *ChannelSpec      `json:"channel,omitempty" doc:"How commands reach the devices of this cluster"`
	TLS            *UpstreamTLS      `json:"tls,omitempty" doc:"TLS to the MQTT ports of the nodes; left out: plain TCP"`
	ProxyProtocol  string            `json:"proxy_protocol,omitempty" doc:"v2: every connection to a node begins with a PROXY header that names the device's address; left out: none"`

	ConnectsPerSecond     uint32 `json:"connects_per_second,omitempty" doc:"CONNECTs that reach the cluster in a second, from all gateways together, 1 to 1000000; 0 or left out: no bound"`
	NodeConnectsPerSecond uint32 `json:"node_connects_per_second,omitempty" doc:"The same for each of its nodes"`

	DeviceLimits DeviceLimits `json:"device_limits,omitzero" since:"4" doc:"Limits for each device of the cluster"`

	Sharing             string `json:"sharing,omitempty" since:"3" doc:"shared: the nodes share messages and sessions. separate: each is a broker of its own. Left out: by the driver"`
	Sticky              *bool  `json:"sticky,omitempty" doc:"Devices are recorded and return to their node; false, for brokers that share all sessions: the consistent hash decides each time and nothing is written. Left out: true"`
	Capacity            uint32 `json:"capacity,omitempty" since:"4" doc:"Devices that the brokers can serve. An alarm is raised at 80 %; nothing is refused. 0 or left out: max_devices"`
	MaxDevices          uint32 `json:"max_devices,omitempty" doc:"Devices in this cluster from which on new ones are served but not recorded; 0 or left out: no bound"`
	NewDevicesPerSecond uint32 `json:"new_devices_per_second,omitempty" doc:"New devices that are recorded in a second, by all gateways together, 1 to 1000000; more are served but not recorded. 0 or left out: no bound"`

	ReturnHome       *bool  `json:"return_home,omitempty" since:"2" doc:"Devices that are connected to another node than their own are disconnected once that is up again, so that they return to it. Left out: true"`
	ReturnsPerSecond uint32 `json:"returns_per_second,omitempty" since:"2" doc:"Devices that return in a second, by all gateways together, 1 to 1000000; 0 or left out: 20"`

	Standby              string `json:"standby,omitempty" since:"2" doc:"Name of the cluster that takes the devices while no node of this one answers"`
	StandbyAfterSeconds  uint32 `json:"standby_after_seconds,omitempty" since:"2" doc:"How long no node may have answered before the standby is used, 10 to 86400; 0 or left out: 300"`
	StandbyReturnSeconds uint32 `json:"standby_return_seconds,omitempty" since:"2" doc:"How long the cluster must have answered again before its devices return, 10 to 86400; 0 or left out: 300"`
	StandbyWithoutQuorum bool   `json:"standby_without_quorum,omitempty" since:"4" doc:"Gateways without a leader switch by themselves. In a partition, both clusters may then serve devices"`

	CarrySessions bool `json:"carry_sessions,omitempty" since:"3" doc:"Subscriptions, queued and retained messages follow a device when it leaves this cluster or its node"`

	DeviceSubscriptions []string `json:"device_subscriptions,omitempty" since:"4" doc:"Topic filters of the devices whose own subscriptions no gateway has seen in full, at most 64. {key} and {client_id} stand for the device. The QoS is 1, unless a space and qos=0 or qos=2 follow the filter" nullable:"false"`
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
	Replication *uint32 `json:"replication,omitempty" doc:"Points of one member on the ring, 1 to 1000"`
	LoadPercent *uint32 `json:"load_percent,omitempty" doc:"Bound of a member's share, in percent of the mean, 100 to 200"`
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
	Name         string      `json:"name"`
	Spec         ClusterSpec `json:"spec"`
	Nodes        int         `json:"nodes" doc:"Number of members"`
	Devices      int         `json:"devices" doc:"Devices assigned to or placed in this cluster"`
	Version      uint64      `json:"version" doc:"Version of the spec, for If-Match"`
	NodesVersion uint64      `json:"nodes_version" doc:"Version of the member list"`
	Trouble      string      `json:"trouble,omitempty" doc:"What keeps discovery from following the members; missing when nothing does"`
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
	Message  string `json:"message"`
	Wrong    bool   `json:"wrong" doc:"true: the cluster cannot work with these settings. false: the reason may pass, for example if a broker is not up yet"`
}

// ClusterList is the answer to a listing of clusters, sorted by name.
type ClusterList struct {
	Items []Cluster `json:"items" nullable:"false"`
}

// Node is one member of a broker cluster.
type Node struct {
	Name     string `json:"name"`
	ID       uint32 `json:"id" doc:"Given when the node joined the table; never given to another node"`
	Address  string `json:"address" doc:"host:port for MQTT, empty while unknown"`
	State    string `json:"state" doc:"up, down, suspect or evacuating"`
	Draining bool   `json:"draining" doc:"Gets no new devices; its devices are bound elsewhere when they connect again"`
	Version  uint64 `json:"version" doc:"For If-Match"`

	Close *CloseOrder `json:"close,omitempty" doc:"How the sessions on a draining node are closed; missing if they stay until the devices connect again"`
	Held  string      `json:"held,omitempty" doc:"Why these sessions are not closed at the moment"`

	StopWarning string `json:"stop_warning,omitempty" doc:"Why the node is not safe to stop even after a drain"`

	Failure *NodeFailure `json:"failure,omitempty" doc:"Why this gateway could not use the node for the last device that it sent there; missing if it could"`
}

// NodeFailure says why a gateway could not use a broker node for the last device that it sent there.
type NodeFailure struct {
	Cluster     string    `json:"cluster"`
	Node        string    `json:"node"`
	Gateway     string    `json:"gateway,omitempty" doc:"Id of the gateway that saw it; missing for the one that answers"`
	GatewayName string    `json:"gateway_name,omitempty"`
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
	Draining *bool `json:"draining,omitempty"`
	// Close needs a draining node. Devices see their connection close in both modes, so that they come back at once.
	Close *CloseOrder `json:"close,omitempty" doc:"For the sessions on a draining node; next_connect ends the closing. per_second is kept as it is"`
}

// NodeRef is a node as a device record names it. The record keeps an id; a node that left its cluster has no name any more.
type NodeRef struct {
	ID   uint32 `json:"id"`
	Name string `json:"name,omitempty" doc:"Missing when the node is gone"`
	Gone bool   `json:"gone,omitempty" doc:"The node is no longer a member of the cluster"`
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

// Device is the record of one device.
type Device struct {
	Key       string   `json:"key"`
	Cluster   string   `json:"cluster" doc:"Empty when no cluster is decided"`
	Origin    string   `json:"origin" doc:"Who decided the cluster: assigned (operator), placed (policy) or none"`
	Pin       *NodeRef `json:"pin,omitempty" doc:"The operator's node"`
	PinStrict bool     `json:"pin_strict" doc:"Refuse the device rather than fall back from its pin"`
	Binding   *NodeRef `json:"binding,omitempty" doc:"The node that accepted the device and that it returns to"`
	Blocked   bool     `json:"blocked"`
	Version   uint64   `json:"version" doc:"For If-Match"`
	// SeenDaysAgo counts replicated days, of which none is shorter than 24 hours.
	SeenDaysAgo *uint32 `json:"seen_days_ago,omitempty" doc:"Days since a session last confirmed the binding; missing without a binding"`
	// Enforce is the order of the last change, with the rate as it is kept.
	Enforce *CloseOrder  `json:"enforce,omitempty" doc:"What the last change asked for sessions that it puts in the wrong place; missing for next_connect"`
	Shared  *SharedKey   `json:"shared,omitempty" doc:"Set if devices that routing rules tell apart from this one use its key too"`
	Moves   *DeviceMoves `json:"moves,omitempty" doc:"The moves that took the device; not in lists of devices"`

	BlockedUntil time.Time `json:"blocked_until,omitzero" doc:"When the block ends; missing if it has no end"`
}

// SharedKey lists the other tenants of a device key.
type SharedKey struct {
	Others []TenantHome `json:"others" nullable:"false"`
}

// TenantHome is where the device of another tenant is recorded.
type TenantHome struct {
	Cluster string   `json:"cluster"`
	Binding *NodeRef `json:"binding,omitempty"`
	Rule    string   `json:"rule,omitempty" doc:"The routing rule that matched it, if that still exists"`
}

// CloseOrder says what becomes of a device's sessions that a change puts in the wrong place: in another cluster, away from its pin, or blocked. It holds for
// sessions that began before the change, until the next change of the record.
type CloseOrder struct {
	Mode      string `json:"mode,omitempty" doc:"next_connect (nothing is closed; the default), close (the broker publishes the will) or disconnect (it does not)"`
	PerSecond uint32 `json:"per_second,omitempty" doc:"Sessions closed in a second on all gateways together, 1 to 1000000, kept rounded down to 1, 2 or 5 times a power of ten; 0 or left out: as fast as the settings allow"`
}

// DevicePage is one page of a listing, in an order that is not that of the keys but stays the same, on every gateway. NextCursor is empty on the last
// page; a page may be short, even empty, and still have a next.
type DevicePage struct {
	Items      []Device `json:"items" nullable:"false"`
	NextCursor string   `json:"next_cursor,omitempty"`
	Total      *int     `json:"total,omitempty" doc:"With order or connected: the devices of all pages. A key that is connected through several gateways may count once for each"`
	Missing    []string `json:"missing,omitempty" doc:"With connected: ids of gateways that did not answer or run an older release; their devices are left out"`
}

// DevicePut is the operator's whole word on a device: what is left out is taken away, the cluster with all that hangs on it included.
type DevicePut struct {
	Cluster   string `json:"cluster,omitempty" doc:"Name of a cluster; left out: no assignment, and a recorded placement goes too"`
	Pin       string `json:"pin,omitempty" doc:"Name of a node of that cluster"`
	PinStrict bool   `json:"pin_strict,omitempty" doc:"Refuse the device rather than fall back from its pin"`
	Blocked   bool   `json:"blocked,omitempty"`

	Close *CloseOrder `json:"close,omitempty" doc:"For sessions that this change puts in the wrong place; left out: next_connect"`
}

// DevicePatch changes parts of a device record: what is left out stays. A record is made where there is none. At least one field is needed.
type DevicePatch struct {
	Cluster   *string `json:"cluster,omitempty" doc:"Name of a cluster; empty takes assignment or placement away"`
	Pin       *string `json:"pin,omitempty" doc:"Name of a node; empty takes the pin away"`
	PinStrict *bool   `json:"pin_strict,omitempty"`
	Blocked   *bool   `json:"blocked,omitempty"`

	BlockSeconds uint32 `json:"block_seconds,omitempty" maximum:"31536000" doc:"With blocked true: the block ends after so many seconds; 0 or left out: never"`

	Close *CloseOrder `json:"close,omitempty" doc:"For sessions that are in the wrong place then; alone it orders this for the record as it is; left out: next_connect"`
}

// DeviceLine is one line of an import or an export (NDJSON). In an import, fields that are left out stay as they are. An import never closes
// a session: its lines carry no CloseOrder and take back what was ordered before.
type DeviceLine struct {
	Key       string  `json:"key"`
	Cluster   *string `json:"cluster,omitempty"`
	Pin       *string `json:"pin,omitempty"`
	PinStrict *bool   `json:"pin_strict,omitempty"`
	Blocked   *bool   `json:"blocked,omitempty"`
	// BlockedUntil ends the block. It needs Blocked to be true.
	BlockedUntil time.Time `json:"blocked_until,omitzero"`
}

// ListProblem is what is wrong with one value of a device list.
type ListProblem struct {
	Line    int    `json:"line" doc:"Line of the list, from 1"`
	Column  string `json:"column,omitempty" doc:"Name of the column, or its number if the name is not known"`
	Value   string `json:"value,omitempty" doc:"The value, cut if it is long"`
	Message string `json:"message"`
}

// ImportResult says how far an import came. Lines are counted from 1, empty ones too.
type ImportResult struct {
	Accepted          int    `json:"accepted" doc:"Device lines committed"`
	LastCommittedLine int    `json:"last_committed_line" doc:"Every line up to this one is committed; 0 for none"`
	Index             uint64 `json:"index,omitempty" doc:"Raft index of the last committed batch"`
	// Line is the line that stopped the import, 0 when none did. Lines behind LastCommittedLine are not committed,
	// unless the problem's code is "unknown": then the batch that follows it may or may not be.
	Line    int      `json:"line,omitempty" doc:"The line that stopped the import"`
	Lagging []string `json:"lagging,omitzero" doc:"With wait=all: gateways that have not applied the import yet"`

	Duplicates   int           `json:"duplicates,omitempty" doc:"Lines whose key an earlier line had; the last one counts"`
	Encoding     string        `json:"encoding,omitempty" doc:"Encoding of a CSV list"`
	Rejected     int           `json:"rejected,omitempty" doc:"Rows that were not taken"`
	Problems     []ListProblem `json:"problems,omitempty" doc:"What is wrong with the list, the first 100"`
	MoreProblems int           `json:"more_problems,omitempty" doc:"Problems that are not listed"`
	Warnings     []ListProblem `json:"warnings,omitempty" doc:"Ignored columns, and valid rows that may not have the intended effect"`
	Created      int           `json:"created,omitempty" doc:"Devices that had no record before the import"`
	Missing      int           `json:"missing,omitempty" doc:"With a removal: keys that had no record"`
	Changes      *ImportEffect `json:"changes,omitempty" doc:"With dry_run: what the import would do"`

	Assessment *Assessment `json:"assessment,omitempty" doc:"What the change does to devices and applications; with dry_run always, otherwise if it does anything"`
}

// ImportEffect counts devices by what an import would do with their records.
type ImportEffect struct {
	New       int `json:"new" doc:"Devices without a record"`
	Moved     int `json:"moved" doc:"Devices that would belong to another cluster"`
	Changed   int `json:"changed" doc:"Devices with another change, such as a pin or a block"`
	Unchanged int `json:"unchanged"`
	Removed   int `json:"removed,omitempty" doc:"Records that a removal would delete"`
}

// WriteResult is the answer to every write but import and command.
type WriteResult struct {
	Index   uint64   `json:"index" doc:"Raft index of the write"`
	Version uint64   `json:"version,omitempty" doc:"Version of the record now; missing after a deletion"`
	Lagging []string `json:"lagging,omitzero" doc:"With wait=all: ids of gateways that had not applied the write in time; empty when all had"`
	Warning string   `json:"warning,omitempty" doc:"A risk that comes with the change"`

	Assessment *Assessment `json:"assessment,omitempty" doc:"What the change does to devices and applications; with dry_run always, otherwise if it does anything"`
}

// Command is sent to a device through the channel of its cluster. Exactly one of Payload and PayloadBase64 is given.
type Command struct {
	ID            string  `json:"id,omitempty" maxLength:"128" doc:"Idempotency id; made up when left out"`
	Payload       *string `json:"payload,omitempty" doc:"Payload as text"`
	PayloadBase64 *string `json:"payload_base64,omitempty" doc:"Payload as bytes in standard base64"`
	QoS           *uint8  `json:"qos,omitempty" doc:"0 or 1; left out: the channel's"`
	ExpirySeconds *uint32 `json:"expiry_seconds,omitempty" doc:"Message expiry; left out: the channel's"`
	WaitReply     string  `json:"wait_reply,omitempty" doc:"How long to wait for the device's reply, such as 10s; at most 60s"`

	// A gateway of a release without these two fields refuses a command that sets them, and sends nothing.
	Retain   bool   `json:"retain,omitempty" doc:"The broker keeps the command for later subscriptions; an empty payload deletes the kept one"`
	Subtopic string `json:"subtopic,omitempty" doc:"Topic levels below the device's own: config stands for devices/{key}/config. Left out: the channel's topic"`
}

// CommandResult says truthfully what happened to a command.
type CommandResult struct {
	ID      string `json:"id"`
	Outcome string `json:"outcome" doc:"dispatched, no_subscriber, accepted, offline, retained, rejected or unknown"`
	Detail  string `json:"detail,omitempty"`
	Cluster string `json:"cluster"`
	Node    string `json:"node,omitempty"`
	Topic   string `json:"topic,omitempty" doc:"The whole topic of a command with a subtopic; left out for a repeat"`

	Repeated bool          `json:"repeated,omitempty" doc:"Nothing was sent: this is the result of an earlier try with the ID"`
	Reply    *CommandReply `json:"reply,omitempty"`
	NoReply  string        `json:"no_reply,omitempty" doc:"Why the wait for a reply ended without one"`
}

// What became of a session that a broker kept.
const (
	StoredSessionDeleted = "deleted"
	StoredSessionNone    = "none"   // the cluster has no session of the device
	StoredSessionFailed  = "failed" // the detail says why
)

// StoredSession is what became of the session that a cluster kept for a device.
type StoredSession struct {
	Cluster  string `json:"cluster"`
	ClientID string `json:"client_id"`
	Outcome  string `json:"outcome" doc:"deleted, none (the cluster has no session of the device) or failed"`
	Detail   string `json:"detail,omitempty" doc:"Why it failed"`
}

// Gateway is one row of the roster, joined with what the asked gateway sees of it now.
type Gateway struct {
	ID          string `json:"id"`
	Name        string `json:"name"`
	Zone        string `json:"zone,omitempty"`
	PeerAddress string `json:"peer_address"`
	APIAddress  string `json:"api_address,omitempty"`
	Release     string `json:"release,omitempty"`
	Role        string `json:"role" doc:"voter, nonvoter, or none when it is not a Raft member"`
	Leader      bool   `json:"leader"`
	Liveness    string `json:"liveness" doc:"alive, suspect, failed, left or unknown, as gossip has it"`
	Draining    bool   `json:"draining,omitempty" doc:"It closes its sessions and is about to stop"`
	Self        bool   `json:"self" doc:"The gateway that answered"`
	Warning     string `json:"warning,omitempty" doc:"Set for the voters of a zone whose loss would cost the quorum"`
	Version     uint64 `json:"version"`
}

// GatewayList is the roster, sorted by id.
type GatewayList struct {
	Items []Gateway `json:"items" nullable:"false"`
}

// RaftStatus is the consensus as the asked gateway sees it.
type RaftStatus struct {
	State              string  `json:"state" doc:"leader, follower, candidate or shutdown"`
	Term               uint64  `json:"term"`
	CommitIndex        uint64  `json:"commit_index"`
	AppliedIndex       uint64  `json:"applied_index"`
	LastContactSeconds float64 `json:"last_contact_seconds" doc:"Since the leader was last heard; 0 on the leader, negative for never"`
	Voters             int     `json:"voters"`
	Nonvoters          int     `json:"nonvoters"`
}

// Status is what one gateway says of itself and its tables. Index and Checksum belong together: gateways at the same index have the same sum.
type Status struct {
	ID       string     `json:"id"`
	Name     string     `json:"name"`
	Leader   string     `json:"leader" doc:"Id of the leader, empty when there is none"`
	State    string     `json:"state" doc:"Raft state of this gateway"`
	Index    uint64     `json:"index"`
	Checksum string     `json:"checksum" doc:"16 hexadecimal digits"`
	Devices  int        `json:"devices"`
	Clusters int        `json:"clusters"`
	Halted   string     `json:"halted,omitempty" doc:"Why the tables stopped following the log"`
	Alarms   []Alarm    `json:"alarms,omitempty" doc:"Conditions of this gateway that somebody should look at" nullable:"false"`
	Raft     RaftStatus `json:"raft"`
	Release  string     `json:"release"`

	NotReady    []string `json:"not_ready,omitempty" nullable:"false" doc:"Why the gateway should get no devices; missing when it should, as /readyz says"`
	Provisional bool     `json:"provisional,omitempty" doc:"The tables come from the disk of this gateway: no leader has confirmed since the start that nothing is missing"`
	Features    uint32   `json:"features" doc:"Feature level in force; what needs a later one is refused until every gateway knows it"`
	Disk        *DiskUse `json:"disk,omitempty" doc:"The file system of data_dir; missing before it was measured"`

	NodeFailures []NodeFailure `json:"node_failures,omitempty" nullable:"false" doc:"Broker nodes that this gateway could not use for the last device that it sent there"`
	Sessions     int           `json:"sessions" doc:"Devices that are connected through this gateway"`

	IO       string `json:"io,omitempty" doc:"How the gateway reads and writes the sockets of devices: io_uring, epoll or portable"`
	IOReason string `json:"io_reason,omitempty" doc:"Why it uses epoll instead of io_uring"`
}

// DiskUse is the room on a file system.
type DiskUse struct {
	FreeBytes int64 `json:"free_bytes"`
	SizeBytes int64 `json:"size_bytes"`
}

// Alarm is a condition of a gateway that somebody should look at.
type Alarm struct {
	Name   string `json:"name" doc:"A fixed word, also the label of the metric turnout_alarm"`
	Text   string `json:"text"`
	Remedy string `json:"remedy,omitempty" doc:"What to do next, in one sentence; missing from gateways of older releases"`
}

// GatewayAlarm is an alarm of one of the gateways.
type GatewayAlarm struct {
	Gateway     string `json:"gateway" doc:"Id of the gateway"`
	GatewayName string `json:"gateway_name,omitempty"`
	Alarm
}

// AlarmList has the alarms of all gateways.
type AlarmList struct {
	Items []GatewayAlarm `json:"items" nullable:"false"`
	Coverage
}

// Token is what a gateway knows of a bearer token.
type Token struct {
	Name string `json:"name,omitempty" doc:"Missing if the gateway has no tokens"`
	Role string `json:"role" enum:"read,operate,admin" doc:"What the token may do; admin if the gateway has no tokens"`

	Limits *TokenLimits `json:"limits,omitempty" doc:"Set if the role holds only for the devices of some clusters"`
}

// TokenLimits lists for each role the clusters in which the caller has at least that role.
type TokenLimits struct {
	FleetRole string   `json:"fleet_role,omitempty" enum:"read,operate" doc:"A lower role that holds without a limit; it has no list"`
	Read      []string `json:"read,omitempty"`
	Operate   []string `json:"operate,omitempty"`
	Admin     []string `json:"admin,omitempty"`
}

// Readiness is the answer of /readyz.
type Readiness struct {
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons" nullable:"false" doc:"Why the gateway is not ready"`
}
