package api

import (
	"context"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Proposer carries writes into the replicated tables.
type Proposer interface {
	// Propose returns once the local tables have applied the command. A refusal is an *fsm.Error, as the error or in the result.
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// ProposeAhead does not wait for the local tables, unless it is refused.
	ProposeAhead(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
	// WaitAll waits until every gateway of the roster has applied index, or until ctx ends; lagging are those that are not known to have.
	WaitAll(ctx context.Context, index uint64) (lagging []fsm.GatewayID, err error)
}

// Gateways tells what this gateway knows about itself and the others.
type Gateways interface {
	// ListGateways returns the roster, sorted by id, with what this gateway sees of each.
	ListGateways() []client.Gateway
	Status() client.Status
}

// Router explains where a device would go.
type Router interface {
	// Explain decides with the current tables and changes nothing. If connect has a field, it explains a CONNECT with these fields, and the
	// identity template makes the key.
	Explain(key fsm.DeviceKey, connect client.ExplainQuery) client.Explanation
}

// Commander hands a command to the channel of the cluster that a device is connected to, or else of its home.
type Commander interface {
	// Send has no error: if the channel cannot be reached, the outcome says so. ctx ends all waiting, except for the
	// broker's answer to a message that has left.
	Send(ctx context.Context, to Target, cmd Command) client.CommandResult
}

// StoredSessions deletes sessions that brokers keep for clients which are not connected.
type StoredSessions interface {
	// DeleteStored deletes the session of a client identifier in a cluster, unless it may be that of another device.
	// It has no error: the outcome says what happened.
	DeleteStored(ctx context.Context, c *fsm.Cluster, clientID string) client.StoredSession
}

// DeviceStoredSessions is a StoredSessions that knows what drivers can do, and which sessions are those of a device.
type DeviceStoredSessions interface {
	// ForDevice returns a StoredSessions that deletes only sessions of this device, nil if the driver cannot delete any.
	ForDevice(c *fsm.Cluster, key fsm.DeviceKey) StoredSessions
}

// Target is the device that a command is for.
type Target struct {
	Key     fsm.DeviceKey
	Cluster *fsm.Cluster  // as the tables have it; not to be changed
	Node    fsm.Node      // the device's pin or binding, zero when it has none or the node is gone
	Limit   *ClusterLimit // nil unless the caller is limited to clusters
}

// Command is what a device is to get. QoS and Expiry are settled: the channel's own where the caller left them out.
type Command struct {
	ID      string
	Payload []byte
	QoS     uint8
	Expiry  time.Duration // 0 for none

	IDSource  IDSource
	WaitReply time.Duration // 0: no reply is expected
	Retain    bool
	Subtopic  string // levels below the device's own topic, checked; empty: the channel's topic
}

// IDSource says who chose the ID of a command, and so whether the command may be a repeat.
type IDSource uint8

// The sources of IDs.
const (
	IDOfCaller  IDSource = iota
	IDOfGateway          // new, but the caller may repeat the command with it
	IDOfBatch            // new, and not remembered
)

// Sessions finds and closes sessions on all gateways. A gateway that cannot be asked or does not answer in time is listed as missing; the
// answer then covers the others.
type Sessions interface {
	// ListSessions returns a page within seconds, whatever the gateways do. The error is an *fsm.Error about the cursor.
	ListSessions(ctx context.Context, q SessionQuery) (client.SessionPage, error)
	// CloseSessions closes sessions. The error is an *fsm.Error or ErrUnreachable; there is one only if o names a session.
	CloseSessions(ctx context.Context, o CloseSessions) (client.ClosedSessions, error)
	// CountSessions returns within about a second.
	CountSessions(ctx context.Context) client.SessionCounts
	// FindDuplicates finds sessions that have a newer one with the same client identifier and key at another broker node.
	FindDuplicates(ctx context.Context, q DuplicateQuery) client.Duplicates
}

// SessionQuery chooses sessions. Zero fields match all.
type SessionQuery struct {
	Key     fsm.DeviceKey
	Cluster fsm.ClusterID
	Node    fsm.NodeID
	Gateway fsm.GatewayID
	Cursor  string // NextCursor of the page before; its gateway may have left the cluster
	Limit   int    // sessions per page, at least 1
}

// ClusterChecker tests the spec of a broker cluster from this gateway.
type ClusterChecker interface {
	// CheckCluster reads the files that the spec refers to and connects to the brokers. It returns within seconds and changes nothing.
	CheckCluster(ctx context.Context, spec fsm.ClusterSpec) []client.ClusterFinding
}

// NodeFailures knows which broker nodes gateways cannot use, and why.
type NodeFailures interface {
	// NodeFailures returns what this gateway has seen, without the fields about a gateway.
	NodeFailures() []client.NodeFailure
	// ListNodeFailures asks all gateways about the nodes of a cluster. It returns within seconds, whatever they do.
	ListNodeFailures(ctx context.Context, cluster fsm.ClusterID) client.NodeFailureList
}

// Rules judges lists of routing rules.
type Rules interface {
	// HiddenRules returns the rules that can never apply, because one ahead of them matches the same devices.
	HiddenRules(rules []fsm.Rule) []client.HiddenRule
	// ForecastRules says what the rules would do with the devices that have a record. It looks at all of them, and ends with ctx.
	ForecastRules(ctx context.Context, rules []fsm.Rule) (client.RuleForecast, error)
}

// Moves plans and starts moves of devices, and tells how they go. To pause, resume, cancel or revert one, propose an [fsm.ChangeMove].
type Moves interface {
	// PlanMove says what a move would do. It looks at all device records, and ends with ctx. The error is an *fsm.Error: the same that StartMove would have.
	PlanMove(ctx context.Context, spec client.MoveSpec) (client.MovePlan, error)
	// StartMove starts a move. by is for the history of changes and may be nil. The version of the result is that of the move. The error is an *fsm.Error.
	StartMove(ctx context.Context, spec client.MoveSpec, by *fsm.Author) (client.Move, fsm.Result, error)
	// ListMoves returns the moves that the tables have, the newest first.
	ListMoves() []client.Move
	// MissingDevices returns up to limit devices that were connected when a move changed them, and have not arrived since. more says that there are others.
	MissingDevices(ctx context.Context, id uint64, limit int) (missing []client.MissingDevice, more bool, err error)
}

// AssessedMoves are Moves that also say what a move costs.
type AssessedMoves interface {
	// StartAssessedMove is StartMove with the assessment.
	StartAssessedMove(ctx context.Context, spec client.MoveSpec, by *fsm.Author) (client.MoveResult, error)
	// AssessMoveChange fails with an *fsm.Error where the tables would refuse the change.
	AssessMoveChange(ctx context.Context, c *fsm.ChangeMove, dryRun bool) (*client.Assessment, error)
}

// Alarms asks all gateways for their alarms.
type Alarms interface {
	// ListAlarms returns within seconds, whatever they do.
	ListAlarms(ctx context.Context) client.AlarmList
}

// CloseSessions is an order to close the session ID, or all sessions of Key.
type CloseSessions struct {
	ID   string // of a client.Session
	Key  fsm.DeviceKey
	Mode fsm.CloseMode // ClosePlain or CloseDisconnect
}

// DuplicateQuery asks for duplicates. Unless it is a dry run, the older sessions are closed.
type DuplicateQuery struct {
	DryRun bool
	Mode   fsm.CloseMode
	Limit  int // pairs, at least 1
}

// Drainer has gateways stop in good order.
type Drainer interface {
	// Drain returns as soon as the gateway has begun. The error is an *fsm.Error or ErrUnreachable.
	Drain(ctx context.Context, id fsm.GatewayID) error
}

// Remover takes gateways out of the cluster for good.
type Remover interface {
	// Remove returns the index of the change of the roster, 0 when the gateway had no row there. by is for the history of changes; nil writes none. The
	// error is an *fsm.Error.
	Remove(ctx context.Context, id fsm.GatewayID, force bool, by *fsm.Author) (index uint64, err error)
}

// ErrUnreachable says that a gateway cannot be reached and nothing was done there.
var ErrUnreachable = errors.New("the gateway cannot be reached")
