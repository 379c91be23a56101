package rebalance

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// evenPercent is how far a gateway may be above or below its share when a rebalance ends.
const evenPercent = 5

// gateway is one gateway that takes part in rebalances.
type gateway struct {
	fsm.Gateway
	loadReply
	share  int // the sessions that it should have
	excess int // the sessions that it should close; 0 if all gateways of its zone are near their shares
}

// isOff reports whether the distance from the share exceeds both a percentage and a number of sessions.
func (g *gateway) isOff(percent, sessions int) bool {
	return max(g.Sessions-g.share, g.share-g.Sessions) > max(g.share*percent/100, sessions)
}

// survey is the load of all gateways at one moment.
type survey struct {
	settings fsm.RebalanceSettings // with defaults
	gateways []gateway             // by name
	missing  []fsm.GatewayID
	hold     string // why no session may be closed now; empty if they may
}

func (b *Balancer) takeSurvey(ctx context.Context, r loadRequest) *survey {
	topo := b.Tables.Topology()
	s := &survey{settings: topo.Settings.Rebalance.WithDefaults(), hold: b.findHold(topo)}
	var ids []fsm.GatewayID
	for _, g := range topo.Gateways {
		if !slices.Contains(s.settings.Exclude, g.Name) {
			ids = append(ids, g.ID)
		}
	}
	zones := map[string][]gateway{}
	for _, a := range loadCall.AskEach(ctx, b.Asker, ids, r) {
		row, _ := topo.Gateway(a.Gateway)
		busy := a.Reply.Busy
		switch {
		case a.Err != nil:
			s.missing, busy = append(s.missing, a.Gateway), "does not answer; start it, or remove it"
			if fsm.CodeOf(a.Err) == fsm.CodeUnsupported {
				busy = "runs an older release"
			}
		case s.settings.AcrossZones:
			zones[""] = append(zones[""], gateway{Gateway: row, loadReply: a.Reply})
		default:
			zones[row.Zone] = append(zones[row.Zone], gateway{Gateway: row, loadReply: a.Reply})
		}
		if busy != "" && s.hold == "" {
			s.hold = "gateway " + row.Name + " " + busy
		}
	}
	for _, zone := range zones {
		assignShares(zone)
		s.gateways = append(s.gateways, zone...)
	}
	slices.SortFunc(s.gateways, func(x, y gateway) int { return cmp.Or(cmp.Compare(x.Name, y.Name), cmp.Compare(x.ID, y.ID)) })
	return s
}

// findHold returns what forbids closing, or makes devices reconnect anyway.
func (b *Balancer) findHold(topo *fsm.Topology) string {
	switch {
	case len(topo.Gateways) == 0:
		return "this gateway has not joined an installation yet"
	case topo.Settings.Closing.Stopped:
		return string(fsm.HoldStopped)
	case b.Upgrading():
		return "a gateway is being upgraded"
	}
	for _, m := range b.Tables.Moves() {
		if m.State == fsm.MoveRunning && m.Until == 0 {
			return fmt.Sprintf("move %d is running", m.ID)
		}
	}
	for _, c := range topo.Clusters {
		if c.OnStandby {
			return fmt.Sprintf("the devices of cluster %s are at its standby", c.Name)
		}
	}
	return ""
}

// assignShares sets share and excess for gateways behind one load balancer, and reorders them. Shares follow
// max_sessions if the operator has set it everywhere, or if equal shares would not fit. Otherwise they are equal,
// because the load balancer knows nothing of the limits of open files.
func assignShares(zone []gateway) {
	total, limits := 0, 0
	for _, g := range zone {
		total, limits = total+g.Sessions, limits+g.MaxSessions
	}
	weighted := !slices.ContainsFunc(zone, func(g gateway) bool { return !g.Sized }) ||
		slices.ContainsFunc(zone, func(g gateway) bool { return g.MaxSessions < total/len(zone) })
	rest := total
	for i := range zone {
		g := &zone[i]
		if g.share = total / len(zone); weighted && limits > 0 {
			g.share = int(int64(total) * int64(g.MaxSessions) / int64(limits))
		}
		rest -= g.share
	}
	slices.SortStableFunc(zone, func(x, y gateway) int { return cmp.Compare(y.Sessions-y.share, x.Sessions-x.share) })
	for i := range rest { // the fullest keep what rounding has left over
		zone[i].share++
	}
	if slices.ContainsFunc(zone, func(g gateway) bool { return g.isOff(evenPercent, 1) }) {
		for i := range zone {
			zone[i].excess = max(0, zone[i].Sessions-zone[i].share)
		}
	}
}

// splitRound divides up to size closes among the gateways, in proportion to their excess.
func (s *survey) splitRound(size int) map[fsm.GatewayID]int {
	donors := survey{gateways: slices.Clone(s.gateways)}
	donors.gateways = slices.DeleteFunc(donors.gateways, func(g gateway) bool { return g.excess == 0 || g.Exhausted })
	slices.SortStableFunc(donors.gateways, func(x, y gateway) int { return cmp.Compare(y.excess, x.excess) })
	quotas, excess := map[fsm.GatewayID]int{}, donors.countExcess()
	for _, g := range donors.gateways {
		if n := min(g.excess, divideUp(size*g.excess, excess)); n > 0 {
			quotas[g.ID], size, excess = n, size-n, excess-g.excess
		}
	}
	return quotas
}

// isWarming reports whether a gateway that lacks sessions is so new that the load balancer may still hold it back.
func (s *survey) isWarming() bool {
	warmUp := time.Duration(s.settings.WarmUp) * time.Second
	return slices.ContainsFunc(s.gateways, func(g gateway) bool { return g.Sessions < g.share && g.Uptime < warmUp })
}

func (s *survey) countExcess() int { return s.addUp(func(g *gateway) int { return g.excess }) }
func (s *survey) countClosed() int { return s.addUp(func(g *gateway) int { return g.Closed }) }

func (s *survey) addUp(value func(*gateway) int) (sum int) {
	for i := range s.gateways {
		sum += value(&s.gateways[i])
	}
	return sum
}
