package moves

import (
	"context"
	"log/slog"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/internal/assess"
)

// Proposer writes a command into the replicated tables and waits until the local ones have it.
type Proposer interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
}

// Fleet asks all gateways about devices. *fleet.Fleet is one.
type Fleet interface {
	// FindDevices returns a state for each key. With a since above 0, it also says why devices were refused in that time. missing are gateways that did not
	// answer.
	FindDevices(ctx context.Context, keys []fsm.DeviceKey, since time.Duration) (states []fleet.DeviceState, missing []fsm.GatewayID)
}

// Options are what Moves are made of. All are needed but the probe, the assessor and the logger.
type Options struct {
	Tables   *fsm.Tables
	Proposer Proposer
	Fleet    Fleet
	// Barrier returns once the tables hold everything that any gateway acknowledged before the call.
	Barrier func(ctx context.Context) (index uint64, err error)
	// Alarm puts the alarm about moves on, or changes its text; an empty text takes it off.
	Alarm  func(text string)
	Logger *slog.Logger
	// Probe reports whether a node answers when it is dialled as devices dial it. nil: the tables are believed.
	Probe func(context.Context, *fsm.Cluster, fsm.Node) bool
	// Assessor says what a move would cost. nil: one that knows only the tables.
	Assessor *assess.Assessor
}

// Moves plans, starts and carries out moves of devices. It implements api.Moves.
type Moves struct {
	tables   *fsm.Tables
	proposer Proposer
	fleet    Fleet
	barrier  func(context.Context) (uint64, error)
	alarm    func(text string)
	probe    func(context.Context, *fsm.Cluster, fsm.Node) bool
	log      *slog.Logger
	assessor *assess.Assessor
	live     allowance // of devices that are connected, for all moves together
}

// New returns Moves. Nothing runs until [Moves.Lead] is called.
func New(o Options) *Moves {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Assessor == nil {
		o.Assessor = assess.New(assess.Options{Tables: o.Tables})
	}
	return &Moves{
		tables: o.Tables, proposer: o.Proposer, fleet: o.Fleet, barrier: o.Barrier, alarm: o.Alarm, log: o.Logger,
		probe: o.Probe, assessor: o.Assessor,
	}
}

// writeWait is for the outcome of one command.
const writeWait = 10 * time.Second

func (m *Moves) propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, writeWait)
	defer cancel()
	res, err := m.proposer.Propose(ctx, cmd)
	if err == nil {
		err = res.Err()
	}
	return res, err
}
