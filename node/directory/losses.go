package directory

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// loss is what one partition knows about the end of a holder.
type loss struct {
	Epoch    uint64 `cbor:"1,keyasint,omitempty"` // 0: the partition never saw the gateway run
	View     uint64 `cbor:"2,keyasint,omitempty"` // for which it adopted all entries; 0: it has not
	Devices  int    `cbor:"3,keyasint,omitempty"` // connected devices among them
	Declared bool   `cbor:"4,keyasint,omitempty"` // the loss was reported, or the gateway stopped in order
}

type lossReply struct {
	Settled bool `cbor:"1,keyasint,omitempty"`
	Loss    loss `cbor:"2,keyasint"`
}

func (p *partition) describeLoss(id fsm.GatewayID) (r lossReply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.holders[id]; h != nil {
		r = lossReply{Settled: p.settled, Loss: h.loss}
	}
	return r
}

func (p *partition) markDeclared(id fsm.GatewayID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.holders[id]; h != nil {
		h.loss.Declared = true
	}
}

func (p *partition) swapReported(id fsm.GatewayID, epoch uint64) (before uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h := p.holders[id]; h != nil {
		before, h.reported = h.reported, epoch
	}
	return before
}

// requestResets has the gateways repeat their sessions and send a reset event. The lost one may have been the last to
// know of devices that came from them.
func (p *partition) requestResets(lost fsm.GatewayID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, h := range p.holders {
		h.needsReset = h.needsReset || id != lost || id != p.Self
		h.sendReset()
	}
}

// readSettled returns the view and the epochs of its gateways. The view is nil unless the partition is settled.
func (p *partition) readSettled() (*view, map[fsm.GatewayID]uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.settled {
		return nil, nil
	}
	epochs := map[fsm.GatewayID]uint64{}
	for _, id := range p.view.ids {
		epochs[id] = p.holders[id].epoch
	}
	return p.view, epochs
}

// lossReporter reports gateways that are lost and back. The next running gateway in the order of ids reports a loss.
// A gateway that restarts before anybody has done so reports its own crash.
type lossReporter struct {
	*Options
	partition *partition
	crashed   bool // the last process of this gateway did not stop in order
}

func (l *lossReporter) run(ctx context.Context, started time.Time) {
	ownCrash := l.crashed
	for sleep.Round(ctx, tickPause) {
		v, epochs := l.partition.readSettled()
		if v == nil {
			continue
		}
		ownCrash = ownCrash && !l.reportLoss(ctx, v, l.Self, started)
		for id, epoch := range epochs {
			if l.partition.swapReported(id, 0) == epoch {
				l.Logger.Warn("a gateway that seemed to be gone was only cut off", "gateway", id)
				l.Reporter.ReportGateway(l.newEvent(GatewayBack, id, time.Now()))
			}
		}
		for _, id := range v.absent {
			next, _ := slices.BinarySearch(v.ids, id)
			if v.ids[next%len(v.ids)] == l.Self && !l.partition.describeLoss(id).Loss.Declared {
				l.reportLoss(ctx, v, id, time.Now())
			}
		}
	}
}

// reportLoss adds up what the partitions have adopted from a gateway. It returns false if one cannot tell yet.
func (l *lossReporter) reportLoss(ctx context.Context, v *view, lost fsm.GatewayID, at time.Time) bool {
	sum, views := loss{View: hashGateway(lost)}, map[uint64]bool{}
	for _, id := range v.ids {
		r, err := lossCall.Ask(ctx, l.Network, id, lost)
		if err != nil || !r.Settled {
			return false
		}
		// Partitions that never saw the old process know nothing about this gateway's own crash.
		sum.Declared = sum.Declared || r.Loss.Declared && (r.Loss.Epoch != 0 || lost != l.Self)
		if r.Loss.Epoch != 0 {
			sum.Epoch, sum.View, sum.Devices = r.Loss.Epoch, sum.View+hashGateway(id), sum.Devices+r.Loss.Devices
			views[r.Loss.View] = true
		}
	}
	if !sum.Declared && (sum.Epoch != 0 || l.crashed) {
		e := l.newEvent(GatewayLost, lost, at)
		if len(views) == 1 && views[sum.View] { // every gateway that got entries from it has answered
			e.Devices = &sum.Devices
		}
		l.Logger.Warn("a gateway was lost", "gateway", lost, "name", e.Name, "devices", sum.Devices,
			"all_known", e.Devices != nil)
		l.Reporter.ReportGateway(e)
		l.partition.swapReported(lost, sum.Epoch)
		if e.Devices == nil {
			l.resetAfterLoss(e)
		}
	}
	l.partition.markDeclared(lost)
	return true
}

// resetAfterLoss makes up for devices that no partition knows.
func (l *lossReporter) resetAfterLoss(e GatewayEvent) {
	if e.ID != l.Self { // this gateway sent its own reset when it started
		e.Change, e.Reason, e.Before = GatewayReset, reasonLost, e.At
		l.Reporter.ReportGateway(e)
	}
	l.partition.requestResets(e.ID)
}

func (l *lossReporter) newEvent(change GatewayChange, id fsm.GatewayID, at time.Time) GatewayEvent {
	row, _ := l.Tables.Topology().Gateway(id)
	return GatewayEvent{Change: change, ID: id, Name: row.Name, At: at}
}
