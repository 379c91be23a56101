package directory

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

// stateFile, in the data directory, carries presence from one process to the next.
const stateFile = "presence"

type savedState struct {
	Stopped     bool        `cbor:"1,keyasint,omitempty"` // false while the process runs, and so after a crash
	ResetReason string      `cbor:"2,keyasint,omitempty"`
	Departures  []Departure `cbor:"3,keyasint,omitempty"`
}

// farewell says that a gateway stops in order.
type farewell struct {
	From       fsm.GatewayID `cbor:"1,keyasint"`
	Epoch      uint64        `cbor:"2,keyasint"`
	HandedOver bool          `cbor:"3,keyasint,omitempty"` // other gateways have taken all its departures
}

// maxHandOverBytes keeps one call below the limit of the peer port.
const maxHandOverBytes = 48 << 10

// maxHandedOver is about how many departures the calls can pass on within answerWait.
const maxHandedOver = 10_000

// loadState goes on where the last process stopped, and reports whether that crashed.
func (p *presence) loadState() (crashed bool) {
	var state savedState
	b, err := os.ReadFile(filepath.Join(p.DataDir, stateFile))
	if err == nil {
		err = codec.Unmarshal(b, &state)
	}
	if errors.Is(err, fs.ErrNotExist) {
		state.Stopped = true
	} else if err != nil {
		p.Logger.Error("saved presence cannot be read", "error", err)
		state = savedState{}
	}
	if !state.Stopped {
		p.reportReset(reasonCrash, p.started)
	} else if state.ResetReason != "" {
		p.reportReset(state.ResetReason, p.started)
	}
	p.adoptDepartures(state.Departures)
	p.saveState(savedState{})
	return !state.Stopped
}

func (p *presence) saveState(state savedState) {
	b, err := cbor.Marshal(state)
	if err == nil {
		err = durable.WriteFile(filepath.Join(p.DataDir, stateFile), b)
	}
	if err != nil {
		p.Logger.Error("presence not saved", "departures", len(state.Departures), "error", err)
	}
}

// handOverDepartures gives the departures to other gateways and saves the rest. It reports whether none is left.
func (p *presence) handOverDepartures(ctx context.Context, others []fsm.GatewayID) bool {
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	backlog := p.readBacklog(time.Now())
	list := make([]Departure, 0, len(p.departures.byDue))
	for d := range p.departures.all {
		// The Reporter saves its queue, but this gateway may never start again.
		if d.number == 0 || d.number > backlog.Done && backlog.Failing {
			list = append(list, p.exportDeparture(d))
		}
	}
	p.saveState(savedState{Stopped: true, ResetReason: p.resetReason, Departures: list}) // the process may not last
	total := len(list)
	// A departure that is too large for any call must not hold back the others.
	slices.SortStableFunc(list, func(a, b Departure) int {
		return cmp.Compare(len(a.ClientID)/maxHandOverBytes, len(b.ClientID)/maxHandOverBytes)
	})
	for len(list) > 0 && len(others) > 0 {
		n := countFitting(list)
		if taken, _ := adoptCall.Ask(ctx, p.Network, others[0], list[:n]); taken {
			list = list[n:]
		} else {
			others = others[1:]
		}
	}
	if len(list) < total {
		p.saveState(savedState{Stopped: true, ResetReason: p.resetReason, Departures: list})
	}
	return len(list) == 0
}

func (p *presence) exportDeparture(d *departure) Departure {
	p.postponeEnd(d)
	return Departure{Device: d.event, Begun: d.begun, Tenant: d.tenant, Repeated: d.has(flagRepeated)}
}

// answerAdopt refuses while a crash of this successor would lose the departures without anybody noticing.
func (d *Directory) answerAdopt(list []Departure) bool {
	return d.arrivals.Load() == nil && d.Adopt(list)
}

// countFitting returns how many departures fit into one call, and at least one.
func countFitting(list []Departure) (n int) {
	for size := 0; n < len(list); n++ {
		d := &list[n]
		size += 80 + len(d.Key) + len(d.ClientID) + len(d.Cluster) + len(d.Node) + len(d.Rule) + len(d.Gateway) +
			len(d.GatewayName) + len(d.Reason)
		if size > maxHandOverBytes {
			return max(n, 1)
		}
	}
	return n
}

// Leave hands over or saves the devices that this gateway waits for, and tells the others that it stops. Call it after
// Run has returned. It takes two seconds at most, plus the time of the disk. In the middle of an upgrade it does
// nothing: either the other process goes on, or the end counts as a crash.
func (d *Directory) Leave(ctx context.Context) {
	p := d.publisher
	if !d.Active() || p.handOver.link != nil {
		return
	}
	others := slices.DeleteFunc(slices.Clone(p.streams.view.ids), func(id fsm.GatewayID) bool { return id == p.Self })
	bye := farewell{From: p.Self, Epoch: p.epoch, HandedOver: true}
	if p.presence != nil && len(p.presence.departures.byDue) > maxHandedOver {
		// Saving so many may outlast the stop, so the farewell goes first. The owners adopt them from their records.
		bye.HandedOver = false
		defer p.presence.handOverDepartures(ctx, nil)
	} else if p.presence != nil {
		bye.HandedOver = p.presence.handOverDepartures(ctx, slices.DeleteFunc(slices.Clone(others), d.Suspects))
	}
	farewellCall.AskEach(ctx, p.Network, others, bye) // a gateway that misses the farewell reports a crash
}

func (d *Directory) answerFarewell(f farewell) struct{} {
	if !d.Active() {
		return struct{}{}
	}
	d.members.update(f.From, func(m *member) { m.stopped, m.suspected = f.Epoch, true })
	d.partition.takeFarewell(f)
	return struct{}{}
}
