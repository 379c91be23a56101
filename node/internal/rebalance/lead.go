package rebalance

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// The standing setting starts a rebalance when a gateway has been more than autoPercent and autoSessions away from its
// share for autoPause.
const (
	autoPercent  = 20
	autoSessions = 50
	autoPause    = 5 * time.Second

	// It rests after each rebalance, so that a fleet that does not stay even is not disconnected all day.
	restAfterDone = 10 * time.Minute
	restAfterStop = 6 * time.Hour
)

// Lead carries out rebalances until ctx ends, and starts them if the settings say so. Otherwise it only waits for a
// change of the tables.
func (b *Balancer) Lead(ctx context.Context) {
	defer b.SetAlarm("")
	var unevenSince time.Time
	for ctx.Err() == nil {
		topo := b.Tables.Topology()
		running := topo.Rebalance.State == fsm.RebalanceRunning
		if topo.Settings.Rebalance.Auto && !running {
			unevenSince = b.startIfUneven(ctx, topo, unevenSince)
			pause, cancel := context.WithTimeout(ctx, autoPause)
			_, _ = b.Tables.WaitTopology(pause, topo) // an operator's start ends the pause
			cancel()
			continue
		}
		b.SetAlarm("")
		if unevenSince = (time.Time{}); running {
			(&run{Balancer: b, id: topo.Rebalance.ID}).carryOut(ctx)
		} else if _, err := b.Tables.WaitTopology(ctx, topo); err != nil {
			return
		}
	}
}

// startIfUneven takes and returns the time since which the gateways are uneven; zero if they are not.
func (b *Balancer) startIfUneven(ctx context.Context, topo *fsm.Topology, since time.Time) time.Time {
	s := b.takeSurvey(ctx, loadRequest{})
	if s.hold != "" { // the counts prove nothing, so the alarm stays as it is
		return time.Time{}
	}
	if !slices.ContainsFunc(s.gateways, func(g gateway) bool { return g.isOff(autoPercent, autoSessions) }) {
		b.SetAlarm("")
		return time.Time{}
	}
	if topo.Rebalance.State == fsm.RebalanceStopped {
		b.SetAlarm("the gateways are uneven, and their rebalance has stopped itself: " + topo.Rebalance.Reason)
	}
	if since.IsZero() {
		return time.Now()
	}
	if time.Since(since) < autoPause || s.isWarming() || isResting(topo) {
		return since
	}
	excess := uint32(s.countExcess())
	start := &fsm.ChangeRebalance{State: fsm.RebalanceRunning, Automatic: true, Sessions: excess, Millis: time.Now().UnixMilli()}
	if _, err := b.Propose(ctx, start); err != nil {
		b.Logger.Warn("the gateway rebalance did not start", "error", err)
	} else {
		b.Logger.Info("gateway rebalance started", "excess", excess)
	}
	return since
}

// isResting reports whether the last rebalance ended too recently. New settings may have removed the cause of a stop,
// but they do not overrule an operator.
func isResting(topo *fsm.Topology) bool {
	last := &topo.Rebalance
	rested := time.Since(time.UnixMilli(last.Ended))
	switch {
	case last.State != fsm.RebalanceCancelled && topo.Settings.Version > last.Version:
		return false
	case last.State == fsm.RebalanceDone:
		return rested < restAfterDone
	}
	return rested < restAfterStop
}
