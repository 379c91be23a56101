package fsm

import "slices"

// Kind numbers a command. Numbers are written to disk and to other gateways: append, never renumber, never reuse.
type Kind uint16

// The kinds of commands.
const (
	KindInit          Kind = 1
	KindPutCluster    Kind = 2
	KindRemoveCluster Kind = 3
	KindUpdateNodes   Kind = 4
	KindSetNode       Kind = 5
	KindPutDevices    Kind = 6
	KindRemoveDevices Kind = 7
	KindBind          Kind = 8
	KindPutSettings   Kind = 9
	KindPutGateway    Kind = 10
	KindRemoveGateway Kind = 11
	KindNoteDiscovery Kind = 12
	KindRaiseFeatures Kind = 13
	KindAdvanceDay    Kind = 14
	KindSeen          Kind = 15
	KindExpire        Kind = 16
	KindRecorded      Kind = 17
	KindPutRule       Kind = 19
	KindRemoveRule    Kind = 20
	KindReplaceRules  Kind = 21

	KindStartMove       Kind = 23
	KindChangeMove      Kind = 24
	KindMoveDevices     Kind = 25
	KindMarkMoveDevices Kind = 26

	KindSwitchStandby Kind = 27

	KindPutApplication    Kind = 30
	KindRemoveApplication Kind = 31

	KindNoteInvite Kind = 50

	KindPutSharedTopic    Kind = 60
	KindRemoveSharedTopic Kind = 61
	KindNoteSharedTopic   Kind = 62

	KindEndBlocks Kind = 70

	KindNoteKeyless Kind = 71
)

// Command is one change of the tables. Validate checks everything that does not depend on the tables; it is called by
// Encode at the gateway that proposes. Apply checks what does depend on them, the same way on every gateway.
type Command interface {
	Kind() Kind
	Validate() error
}

// Init gives an empty set of tables its identity and first settings. Once tables have a cluster id it changes nothing.
type Init struct {
	Settings Settings `cbor:"1,keyasint"`
}

// PutCluster adds a broker cluster or replaces its spec. A renewed spec keeps ids, nodes and devices.
type PutCluster struct {
	Name      ClusterName `cbor:"1,keyasint"`
	Spec      ClusterSpec `cbor:"2,keyasint"`
	IfVersion *uint64     `cbor:"3,keyasint,omitempty"` // nil: any; 0: must not exist; otherwise: must equal
}

func (c *PutCluster) features() Features { return c.Spec.features() }

// RemoveCluster removes a cluster that no device and no policy refers to.
type RemoveCluster struct {
	Name      ClusterName `cbor:"1,keyasint"`
	IfVersion *uint64     `cbor:"2,keyasint,omitempty"`
	Force     bool        `cbor:"3,keyasint,omitempty"` // also if sessions wait there to be carried
}

// NodeChange is what discovery learned of one member.
type NodeChange struct {
	Name    NodeName  `cbor:"1,keyasint"`
	Address string    `cbor:"2,keyasint"`
	State   NodeState `cbor:"3,keyasint"`
}

// UpdateNodes writes what discovery found: members that are new or changed, and members that are gone.
type UpdateNodes struct {
	Cluster ClusterName  `cbor:"1,keyasint"`
	Upsert  []NodeChange `cbor:"2,keyasint,omitempty"`
	Remove  []NodeName   `cbor:"3,keyasint,omitempty"`
	// IfNodesVersion guards the list that the plan was made from; nil: any.
	IfNodesVersion *uint64 `cbor:"4,keyasint,omitempty"`
	// Remember keeps the ids of the removed nodes for their return.
	Remember bool `cbor:"5,keyasint,omitempty"`
}

func (c *UpdateNodes) features() Features {
	if c.Remember || slices.ContainsFunc(c.Upsert, func(n NodeChange) bool { return n.State == NodeEvacuating }) {
		return FeaturesSecond
	}
	return FeaturesFirst
}

// SetNode changes what the operator decides about a member.
type SetNode struct {
	Cluster   ClusterName `cbor:"1,keyasint"`
	Node      NodeName    `cbor:"2,keyasint"`
	Draining  bool        `cbor:"3,keyasint"`
	IfVersion *uint64     `cbor:"4,keyasint,omitempty"`
	// Close is for the sessions on a draining node. Nil leaves it as it is; CloseNextConnect ends the closing. The end of the drain takes it away.
	Close *CloseOrder `cbor:"5,keyasint,omitempty"`
}

func (c *SetNode) features() Features {
	if c.Close != nil {
		return FeaturesThird
	}
	return FeaturesFirst
}

// DeviceChange is the operator's word on one device. Nil fields stay as they are; a record is made where there is none.
// A change of cluster drops pin and binding; the binding survives an assignment to the cluster that the device is in.
type DeviceChange struct {
	Key       DeviceKey    `cbor:"1,keyasint"`
	Cluster   *ClusterName `cbor:"2,keyasint,omitempty"` // "" takes the assignment and everything that hangs on it away
	Pin       *NodeName    `cbor:"3,keyasint,omitempty"` // "" takes the pin away
	PinStrict *bool        `cbor:"4,keyasint,omitempty"`
	Blocked   *bool        `cbor:"5,keyasint,omitempty"`
	IfVersion *uint64      `cbor:"6,keyasint,omitempty"` // nil: any; 0: must not exist; otherwise: must equal
	// BlockedUntil needs Blocked to be true. 0 is a block without an end.
	BlockedUntil UnixTime `cbor:"7,keyasint,omitempty"`
}

// PutDevices changes device records, all or none.
type PutDevices struct {
	Changes []DeviceChange `cbor:"1,keyasint"`
	// Close is for the sessions of these devices. Nil is CloseNextConnect, which also takes back what an earlier change asked for them.
	Close *CloseOrder `cbor:"2,keyasint,omitempty"`
}

// RemoveDevices deletes device records, all or none. Deleting what is not there is CodeNotFound.
type RemoveDevices struct {
	Keys      []DeviceKey `cbor:"1,keyasint"`
	IfVersion *uint64     `cbor:"2,keyasint,omitempty"` // guards every key of the batch
}

// Binding says that a device was accepted by a node of a cluster. Being an array it cannot grow: an older gateway would refuse
// what a newer one applies. One more field means one more kind.
type Binding struct {
	_       struct{} `cbor:",toarray"`
	Key     DeviceKey
	Cluster ClusterID
	Node    NodeID
}

// Bind records bindings, each put-if-absent: it never moves a device that has a cluster elsewhere, never binds to a node that is draining or
// evacuating, and replaces a binding only when its node is gone or one of these. Where unknown devices are refused it makes no record. It can be applied any number of times.
type Bind struct {
	Bindings []Binding `cbor:"1,keyasint"`
	// ByRule is for devices that a routing rule led to their node. It moves a device that the policy or a rule placed elsewhere, and makes records where
	// unknown devices are refused. It never touches what an operator assigned or pinned.
	ByRule bool `cbor:"2,keyasint,omitempty"`
	// Tenants is empty, or has the bytes of one [Tenant] for each binding. A binding changes only its tenant's home.
	Tenants []byte `cbor:"3,keyasint,omitempty"`
}

func (c *Bind) features() Features {
	if len(c.Tenants) > 0 {
		return FeaturesFourth
	}
	if c.ByRule {
		return FeaturesSecond
	}
	return FeaturesFirst
}

// PutSettings changes the replicated settings. Nil fields stay.
type PutSettings struct {
	Identity *string `cbor:"1,keyasint,omitempty"`
	Unknown  *Policy `cbor:"2,keyasint,omitempty"`
	// Force lets the identity template change although devices are recorded under keys of the old one.
	Force     bool           `cbor:"3,keyasint,omitempty"`
	IfVersion *uint64        `cbor:"4,keyasint,omitempty"`
	Closing   *ClosingChange `cbor:"5,keyasint,omitempty"`
	Expiry    *ExpiryChange  `cbor:"6,keyasint,omitempty"`

	DeviceTopics *DeviceTopicsChange `cbor:"7,keyasint,omitempty"`
	OtherTopics  *OtherTopics        `cbor:"8,keyasint,omitempty"`
	Rebalance    *RebalanceChange    `cbor:"15,keyasint,omitempty"`
}

func (c *PutSettings) features() Features {
	if c.Rebalance != nil {
		return Level7
	}
	if c.DeviceTopics != nil || c.OtherTopics != nil {
		return FeaturesFourth
	}
	level := FeaturesFirst
	if c.Identity != nil {
		level = identityFeatures(*c.Identity)
	}
	if c.Unknown != nil {
		level = max(level, c.Unknown.features())
	}
	return level
}

// PutGateway writes a row of the roster. A row that is there unchanged stays as it is, version included.
type PutGateway struct {
	Gateway Gateway `cbor:"1,keyasint"`
}

// RemoveGateway takes a gateway off the roster.
type RemoveGateway struct {
	ID GatewayID `cbor:"1,keyasint"`
}

// NoteDiscovery records what keeps discovery from following a cluster, so that every gateway can tell. It changes no version.
type NoteDiscovery struct {
	Cluster ClusterName `cbor:"1,keyasint"`
	Trouble string      `cbor:"2,keyasint,omitempty"` // empty: nothing does any more
}

// Kind implements Command.
func (*NoteDiscovery) Kind() Kind { return KindNoteDiscovery }

// Kind implements Command.
func (*RaiseFeatures) Kind() Kind { return KindRaiseFeatures }

// Kind implements Command.
func (*AdvanceDay) Kind() Kind { return KindAdvanceDay }

// Kind implements Command.
func (*Seen) Kind() Kind { return KindSeen }

// Kind implements Command.
func (*Expire) Kind() Kind { return KindExpire }

// Kind implements Command.
func (*Init) Kind() Kind { return KindInit }

// Kind implements Command.
func (*PutCluster) Kind() Kind { return KindPutCluster }

// Kind implements Command.
func (*RemoveCluster) Kind() Kind { return KindRemoveCluster }

// Kind implements Command.
func (*UpdateNodes) Kind() Kind { return KindUpdateNodes }

// Kind implements Command.
func (*SetNode) Kind() Kind { return KindSetNode }

// Kind implements Command.
func (*PutDevices) Kind() Kind { return KindPutDevices }

// Kind implements Command.
func (*RemoveDevices) Kind() Kind { return KindRemoveDevices }

// Kind implements Command.
func (*Bind) Kind() Kind { return KindBind }

// Kind implements Command.
func (*PutSettings) Kind() Kind { return KindPutSettings }

// Kind implements Command.
func (*PutGateway) Kind() Kind { return KindPutGateway }

// Kind implements Command.
func (*RemoveGateway) Kind() Kind { return KindRemoveGateway }

// Known reports whether this version has commands of the kind.
func (k Kind) Known() bool { return newCommand(k) != nil }

// newCommand returns an empty command of the kind, nil when this version does not know it.
func newCommand(k Kind) Command {
	switch k {
	case KindInit:
		return new(Init)
	case KindPutCluster:
		return new(PutCluster)
	case KindRemoveCluster:
		return new(RemoveCluster)
	case KindUpdateNodes:
		return new(UpdateNodes)
	case KindSetNode:
		return new(SetNode)
	case KindPutDevices:
		return new(PutDevices)
	case KindRemoveDevices:
		return new(RemoveDevices)
	case KindBind:
		return new(Bind)
	case KindPutSettings:
		return new(PutSettings)
	case KindPutGateway:
		return new(PutGateway)
	case KindRemoveGateway:
		return new(RemoveGateway)
	case KindNoteDiscovery:
		return new(NoteDiscovery)
	case KindRaiseFeatures:
		return new(RaiseFeatures)
	case KindAdvanceDay:
		return new(AdvanceDay)
	case KindSeen:
		return new(Seen)
	case KindNoteKeyless:
		return new(NoteKeyless)
	case KindEndBlocks:
		return new(EndBlocks)
	case KindExpire:
		return new(Expire)
	case KindNoteInvite:
		return new(NoteInvite)
	case KindPutRule:
		return new(PutRule)
	case KindRemoveRule:
		return new(RemoveRule)
	case KindReplaceRules:
		return new(ReplaceRules)
	case KindChangeRebalance:
		return new(ChangeRebalance)
	case KindStartMove:
		return new(StartMove)
	case KindChangeMove:
		return new(ChangeMove)
	case KindMoveDevices:
		return new(MoveDevices)
	case KindMarkMoveDevices:
		return new(MarkMoveDevices)
	case KindNoteSessions:
		return new(NoteSessions)
	case KindSwitchStandby:
		return new(SwitchStandby)
	case KindPutApplication:
		return new(PutApplication)
	case KindRemoveApplication:
		return new(RemoveApplication)
	case KindPutSharedTopic:
		return new(PutSharedTopic)
	case KindRemoveSharedTopic:
		return new(RemoveSharedTopic)
	case KindNoteSharedTopic:
		return new(NoteSharedTopic)
	case KindRecorded:
		return new(Recorded)
	}
	return nil
}
