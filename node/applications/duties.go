package applications

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const (
	checkPause = time.Second
	// settleChecks is how many checks in a row must see the same. A reconnect or a new cluster takes less.
	settleChecks = 5
	// silentChecks applies instead to the applications of a gateway that does not answer and that gossip shows as gone.
	silentChecks = 60
	maxNamed     = 3 // applications in one alarm
	// maxReordered applies instead to the alarm about order, because `application list` does not show whom that concerns.
	maxReordered = 64
)

func repeatCheck(ctx context.Context, check func()) {
	for sleep.Round(ctx, checkPause) {
		check()
	}
}

// gaps counts for each application the checks in a row at which it missed a leg.
type gaps map[string]int

// describeLasting takes the summaries of one check, and returns the text of the alarm.
func (g *gaps) describeLasting(list []client.Application) string {
	next, texts := gaps{}, []string(nil)
	for _, a := range list {
		if a.MissingLegs == 0 {
			continue
		}
		if next[a.ID] = (*g)[a.ID] + 1; next[a.ID] >= settleChecks {
			texts = append(texts, fmt.Sprintf("application %.64q misses %s (%d of %d broker connections missing)",
				a.ClientID, a.Problem, a.MissingLegs, a.LegCount))
		}
	}
	*g = next
	return joinFirst(texts)
}

// joinFirst makes the text of an alarm from one text for each application.
func joinFirst(texts []string) string {
	if slices.Sort(texts); len(texts) > maxNamed {
		texts = append(texts[:maxNamed], fmt.Sprintf("and %d more", len(texts)-maxNamed))
	}
	return strings.Join(texts, "; ")
}

// WatchConnections keeps the alarms for the applications of this gateway until ctx ends.
func (o *Overview) WatchConnections(ctx context.Context) {
	var seen gaps
	repeatCheck(ctx, func() {
		var list []client.Application
		for _, a := range o.ListLocal() {
			list = append(list, summarize(a, false))
		}
		o.Peer.SetAlarm(peer.AlarmApplicationLeg, seen.describeLasting(list))
		o.Peer.SetAlarm(peer.AlarmApplicationOrder, o.describeReordered())
		failures := o.listLocalFailures()
		o.Peer.SetAlarm(peer.AlarmApplicationRefused, describeFailures(failures, false))
		o.Peer.SetAlarm(peer.AlarmApplicationDropped, describeFailures(failures, true))
	})
}

// describeReordered names the applications that this gateway has seen getting messages in an uncertain order. The
// leader adds those whose records say so, because their gateways may have stopped.
func (o *Overview) describeReordered() string {
	var ids []string
	if o.ListReordered != nil {
		ids = o.ListReordered()
	}
	if o.leads.Load() {
		for _, a := range o.Tables.Topology().Applications {
			if time.Now().UnixMilli()-a.Reordered < fsm.ReorderedMillis && !slices.Contains(ids, a.ID.ClientID) {
				ids = append(ids, a.ID.ClientID)
			}
		}
	}
	if len(ids) == 0 {
		return ""
	}
	slices.Sort(ids)
	var names []string
	for _, id := range ids[:min(len(ids), maxReordered)] {
		names = append(names, fmt.Sprintf("%.64q", id))
	}
	if len(ids) > len(names) {
		names = append(names, fmt.Sprintf("and %d more that the logs of their gateways name", len(ids)-len(names)))
	}
	return "a device's queued messages came from two brokers, in any order, to these applications: " + strings.Join(names, ", ")
}

// recordVersion is one state of a record.
type recordVersion struct {
	id      fsm.ApplicationID
	version uint64
}

// Lead keeps the alarm for absent applications and corrects their records, until ctx ends. It is a duty of the leader.
func (o *Overview) Lead(ctx context.Context) {
	defer o.Peer.SetAlarm(peer.AlarmApplicationAway, "") // the next leader has it
	o.leads.Store(true)
	defer o.leads.Store(false)
	var seen gaps
	var outdated map[recordVersion]int // checks in a row
	repeatCheck(ctx, func() {
		topo, now := o.Tables.Topology(), time.Now().UnixMilli()
		if len(topo.Applications) == 0 {
			o.Peer.SetAlarm(peer.AlarmApplicationAway, seen.describeLasting(nil))
			return
		}
		found, coverage := o.gatherConnected(ctx, "")
		next, away := map[recordVersion]int{}, []client.Application(nil)
		for _, record := range topo.Applications {
			_, connected := found[record.ID]
			if !connected && !record.Expired(now) {
				away = append(away, summarize(describeRecord(topo, record), false))
			}
			correction := planCorrection(record, connected, now)
			if correction == nil {
				continue
			}
			key, needed := recordVersion{record.ID, record.Version}, settleChecks
			if slices.Contains(coverage.Missing, string(record.Gateway)) {
				if !connected && o.isAlive(record.Gateway) { // the application may well be connected there
					continue
				}
				needed = silentChecks
			}
			if next[key] = outdated[key] + 1; next[key] >= needed {
				_, _ = o.Peer.Propose(ctx, correction) // the next check tries again
			}
		}
		outdated = next
		o.Peer.SetAlarm(peer.AlarmApplicationAway, seen.describeLasting(away))
	})
}

// isAlive reports whether gossip shows a gateway as running.
func (o *Overview) isAlive(id fsm.GatewayID) bool {
	gossip, ok := o.Peer.(interface{ Alive(fsm.GatewayID) bool })
	return ok && gossip.Alive(id)
}

func (o *Overview) missesRunningGateway(coverage client.Coverage) bool {
	return slices.ContainsFunc(coverage.Missing, func(g string) bool { return o.isAlive(fsm.GatewayID(g)) })
}

// planCorrection returns the command that brings a record up to date, nil if it is. A gateway that crashes cannot
// write that its applications have left, and their sessions would never expire.
func planCorrection(record *fsm.Application, connected bool, now int64) fsm.Command {
	corrected := *record
	switch {
	case connected && record.Left != 0: // its gateway was only cut off
		corrected.Left = 0
	case !connected && record.Left == 0:
		corrected.Left = now
	case record.Expired(now):
		return &fsm.RemoveApplication{ID: record.ID, IfVersion: &record.Version}
	default:
		return nil
	}
	put := &fsm.PutApplication{Application: corrected, IfVersion: &record.Version}
	if put.Amend = record.IsHub(); put.Amend { // its filters do not fit into a command
		put.Application.Filters = nil
	}
	return put
}
