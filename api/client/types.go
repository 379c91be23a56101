package client

import "time"

// Device is the record of one device.
type Device struct {
	Key       string   `json:"key" doc:"Device key"`
	Cluster   string   `json:"cluster" doc:"Empty when no cluster is decided"`
	Origin    string   `json:"origin" doc:"Who decided the cluster: assigned (operator), placed (policy) or none"`
	Pin       *NodeRef `json:"pin,omitempty" doc:"The operator's node"`
	PinStrict bool     `json:"pin_strict" doc:"Refuse the device rather than fall back from its pin"`
	Binding   *NodeRef `json:"binding,omitempty" doc:"The node that accepted the device and that it returns to"`
	Blocked   bool     `json:"blocked" doc:"The gateways refuse the device"`
	Version   uint64   `json:"version" doc:"For If-Match"`
	// SeenDaysAgo counts replicated days, of which none is shorter than 24 hours.
	SeenDaysAgo *uint32 `json:"seen_days_ago,omitempty" doc:"Days since a connection last confirmed the binding; missing without a binding"`
	// Enforce is the order of the last change, with the rate as it is kept.
	Enforce *CloseOrder  `json:"enforce,omitempty" doc:"What the last change asked for connections that it puts in the wrong place; missing for next_connect"`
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
	Cluster string   `json:"cluster" doc:"Name of the cluster"`
	Binding *NodeRef `json:"binding,omitempty"`
	Rule    string   `json:"rule,omitempty" doc:"The routing rule that matched it, if that still exists"`
}

// CloseOrder says what becomes of a device's sessions that a change puts in the wrong place: in another cluster, away from its pin, or blocked. It holds for
// sessions that began before the change, until the next change of the record.
type CloseOrder struct {
	Mode      string `json:"mode,omitempty" doc:"next_connect (nothing is closed; the default), close (the broker publishes the will) or disconnect (it does not)"`
	PerSecond uint32 `json:"per_second,omitempty" doc:"Connections closed in a second on all gateways together, 1 to 1000000, kept rounded down to 1, 2 or 5 times a power of ten; 0 or left out: as fast as the settings allow"`
}

// DevicePage is one page of a listing, in an order that is not that of the keys but stays the same, on every gateway. NextCursor is empty on the last
// page; a page may be short, even empty, and still have a next.
type DevicePage struct {
	Items      []Device `json:"items" nullable:"false"`
	NextCursor string   `json:"next_cursor,omitempty" doc:"Cursor of the next page, if there is one"`
	Total      *int     `json:"total,omitempty" doc:"With order or connected: the devices of all pages. A key that is connected through several gateways may count once for each"`
	Missing    []string `json:"missing,omitempty" doc:"With connected: ids of gateways that did not answer or run an older release; their devices are left out"`
}

// DevicePut is the operator's whole word on a device: what is left out is taken away, the cluster with all that hangs on it included.
type DevicePut struct {
	Cluster   string `json:"cluster,omitempty" doc:"Name of a cluster; left out: no assignment, and a recorded placement goes too"`
	Pin       string `json:"pin,omitempty" doc:"Name of a node of that cluster"`
	PinStrict bool   `json:"pin_strict,omitempty" doc:"Refuse the device rather than fall back from its pin"`
	Blocked   bool   `json:"blocked,omitempty" doc:"The gateways refuse the device"`

	Close *CloseOrder `json:"close,omitempty" doc:"For connections that this change puts in the wrong place; left out: next_connect"`
}

// DevicePatch changes parts of a device record: what is left out stays. A record is made where there is none. At least one field is needed.
type DevicePatch struct {
	Cluster   *string `json:"cluster,omitempty" doc:"Name of a cluster; empty takes assignment or placement away"`
	Pin       *string `json:"pin,omitempty" doc:"Name of a node; empty takes the pin away"`
	PinStrict *bool   `json:"pin_strict,omitempty" doc:"Refuse the device if its pinned node cannot serve it"`
	Blocked   *bool   `json:"blocked,omitempty" doc:"The gateways refuse the device"`

	BlockSeconds uint32 `json:"block_seconds,omitempty" maximum:"31536000" doc:"With blocked true: the block ends after so many seconds; 0 or left out: never"`

	Close *CloseOrder `json:"close,omitempty" doc:"For connections that are in the wrong place then; alone it orders this for the record as it is; left out: next_connect"`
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
	Message string `json:"message" doc:"Explanation for people"`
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
	Unchanged int `json:"unchanged" doc:"Devices whose record stays as it is"`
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
	ID      string `json:"id" doc:"Id of the command"`
	Outcome string `json:"outcome" doc:"dispatched, no_subscriber, accepted, offline, retained, rejected or unknown"`
	Detail  string `json:"detail,omitempty" doc:"Explanation for people"`
	Cluster string `json:"cluster" doc:"Name of the cluster"`
	Node    string `json:"node,omitempty" doc:"Name of the node"`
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
	Cluster  string `json:"cluster" doc:"Name of the cluster"`
	ClientID string `json:"client_id" doc:"MQTT client identifier"`
	Outcome  string `json:"outcome" doc:"deleted, none (the cluster has no session of the device) or failed"`
	Detail   string `json:"detail,omitempty" doc:"Why it failed"`
}

// Gateway is one row of the roster, joined with what the asked gateway sees of it now.
type Gateway struct {
	ID          string `json:"id" doc:"Id of the gateway"`
	Name        string `json:"name" doc:"Name of the gateway"`
	Zone        string `json:"zone,omitempty" doc:"Zone from its configuration"`
	PeerAddress string `json:"peer_address" doc:"Address of its peer port"`
	APIAddress  string `json:"api_address,omitempty" doc:"Address of its admin API"`
	Release     string `json:"release,omitempty" doc:"Release that the gateway runs"`
	Role        string `json:"role" doc:"voter, nonvoter, or none when it is not a Raft member"`
	Leader      bool   `json:"leader" doc:"It is the leader"`
	Liveness    string `json:"liveness" doc:"alive, suspect, failed, left or unknown, as gossip has it"`
	Draining    bool   `json:"draining,omitempty" doc:"It closes its connections and is about to stop"`
	Self        bool   `json:"self" doc:"The gateway that answered"`
	Warning     string `json:"warning,omitempty" doc:"Set for the voters of a zone whose loss would cost the quorum"`
	Version     uint64 `json:"version" doc:"Version of the record"`
}

// GatewayList is the roster, sorted by id.
type GatewayList struct {
	Items []Gateway `json:"items" nullable:"false"`
}

// RaftStatus is the consensus as the asked gateway sees it.
type RaftStatus struct {
	State              string  `json:"state" doc:"leader, follower, candidate or shutdown"`
	Term               uint64  `json:"term" doc:"Raft term"`
	CommitIndex        uint64  `json:"commit_index" doc:"Last Raft index known to be committed"`
	AppliedIndex       uint64  `json:"applied_index" doc:"Raft index that the tables have reached"`
	LastContactSeconds float64 `json:"last_contact_seconds" doc:"Since the leader was last heard; 0 on the leader, negative for never"`
	Voters             int     `json:"voters" doc:"Gateways that vote"`
	Nonvoters          int     `json:"nonvoters" doc:"Gateways that do not vote"`
}

// Status is what one gateway says of itself and its tables. Index and Checksum belong together: gateways at the same index have the same sum.
type Status struct {
	ID       string     `json:"id" doc:"Id of the gateway"`
	Name     string     `json:"name" doc:"Name of the gateway"`
	Leader   string     `json:"leader" doc:"Id of the leader, empty when there is none"`
	State    string     `json:"state" doc:"Raft state of this gateway"`
	Index    uint64     `json:"index" doc:"Raft index that the tables have reached"`
	Checksum string     `json:"checksum" doc:"16 hexadecimal digits"`
	Devices  int        `json:"devices" doc:"Number of devices"`
	Clusters int        `json:"clusters" doc:"Number of clusters"`
	Halted   string     `json:"halted,omitempty" doc:"Why the tables stopped following the log"`
	Alarms   []Alarm    `json:"alarms,omitempty" doc:"Conditions of this gateway that somebody should look at" nullable:"false"`
	Raft     RaftStatus `json:"raft"`
	Release  string     `json:"release" doc:"Release that the gateway runs"`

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
	FreeBytes int64 `json:"free_bytes" doc:"Free space on the file system"`
	SizeBytes int64 `json:"size_bytes" doc:"Size of the file system"`
}

// Alarm is a condition of a gateway that somebody should look at.
type Alarm struct {
	Name   string `json:"name" doc:"A fixed word, also the label of the metric turnout_alarm"`
	Text   string `json:"text" doc:"Explanation for people"`
	Remedy string `json:"remedy,omitempty" doc:"What to do next, in one sentence; missing from gateways of older releases"`
}

// GatewayAlarm is an alarm of one of the gateways.
type GatewayAlarm struct {
	Gateway     string `json:"gateway" doc:"Id of the gateway"`
	GatewayName string `json:"gateway_name,omitempty" doc:"Name of the gateway"`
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
	Read      []string `json:"read,omitempty" doc:"Clusters in which the caller has at least this role"`
	Operate   []string `json:"operate,omitempty" doc:"Clusters in which the caller has at least this role"`
	Admin     []string `json:"admin,omitempty" doc:"Clusters in which the caller has at least this role"`
}

// Readiness is the answer of /readyz.
type Readiness struct {
	Ready   bool     `json:"ready" doc:"The gateway should get devices"`
	Reasons []string `json:"reasons" nullable:"false" doc:"Why the gateway is not ready"`
}
