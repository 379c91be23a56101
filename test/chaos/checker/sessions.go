package checker

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// checkSessionLists: a list has no session that the brokers do not have, and lacks only those of gateways that it
// names as missing. It names none without a fault.
func (t *truth) checkSessionLists() *Verdict {
	v := &Verdict{Invariant: "session lists show what the brokers had"}
	tally := map[string]int{}
	for _, e := range t.byKind[history.SessionList] {
		tally["lists"]++
		listed := map[history.Row]bool{}
		for _, row := range e.Rows {
			v.Checked++
			listed[row] = true
			fits := func(s *session) bool { return slices.Contains(t.describeSession(s, e.At), row) }
			if !slices.ContainsFunc(t.findPossible(row.Name, lookBack(e, 0)), fits) {
				v.add(t.world, e.At, row.Name, "%s lists %s at %q through %s, where no broker had it",
					e.Gateway, row.Name, row.Node, row.Gateway)
			}
		}
		if len(e.Lagging) > 0 {
			tally["incomplete"]++
			if !t.hasFault(lookBack(e, t.limits.Notice), hitsGateways) && !t.hasFault(lookBack(e, 0), handsOver) {
				v.add(t.world, e.At, "", "%s misses %v, although all gateways were well", e.Gateway, e.Lagging)
			}
		}
		for _, device := range t.devices {
			s := t.findCertain(device, lookBack(e, t.limits.Fresh))
			if s == nil || slices.Contains(e.Lagging, s.gateway) || slices.Contains(e.Lagging, "*") {
				continue
			}
			if !slices.ContainsFunc(t.describeSession(s, e.At), func(row history.Row) bool { return listed[row] }) {
				v.add(t.world, e.At, device, "%s does not list %s, which was at %s through %s",
					e.Gateway, device, s.node, s.gateway)
			}
		}
	}
	v.Note = counts(tally)
	return v
}

// describeSession returns the rows that may stand for a session. A node that just came or went may have no name.
func (t *truth) describeSession(s *session, at int64) []history.Row {
	rows := []history.Row{{Name: s.device, Gateway: s.gateway, Cluster: s.cluster, Node: s.node}}
	if t.changed(at, at) {
		rows = append(rows, history.Row{Name: s.device, Gateway: s.gateway, Cluster: s.cluster},
			history.Row{Name: s.device, Gateway: s.gateway})
	}
	return rows
}

// checkCommands: the outcome of a command agrees with what brokers got and with where the device was.
func (t *truth) checkCommands() *Verdict {
	v := &Verdict{Invariant: "command outcomes are what the brokers saw"}
	published := map[string][]history.Event{}
	for _, e := range t.byKind[history.BrokerCommand] {
		published[e.Name] = append(published[e.Name], e)
	}
	tally := map[string]int{}
	for _, e := range t.byKind[history.Command] {
		v.Checked++
		tally[e.Text]++
		if wrong := t.judgeCommand(e, published[e.Name]); wrong != "" {
			v.add(t.world, e.At, e.Device, "%s says %q of command %s to %s at %q, but %s",
				e.Gateway, e.Text, e.Name, e.Device, e.Node, wrong)
		}
	}
	v.Note = counts(tally)
	return v
}

// searchTime is how long a gateway looks for the device of a command.
const searchTime = 500 * time.Millisecond

// upgradeWait replaces searchTime during an upgrade. After it, a command goes to the recorded node.
const upgradeWait = 8 * time.Second

// judgeCommand returns what contradicts an outcome, or "".
func (t *truth) judgeCommand(e history.Event, published []history.Event) string {
	s := t.findCertain(e.Device, lookBack(e, t.limits.Fresh))
	lately := lookBack(e, t.limits.Notice)
	switch {
	case len(published) > 1:
		return "brokers got it more than once"
	case e.Text == "rejected" && len(published) > 0:
		return "a broker got it"
	case e.Text == "rejected" || e.Text == "unknown":
		if s != nil && !t.isCutOff(lately, e.Gateway, s.gateway) && !t.troubled(s.node, history.Node, e.Call, e.At) {
			return "the device, its node and the gateways were well"
		}
	case len(published) == 0 || published[0].Node != e.Node || published[0].Device != e.Device:
		return "that node did not get it"
	case e.Text != "offline" && published[0].At > plus(e.Call, upgradeWait) && t.hasFault(lookBack(e, 0), handsOver):
	case s != nil && (e.Text == "offline" || e.Node != s.node && !t.isCutOff(lately, e.Gateway, s.gateway)):
		return "the device was at " + s.node + " through " + s.gateway
	case published[0].At > plus(e.Call, searchTime): // a search that timed out must not claim "offline"
	case e.Text != "offline" && len(t.findPossible(e.Device, lookBack(e, 0))) == 0 && !t.hasFault(lately, hitsGateways):
		return "the device was offline"
	}
	return ""
}
