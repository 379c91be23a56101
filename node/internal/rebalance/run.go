package rebalance

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const (
	// Rounds double from firstRound up to a tenth of the excess, or to roundSeconds at the closing rate. So a round in
	// vain adds little to the necessary reconnects.
	firstRound   = 10
	roundSeconds = 30
	sampleSize   = 200 // devices of a round that the leader looks for

	stepPause = 250 * time.Millisecond // between two questions in a round
	holdPause = time.Second            // between two surveys while the rebalance waits

	// A round ends when 90 % of its devices are back. After returnLimit, 75 % are enough, and fewer stop the rebalance.
	returnLimit = 2 * time.Minute
	// A device that takes a new client ID for each connection is never found. So after sampleLimit, counts may end a round.
	sampleLimit = 15 * time.Second
)

// run is the leader's state for one rebalance.
type run struct {
	*Balancer
	id     uint64
	excess int      // the highest that was seen
	size   int      // of the last round
	tally  arrivals // since the last verdict on the load balancer
}

// arrivals says where closed devices have reconnected.
type arrivals struct {
	closed int
	back   int // at any gateway
	moved  int // at a gateway that lacked sessions
}

// carryOut returns when the rebalance or ctx has ended.
func (r *run) carryOut(ctx context.Context) {
	defer r.warming.Store(false)
	for stopReason := ""; r.goesOn(ctx); {
		s := r.takeSurvey(ctx, loadRequest{Run: r.id})
		r.warming.Store(r.warming.Load() && s.isWarming())
		switch {
		case stopReason != "":
			r.recordEnd(ctx, s, fsm.RebalanceStopped, stopReason)
		case s.hold == "" && s.countExcess() == 0:
			r.recordEnd(ctx, s, fsm.RebalanceDone, "")
		case s.hold != "" || r.warming.Load():
			sleep.For(ctx, holdPause)
		default:
			stopReason = r.playRound(ctx, s)
		}
	}
}

func (r *run) goesOn(ctx context.Context) bool {
	return ctx.Err() == nil && isRunning(r.Tables.Topology(), r.id)
}

func (r *run) recordEnd(ctx context.Context, s *survey, state fsm.RebalanceState, reason string) {
	closed := s.countClosed()
	end := &fsm.ChangeRebalance{ID: r.id, State: state, Millis: time.Now().UnixMilli(), Sessions: uint32(closed), Reason: reason}
	if _, err := r.Propose(ctx, end); err != nil {
		r.Logger.Warn("the end of the gateway rebalance was not recorded", "error", err)
		sleep.For(ctx, holdPause)
		return
	}
	r.Logger.Info("gateway rebalance ended", "state", state, "closed", closed, "reason", reason)
}

// playRound closes some sessions and waits for their devices. It returns the reason to stop, if there is one.
func (r *run) playRound(ctx context.Context, before *survey) (stopReason string) {
	r.excess = max(r.excess, before.countExcess())
	rate := int(r.Tables.Topology().Settings.Closing.Rate())
	// Late devices of the last round make the excess look larger than it is, so a round leaves a fifth of it.
	r.size = max(firstRound, min(2*r.size, r.excess/10, roundSeconds*rate, before.countExcess()*4/5))
	quotas := before.splitRound(r.size)
	if len(quotas) == 0 {
		return fmt.Sprintf("an excess of %d connections remains, because the devices have a keep alive of 0 or above %d s, "+
			"have no key, would reconnect to another broker, or have connected since the start",
			before.countExcess(), before.settings.MaxKeepAlive)
	}
	closed, sample := r.closeSessions(ctx, quotas, divideUp(min(r.size, before.countExcess()), sampleSize))
	a, known := r.awaitDevices(ctx, before, closed, sample)
	switch {
	case !known:
		r.size = 0
		return ""
	case 4*a.back < 3*a.closed:
		return fmt.Sprintf("only %d of %d observed devices reconnected within %.0f minutes; "+
			"check the refusals and the load balancer", a.back, a.closed, returnLimit.Minutes())
	}
	return r.judgeLoadBalancer(before, a)
}

// closeSessions has the gateways close their quotas, until the rebalance has to wait.
func (r *run) closeSessions(
	ctx context.Context, quotas map[fsm.GatewayID]int, sampleEvery int,
) (closed int, sample []sampledDevice) {
	ask := func(ctx context.Context, id fsm.GatewayID) (shedReply, error) {
		return shedCall.Ask(ctx, r.Asker, id, shedRequest{Run: r.id, Sessions: quotas[id], SampleEvery: sampleEvery})
	}
	for {
		for _, a := range rpc.Gather(ctx, slices.Collect(maps.Keys(quotas)), rpc.MaxAtOnce, ask) {
			closed, sample = closed+a.Reply.Closed, append(sample, a.Reply.Sample...)
			// A gateway that did not answer may have closed sessions. Only the next survey can tell.
			if quotas[a.Gateway] -= a.Reply.Closed; quotas[a.Gateway] <= 0 || a.Reply.Exhausted || a.Err != nil {
				delete(quotas, a.Gateway)
			}
		}
		if len(quotas) == 0 || !sleep.For(ctx, stepPause) || r.takeSurvey(ctx, loadRequest{Run: r.id}).hold != "" {
			return closed, sample[:min(len(sample), rpc.MaxItems)]
		}
	}
}

// awaitDevices waits for the devices of a round. A gateway that is silent or busy may hide them, so that time does not
// count. known is false if that lasts, or if the rebalance ends.
func (r *run) awaitDevices(ctx context.Context, before *survey, closed int, sample []sampledDevice) (_ arrivals, known bool) {
	for waited, held := time.Duration(0), time.Duration(0); held < sampleLimit && sleep.For(ctx, stepPause) && r.goesOn(ctx); {
		now := r.takeSurvey(ctx, loadRequest{Run: r.id, Sample: sample})
		if now.hold != "" {
			held += stepPause
			continue
		}
		waited += stepPause
		a, counted := compareSurveys(before, now, closed, len(sample))
		if len(sample) == 0 || waited >= sampleLimit && !a.areBack() && counted.areBack() {
			a = counted
		}
		ended := now.addUp(func(g *gateway) int { return g.Pending }) <= closed/10
		if ended && a.areBack() || waited >= returnLimit {
			return a, true
		}
	}
	return arrivals{}, false
}

func (a arrivals) areBack() bool { return 10*a.back >= 9*a.closed }

// compareSurveys returns the arrivals of a round twice: those of its sample, and an estimate from the numbers of sessions.
func compareSurveys(before, now *survey, closed, sampled int) (found, counted arrivals) {
	found, counted = arrivals{closed: sampled}, arrivals{closed: closed, back: closed}
	earlier := map[fsm.GatewayID]gateway{}
	for _, g := range before.gateways {
		earlier[g.ID] = g
	}
	for _, g := range now.gateways {
		was, existed := earlier[g.ID]
		found.back += g.Found
		counted.back += g.Sessions - was.Sessions
		if !existed || was.Sessions < was.share {
			found.moved += g.Found
			counted.moved += g.Sessions - was.Sessions
		}
	}
	counted.back = min(max(0, counted.back), closed)
	counted.moved = min(max(0, counted.moved), counted.back)
	return found, counted
}

// judgeLoadBalancer returns the reason to stop if too many devices return to gateways that have enough.
func (r *run) judgeLoadBalancer(before *survey, a arrivals) (stopReason string) {
	t := arrivals{back: r.tally.back + a.back, moved: r.tally.moved + a.moved}
	r.tally = arrivals{}
	allowed := int(before.settings.MaxReturns)
	tooMany := 100*(t.back-t.moved) > allowed*t.back
	switch {
	case tooMany && before.isWarming():
		r.warming.Store(true)
		r.size = 0
	case t.back*(100-allowed) < 100*firstRound: // so few that chance could explain it
		if r.tally = t; tooMany {
			r.size = 0
		}
	case tooMany:
		return explainReturns(before, t)
	}
	return ""
}

func explainReturns(s *survey, a arrivals) string {
	text := fmt.Sprintf("the load balancer sends devices back: %d of %d observed devices returned to gateways that have enough; ",
		a.back-a.moved, a.back)
	if a.moved > 0 {
		return text + `let it choose by least connections, or accept more reconnects with ` +
			`"turnout settings set --rebalance-max-returns"`
	}
	emptiest := slices.MinFunc(s.gateways, func(x, y gateway) int { return cmp.Compare(x.Sessions-x.share, y.Sessions-y.share) })
	return text + "check that it knows gateway " + emptiest.Name +
		" and chooses by least connections, not by a hash of the source address"
}
