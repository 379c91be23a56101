// Package problems says what is wrong with a broker cluster, and which problem is the consequence of which. The verdict
// on the fleet and the history of alarms both use it, so they agree. It has no state.
//
// Gateways of all releases send an alarm as a name and a text, so the broker that it is about is read from the text.
// An alarm whose text is not understood remains a problem of its own.
package problems

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const quoted = `"(?:[^"\\]|\\.)*"`

var (
	clause       = regexp.MustCompile(`(?:` + quoted + `|[^;])+`)
	namedCluster = regexp.MustCompile(`^(?:no node of )?the cluster (\S+) `)
	silentBroker = regexp.MustCompile(`^application ` + quoted + `[^:]* last: (?:[a-z ]+ ` + quoted + `: )?` +
		`broker (\S+)(?:: | is not connected| sent no PUBACK).*\(repair the broker`)

	// subjects find "cluster" or "cluster/node" in one clause of an alarm.
	subjects = map[string]*regexp.Regexp{
		peer.AlarmClusterDown:        namedCluster,
		peer.AlarmClusterRefusing:    namedCluster,
		peer.AlarmSessionsLost:       namedCluster,
		peer.AlarmLocalStandby:       namedCluster,
		peer.AlarmStandby:            namedCluster,
		peer.AlarmApplicationLeg:     regexp.MustCompile(`^application ` + quoted + ` misses (\S+): `),
		peer.AlarmApplicationRefused: silentBroker,
		peer.AlarmApplicationDropped: silentBroker,
		peer.AlarmShareMember:        regexp.MustCompile(`^` + quoted + ` at (\S+): `),
		peer.AlarmShareLoss:          regexp.MustCompile(`^` + quoted + `: (\S+) `),
	}
)

// DescribeNodeState returns what the tables hold against a node, "" for nothing.
func DescribeNodeState(s fsm.NodeState) string {
	switch s {
	case fsm.NodeDown:
		return "the node is down"
	case fsm.NodeSuspect:
		return "its cluster does not list the node"
	}
	return ""
}

// SplitByBroker returns one problem for each cluster or node that an alarm names. Other problems stay whole.
func SplitByBroker(p client.HealthProblem) (parts []client.HealthProblem) {
	subject := subjects[p.Alarm]
	if subject == nil {
		return []client.HealthProblem{p}
	}
	at := -1 // the part that the last clause went to
	for _, text := range clause.FindAllString(p.Text, -1) {
		part := p
		part.Text = strings.TrimSpace(text)
		m := subject.FindStringSubmatch(part.Text)
		if m != nil {
			part.Cluster, part.Node, _ = strings.Cut(m[1], "/")
		}
		if m != nil || strings.HasPrefix(part.Text, "application ") {
			at = slices.IndexFunc(parts, func(x client.HealthProblem) bool { return x.Cluster == part.Cluster && x.Node == part.Node })
		}
		if at < 0 {
			at, parts = len(parts), append(parts, part)
		} else {
			parts[at].Text += "; " + part.Text
		}
	}
	return parts
}

// MayExplain reports whether a problem can be the cause of others. Such a problem is never a consequence.
func MayExplain(p client.HealthProblem) bool { return p.Kind == "node" || p.Kind == "gateway" }

// Explains reports whether effect follows from cause, given that they coincide. effect is a result of SplitByBroker,
// and clusterDown says whether its cluster has no usable node at that time.
func Explains(cause, effect client.HealthProblem, clusterDown bool) bool {
	switch {
	case cause.Kind == "gateway":
		isSeparator := func(r rune) bool { return strings.ContainsRune(` ,;:()"`, r) }
		return effect.Alarm == "voter_lost" && len(cause.Gateways) == 1 &&
			slices.Contains(strings.FieldsFunc(effect.Text, isSeparator), cause.Gateways[0])
	case cause.Kind != "node" || cause.Cluster != effect.Cluster:
		return false
	case MayExplain(effect) || effect.Kind == "drain":
		return false
	case effect.Node != "":
		return effect.Node == cause.Node
	}
	// While another node works, a dead one does not explain why an application or discovery fails at the cluster.
	return clusterDown || effect.Alarm == peer.AlarmSessionsLost
}

// MarkConsequences sets CausedBy in a list of current problems. An alarm about several brokers is a consequence only if
// all of them are explained, and then names the first cause. A cause without a remedy gets that of a consequence.
func MarkConsequences(list []client.HealthProblem) {
	down := map[string]bool{}
	for _, p := range list {
		if p.Alarm == peer.AlarmClusterDown {
			for _, part := range SplitByBroker(p) {
				down[part.Cluster] = true
			}
		}
	}
	for i, p := range list {
		if MayExplain(p) {
			continue
		}
		var causes []int
		for _, part := range SplitByBroker(p) {
			explains := func(cause client.HealthProblem) bool { return Explains(cause, part, down[part.Cluster]) }
			causes = append(causes, slices.IndexFunc(list, explains))
		}
		if len(causes) > 0 && !slices.Contains(causes, -1) {
			list[i].CausedBy = &causes[0]
			list[causes[0]].Remedy = cmp.Or(list[causes[0]].Remedy, p.Remedy)
		}
	}
}
