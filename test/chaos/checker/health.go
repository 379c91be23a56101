package checker

import (
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// The alarms about broker clusters. Their text names the clusters.
const (
	alarmDown     = "cluster_down"
	alarmRefusing = "cluster_refusing"
	alarmSessions = "sessions_lost"
)

// leastSessions is how many sessions a cluster must have had for an alarm about its devices to be due.
const leastSessions = 20

// couldKnow reports whether there was a quorum for as long as a report may take, and the gateway heard from it.
func (t *truth) couldKnow(e history.Event) bool {
	return !t.isCutOff(lookBack(e, 0), e.Gateway) &&
		!t.hasFault(lookBack(e, t.limits.Converge), func(s *span) bool { return !s.quorum })
}

// checkNodeStates: a node that has been dead for a while is not up. One that has run for a while is up, even if it
// refuses all credentials.
func (t *truth) checkNodeStates() *Verdict {
	v := &Verdict{Invariant: "node states are what the nodes recorded"}
	tally := map[string]int{}
	for _, e := range t.byKind[history.NodeList] {
		if !t.couldKnow(e) {
			continue
		}
		during := lookBack(e, t.limits.Converge)
		during.from = max(during.from, min(t.begin, e.Call))
		for _, row := range e.Rows {
			ran, dead := slices.ContainsFunc(t.running[row.Node], during.within), t.wasDead(row.Node, during)
			unmanaged := func(s *span) bool { return slices.Contains(s.targets, row.Cluster+"-manager") }
			broken := t.troubled(row.Node, history.Node, during.from, during.to)
			paused := func(s *span) bool { // too short for a gap in the signs of life, or too recent
				return s.has(row.Node, history.Node) && s.mended >= during.from && !t.wasRefusing(row.Node, e.Call)
			}
			switch {
			case !ran && !dead, broken && t.hasFault(during, unmanaged):
				continue
			case dead && row.State == "up":
				v.add(t.world, e.At, "", "%s says that %s of %s is up, but it was dead", e.Gateway, row.Node, row.Cluster)
			case ran && row.State != "up" && !t.hasFault(during, paused):
				v.add(t.world, e.At, "", "%s says that %s of %s is %s, but it ran", e.Gateway, row.Node, row.Cluster, row.State)
			}
			v.Checked++
			tally[row.State]++
		}
	}
	v.Note = counts(tally)
	return v
}

func (t *truth) wasDead(node string, during window) bool {
	during.from = minus(during.from, time.Second) // it died some time after its last sign of life
	return !slices.ContainsFunc(t.running[node], during.touches)
}

func (t *truth) wasRefusing(node string, at int64) bool {
	return inside(t.running[node], at) && !inside(t.serving[node], at)
}

// checkAlarms: an outage that has lasted for a while has its alarm, and an alarm has a cause.
func (t *truth) checkAlarms() *Verdict {
	v := &Verdict{Invariant: "alarms are on in an outage, and only then"}
	tally := map[string]int{}
	for _, e := range t.byKind[history.AlarmList] {
		v.Checked++
		for _, row := range e.Rows {
			tally[row.Name]++
			if !t.hasCause(row, lookBack(e, t.limits.Converge)) {
				v.add(t.world, e.At, "", "%s has the alarm %s without a cause: %s", row.Gateway, row.Name, row.Text)
			}
		}
		if len(e.Lagging) > 0 || !t.couldKnow(e) {
			continue
		}
		for _, cluster := range t.clustersAt(t.begin) {
			due := t.findDueAlarm(cluster, lookBack(e, t.limits.Converge))
			if due == "" {
				continue
			}
			tally["due"]++
			isDue := func(row history.Row) bool { return row.Name == due && namesCluster(row, cluster) }
			if !slices.ContainsFunc(e.Rows, isDue) {
				v.add(t.world, e.At, "", "%s shows no alarm %s for %s after %s", e.Gateway, due, cluster, t.limits.Converge)
			}
		}
	}
	v.Note = counts(tally)
	return v
}

func namesCluster(row history.Row, cluster string) bool {
	words := strings.FieldsFunc(row.Text, func(r rune) bool { return r != '-' && !unicode.IsLetter(r) })
	return slices.Contains(words, cluster)
}

// findDueAlarm returns the alarm for the state that a cluster was in all the while, or "".
func (t *truth) findDueAlarm(cluster string, during window) string {
	nodes := slices.DeleteFunc(t.nodesOf(cluster), func(node string) bool { return t.wasDead(node, during) })
	accepted := func(n string) bool { return !t.wasRefusing(n, during.from) || !t.wasRefusing(n, during.to) }
	switch {
	case during.from < t.begin:
		return ""
	case len(nodes) == 0:
		return alarmDown
	case t.countSessions(cluster, during) > 0,
		t.countSessions(cluster, window{minus(during.from, t.limits.Stale), during.from}) < leastSessions:
		return ""
	case !slices.ContainsFunc(nodes, accepted):
		if t.hasFault(during, hitsDevices) {
			return "" // nobody came to be refused
		}
		return alarmRefusing
	case !slices.ContainsFunc(nodes, func(n string) bool { return !slices.ContainsFunc(t.serving[n], during.within) }):
		return alarmSessions
	}
	return ""
}

// countSessions returns how many sessions a cluster had at any time of the window.
func (t *truth) countSessions(cluster string, during window) (n int) {
	for s, last := range t.lastSeen {
		if s.cluster == cluster && during.touches(window{s.began, last}) {
			n++
		}
	}
	return n
}

// hasCause reports whether anything happened that an alarm may be about. Recordings tell nothing of disks and files.
func (t *truth) hasCause(row history.Row, during window) bool {
	cutOff := t.troubled(row.Gateway, history.Reach, during.from, during.to)
	switch row.Name {
	case "standby", "standby_without_quorum":
		return slices.ContainsFunc(t.lost(), func(s *span) bool {
			return namesCluster(row, s.cluster) && during.touches(window{s.from, s.mended})
		})
	case alarmDown, alarmRefusing:
		return t.hadOutage(row, during)
	case alarmSessions:
		return t.hadOutage(row, during) || t.hasFault(during, hitsDevices) || during.to > t.rest && namesOnlyVisited(row) ||
			t.hasFault(during, func(s *span) bool { return s.does(history.Serving) && !s.quorum })
	case "webhook":
		return cutOff || t.hasFault(during, hitsReceiver)
	case "registry":
		return cutOff
	case "no_leader", "voter_lost":
		return t.hasFault(during, hitsGateways)
	case "move":
		return t.hasFault(during, hitsNodes) || t.hasFault(during, hitsGateways) || t.hasFault(during, hitsDevices)
	}
	return true
}

// namesOnlyVisited reports whether an alarm is about the clusters of turnout-bench alone. Its devices come after the
// last fault, and all leave without a DISCONNECT.
func namesOnlyVisited(row history.Row) bool {
	return !slices.ContainsFunc(strings.Split(row.Text, ";"), func(part string) bool {
		return !namesCluster(history.Row{Text: part}, "mosquitto") && !namesCluster(history.Row{Text: part}, "fake")
	})
}

// hadOutage reports whether an alarm names a cluster, or its static mirror, and no node of that served all the while.
func (t *truth) hadOutage(row history.Row, during window) bool {
	during.from = max(during.from, t.begin)
	served := func(node string) bool { return slices.ContainsFunc(t.serving[node], during.within) }
	found := false
	for _, cluster := range t.clustersAt(during.to) {
		if namesCluster(row, cluster) && slices.ContainsFunc(t.nodesOf(cluster), served) {
			return false
		}
		mirrored := slices.ContainsFunc(t.changes, func(e history.Event) bool {
			return e.Cluster == cluster && e.At <= t.begin && served(e.Node)
		})
		found = found || namesCluster(row, cluster) || namesCluster(row, cluster+"-static") && !mirrored
	}
	return found
}
