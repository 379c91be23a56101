package fsm

// MoveID numbers a move of devices, from 1. Numbers are given by the tables and never reused.
type MoveID uint32

// Bounds of moves.
const (
	MaxOpenMoves     = 16        // that are not finished
	MaxFinishedMoves = 100       // that are remembered
	MaxMoveKeys      = 1_000_000 // in the list of one move
	MaxMoveWaves     = 10
	MaxMoveWait      = 7 * 24 * 3600 // seconds after a wave
	MaxMoveArrive    = 24 * 3600     // seconds
	maxMoveReason    = 1024
)

// Defaults of a move.
const (
	DefaultMoveRate   = 100 // devices a second
	DefaultMoveArrive = 60  // seconds
)

// ShareWhole is a share of 100 %. Shares are in millionths.
const ShareWhole = 1_000_000

// MoveSpec says which devices move, where to and how. All given conditions must match.
type MoveSpec struct {
	Rebalance bool        `cbor:"1,keyasint,omitempty"` // the devices stay in From, and go to the node where the hash ring has them
	From      ClusterName `cbor:"2,keyasint,omitempty"` // may be empty if Listed
	FromNode  NodeName    `cbor:"3,keyasint,omitempty"`
	To        ClusterName `cbor:"4,keyasint"` // From in a rebalance
	Prefix    DeviceKey   `cbor:"5,keyasint,omitempty"`
	Pattern   string      `cbor:"6,keyasint,omitempty"` // of the device key; see PatternKindOf
	Share     uint32      `cbor:"7,keyasint,omitempty"` // 0 is all of them; the hash of a key decides
	Listed    bool        `cbor:"8,keyasint,omitempty"` // only devices that a MarkMoveDevices put on its list
	Rate      uint32      `cbor:"9,keyasint"`           // devices a second
	Close     CloseMode   `cbor:"10,keyasint"`          // what becomes of their sessions
	Waves     []MoveWave  `cbor:"11,keyasint,omitempty"`
	Window    string      `cbor:"12,keyasint,omitempty"` // time of day in UTC, such as "22:00-05:00"; see ParseWindow
	Arrive    uint32      `cbor:"13,keyasint"`           // seconds that a device which was connected has to arrive
	// Force moves devices although the target lacks the subscriptions of a persistent application.
	Force bool `cbor:"14,keyasint,omitempty"`
	// PlacedOnly leaves out devices that an operator assigned or a routing rule placed. Level7.
	PlacedOnly bool `cbor:"15,keyasint,omitempty"`
}

// MoveWave ends when Share of all devices of the move have moved. Then the move waits.
type MoveWave struct {
	Share uint32 `cbor:"1,keyasint"`
	Wait  uint32 `cbor:"2,keyasint"` // seconds
}

// MoveState is how far a move has come. The numbers are stored: append, never renumber.
type MoveState uint8

// The states.
const (
	MoveListing   MoveState = 1 // its list of devices is being written
	MoveRunning   MoveState = 2
	MovePaused    MoveState = 3 // by an operator
	MoveStopped   MoveState = 4 // by itself; Reason says why
	MoveCancelled MoveState = 5
	MoveDone      MoveState = 6
	MoveReverted  MoveState = 7
)

// Open reports whether a move may still change devices without a revert.
func (s MoveState) Open() bool { return s >= MoveListing && s <= MoveStopped }

// Move is a job that gives many devices another home. The leader carries it out. It is immutable.
type Move struct {
	ID        MoveID    `cbor:"1,keyasint"`
	Spec      MoveSpec  `cbor:"2,keyasint"`
	State     MoveState `cbor:"3,keyasint"`
	Reverting bool      `cbor:"4,keyasint,omitempty"` // it returns the devices; with any state that is open
	Reason    string    `cbor:"5,keyasint,omitempty"` // why it waits or has stopped
	Until     int64     `cbor:"6,keyasint,omitempty"` // it waits until then, Unix time in milliseconds; 0: it does not wait
	By        string    `cbor:"7,keyasint,omitempty"` // name of the token that started it
	Started   int64     `cbor:"8,keyasint"`           // Unix time in milliseconds
	Ended     int64     `cbor:"9,keyasint,omitempty"`
	Version   uint64    `cbor:"10,keyasint"`           // Raft index of the last change by an operator, or of its end
	Wave      uint32    `cbor:"11,keyasint,omitempty"` // waves that are over
	After     DeviceKey `cbor:"12,keyasint,omitempty"` // the devices up to this one, in the order of Tables.Devices, had their turn

	Progress MoveProgress `cbor:"13,keyasint"`
	// Judged is what the progress was when an operator last let the move go on. Devices that were missing then do not stop it again.
	Judged MoveProgress `cbor:"14,keyasint,omitzero"`
	// Last is when it last moved devices or went on after a pause, Unix time in milliseconds. A new leader makes up for the time without one.
	Last int64 `cbor:"15,keyasint"`
	// Tracked says that a batch had MoveDevices.Track.
	Tracked bool `cbor:"16,keyasint,omitempty"`
	// Traced says that the move began at Level7 or later, so each of its devices got a step in its trail.
	Traced bool `cbor:"17,keyasint,omitempty"`
}

// MoveProgress counts the devices of a move.
type MoveProgress struct {
	Total    uint32 `cbor:"1,keyasint,omitempty"` // selected at the start
	Moved    uint32 `cbor:"2,keyasint,omitempty"`
	Live     uint32 `cbor:"3,keyasint,omitempty"` // of Moved, those that were connected and that nobody has changed since
	Arrived  uint32 `cbor:"4,keyasint,omitempty"` // of Live
	Missing  uint32 `cbor:"5,keyasint,omitempty"` // of Live: not arrived in time
	Skipped  uint32 `cbor:"6,keyasint,omitempty"` // changed or removed before their turn
	Reverted uint32 `cbor:"7,keyasint,omitempty"`

	// The following are counted only in a move that is Tracked.
	Diverted     uint32 `cbor:"8,keyasint,omitempty"`  // of Moved: connected, and led elsewhere or changed before they arrived
	BackLive     uint32 `cbor:"9,keyasint,omitempty"`  // of Reverted, those that were connected
	BackArrived  uint32 `cbor:"10,keyasint,omitempty"` // of BackLive
	BackMissing  uint32 `cbor:"11,keyasint,omitempty"` // of BackLive
	BackDiverted uint32 `cbor:"12,keyasint,omitempty"` // of BackLive

	// Unchecked are devices that moved or returned as offline in a batch that was Partial.
	Unchecked uint32 `cbor:"13,keyasint,omitempty"`
	// Expired are moved devices whose records have expired, and with them their trails.
	Expired uint32 `cbor:"14,keyasint,omitempty"`
}

// StartMove begins a move. With a list of devices, MarkMoveDevices with StageListed follow, and then a ChangeMove with MoveBegin.
type StartMove struct {
	Spec   MoveSpec `cbor:"1,keyasint"`
	Total  uint32   `cbor:"2,keyasint"` // devices that its plan has found
	By     string   `cbor:"3,keyasint,omitempty"`
	Millis int64    `cbor:"4,keyasint"` // Unix time
	// EvenRing switches the cluster of a rebalance to RingAlgorithm2 before any device moves. A revert keeps that ring.
	EvenRing bool `cbor:"5,keyasint,omitempty"`
}

// MoveAction is what a ChangeMove does.
type MoveAction string

// What operators do.
const (
	MovePause  MoveAction = "pause"
	MoveResume MoveAction = "resume" // also after it stopped itself
	MoveCancel MoveAction = "cancel" // devices that have moved stay where they are
	MoveRevert MoveAction = "revert" // return the devices that it moved and that nobody has changed since
)

// What the gateways do.
const (
	MoveBegin  MoveAction = "begin"  // the list is complete
	MoveWait   MoveAction = "wait"   // until a time
	MoveGoOn   MoveAction = "go on"  // end a wait
	MoveStop   MoveAction = "stop"   // it stops itself
	MoveFinish MoveAction = "finish" // all devices had their turn
)

// ChangeMove pauses, resumes, cancels or reverts a move, or notes what it does by itself.
type ChangeMove struct {
	Move      MoveID     `cbor:"1,keyasint"`
	Action    MoveAction `cbor:"2,keyasint"`
	Millis    int64      `cbor:"3,keyasint"`           // Unix time
	Reason    string     `cbor:"4,keyasint,omitempty"` // for MoveWait and MoveStop
	Until     int64      `cbor:"5,keyasint,omitempty"` // for MoveWait, Unix time in milliseconds
	Wave      uint32     `cbor:"6,keyasint,omitempty"` // for MoveWait: waves that are over
	IfVersion *uint64    `cbor:"7,keyasint,omitempty"` // nil: any; otherwise: must equal
	Force     bool       `cbor:"8,keyasint,omitempty"` // for MoveResume and MoveRevert: sets MoveSpec.Force
}

// MoveDevices moves a batch of devices, or returns them if the move is being reverted. Each device is judged again when it is applied.
type MoveDevices struct {
	Move   MoveID      `cbor:"1,keyasint"`
	From   DeviceKey   `cbor:"2,keyasint,omitempty"` // After of the move when the batch was made: a batch of a former leader changes nothing
	To     DeviceKey   `cbor:"3,keyasint,omitempty"` // the After that it leaves
	Keys   []DeviceKey `cbor:"4,keyasint,omitempty"` // empty: nothing was found up to To
	Live   []byte      `cbor:"5,keyasint,omitempty"` // a bit for each key, the lowest first: the device is connected
	Millis int64       `cbor:"6,keyasint"`           // Unix time
	// Track follows connected devices through a revert too, and counts those that leave the move before they arrive.
	Track bool `cbor:"7,keyasint,omitempty"`
	// Partial says that a gateway did not answer, so Live may lack devices.
	Partial bool `cbor:"8,keyasint,omitempty"`
}

// MarkMoveDevices notes something about devices of a move. Devices that it is wrong about are passed over.
type MarkMoveDevices struct {
	Move MoveID `cbor:"1,keyasint"`
	// Stage is StageListed to add devices to the list of the move, StageArrived, or StageMissing.
	Stage MoveStage   `cbor:"2,keyasint"`
	Keys  []DeviceKey `cbor:"3,keyasint"`
}
