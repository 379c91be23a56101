package fsm

import "strconv"

// KindChangeRebalance is the kind of [ChangeRebalance].
const KindChangeRebalance Kind = 75

// RebalanceState is how far a rebalance of the gateways has come.
type RebalanceState string

// The states. A rebalance leaves RebalanceRunning once, and never returns to it.
const (
	RebalanceRunning   RebalanceState = "running"
	RebalanceDone      RebalanceState = "done"
	RebalanceStopped   RebalanceState = "stopped"   // by itself; Reason says why
	RebalanceCancelled RebalanceState = "cancelled" // by an operator
)

// MaxRebalanceReason bounds Rebalance.Reason, in bytes.
const MaxRebalanceReason = 1024

// Rebalance is one attempt to spread the sessions evenly over the gateways. The leader carries it out. The tables keep
// only the latest one, and only its start and its end. The zero value says that there was none.
type Rebalance struct {
	// ID is the Raft index of the start. Sessions that were routed at this index or later stay, so no device is closed twice.
	ID        uint64         `cbor:"1,keyasint"`
	State     RebalanceState `cbor:"2,keyasint"`
	Automatic bool           `cbor:"3,keyasint,omitempty"` // the standing setting started it
	Excess    uint32         `cbor:"4,keyasint,omitempty"` // sessions above the gateways' shares at the start
	Closed    uint32         `cbor:"5,keyasint,omitempty"` // set at the end
	Reason    string         `cbor:"6,keyasint,omitempty"`
	Started   int64          `cbor:"7,keyasint"` // Unix time in milliseconds
	Ended     int64          `cbor:"8,keyasint,omitempty"`
	Version   uint64         `cbor:"9,keyasint"` // Raft index of the last change
}

// ChangeRebalance starts a rebalance of the gateways if State is RebalanceRunning. Any other state ends one.
type ChangeRebalance struct {
	ID        uint64         `cbor:"1,keyasint,omitempty"` // the rebalance to end
	State     RebalanceState `cbor:"2,keyasint"`
	Millis    int64          `cbor:"3,keyasint"`           // Unix time
	Sessions  uint32         `cbor:"4,keyasint,omitempty"` // Excess for a start, Closed for an end
	Automatic bool           `cbor:"5,keyasint,omitempty"` // for a start
	Reason    string         `cbor:"6,keyasint,omitempty"` // for an end
}

// Kind implements Command.
func (*ChangeRebalance) Kind() Kind { return KindChangeRebalance }

func (*ChangeRebalance) features() Features { return Level7 }

// Validate implements Command.
func (c *ChangeRebalance) Validate() error {
	switch c.State {
	case RebalanceRunning, RebalanceDone, RebalanceStopped, RebalanceCancelled:
	default:
		return invalid("state", "is not known")
	}
	if c.Reason != "" && !validText(c.Reason, MaxRebalanceReason) {
		return invalid("reason", "must be at most %d bytes", MaxRebalanceReason)
	}
	return nil
}

func (t *Tables) applyChangeRebalance(index uint64, c *ChangeRebalance) Result {
	topo := t.topo.Load()
	r := topo.Rebalance
	switch starts, runs := c.State == RebalanceRunning, r.State == RebalanceRunning; {
	case starts && runs:
		return refusal(NewError(CodeInUse, "", "a rebalance of the gateways is already running"))
	case starts:
		r = Rebalance{ID: index, Automatic: c.Automatic, Excess: c.Sessions, Started: c.Millis}
	case !runs || c.ID != r.ID:
		return refusal(NewError(CodeConflict, "", "the rebalance of the gateways has already ended"))
	default:
		r.Closed, r.Reason, r.Ended = c.Sessions, c.Reason, c.Millis
	}
	r.State, r.Version = c.State, index
	next := topo.edit(index)
	next.Rebalance = r
	t.topo.Store(next)
	return Result{Version: index}
}

func (c *ChangeRebalance) describe(_, _ *Topology) Change {
	operation, counted := "stop gateway rebalance", "closed"
	if c.State == RebalanceRunning {
		operation, counted = "start gateway rebalance", "excess"
	}
	return Change{Operation: operation, Values: []ChangedValue{{Name: counted, New: strconv.FormatUint(uint64(c.Sessions), 10)}}}
}
