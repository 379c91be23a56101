package fleet

import (
	"cmp"
	"context"
	"regexp"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/problems"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/cause"
)

const startNode = "Start the node, or check the network to it."

// alarmTimes are the times in the text of an alarm, by which the same alarm differs from gateway to gateway.
var alarmTimes = regexp.MustCompile(`\d{4}-\d\d-\d\dT[0-9:.]+Z`)

// JudgeFleet implements api.FleetHealth. It uses only the tables and what all gateways answer, this one included.
func (f *Fleet) JudgeFleet(ctx context.Context) client.FleetHealth {
	answers, missing := alarmsCall.AskAll(ctx, &f.gateways, alarmsRequest{Failures: true})
	topo := f.tables.Topology()
	if len(answers) == 0 || !f.isInRoster(topo) { // this gateway is not in the roster, and its own alarms may say why
		own, _ := f.answerAlarms(ctx, alarmsRequest{Failures: true})
		answers = append(answers, rpc.Answer[alarmsReply]{Gateway: "this gateway", Reply: own})
	}
	slices.SortStableFunc(answers, func(a, b rpc.Answer[alarmsReply]) int {
		return cmp.Compare(nameGateway(topo, a.Gateway), nameGateway(topo, b.Gateway))
	})
	out := client.FleetHealth{Problems: mergeAlarms(topo, answers), Coverage: rpc.Coverage(missing)}
	alarms := len(out.Problems)
	if len(topo.Gateways) == 0 {
		out.Problems = append(out.Problems, client.HealthProblem{
			Kind: "gateway", Text: "this gateway has not joined an installation", Remedy: "Start the gateways of peer.join.",
		})
	}
	for _, id := range missing {
		out.Problems = append(out.Problems, client.HealthProblem{
			Kind: "gateway", Gateways: []string{nameGateway(topo, id)}, Text: "the gateway does not answer",
			Remedy: "Start it, or remove it if it is gone for good.",
		})
	}
	failures := mergeFailures(topo, answers)
	told := slices.ContainsFunc(out.Problems, func(p client.HealthProblem) bool { return p.Alarm == peer.AlarmStandby })
	for _, c := range topo.Clusters {
		if c.OnStandby && !told && !topo.IsSwitchedLocally(c.ID) {
			out.Problems = append(out.Problems, client.HealthProblem{
				Kind: "standby", Cluster: string(c.Name), Text: "its devices use the standby " + string(c.Spec.Standby),
			})
		}
		out.Problems = append(out.Problems, listClusterProblems(c, failures)...)
	}
	problems.MarkConsequences(out.Problems)
	switch {
	case alarms > 0:
		out.Verdict = client.VerdictUnhealthy
	case len(out.Problems) > 0:
		out.Verdict = client.VerdictDegraded
	default:
		out.Verdict = client.VerdictHealthy
	}
	return out
}

// isInRoster reports whether the tables list this gateway. Those of a clone may be older than its row.
func (f *Fleet) isInRoster(topo *fsm.Topology) bool {
	self, ok := f.gateways.Asker.(interface{ ID() fsm.GatewayID })
	if ok {
		_, ok = topo.Gateway(self.ID())
		return ok
	}
	return true
}

func nameGateway(topo *fsm.Topology, id fsm.GatewayID) string {
	g, _ := topo.Gateway(id)
	return cmp.Or(g.Name, string(id))
}

func mergeAlarms(topo *fsm.Topology, answers []rpc.Answer[alarmsReply]) []client.HealthProblem {
	merged, position := []client.HealthProblem{}, map[alarm]int{}
	for _, a := range answers {
		for _, x := range a.Reply.Alarms {
			key := alarm{x.Name, alarmTimes.ReplaceAllString(x.Text, "")}
			if _, ok := position[key]; !ok {
				position[key] = len(merged)
				merged = append(merged, client.HealthProblem{
					Kind: "alarm", Alarm: x.Name, Text: x.Text, Remedy: peer.Alarm(x).Remedy(),
				})
			}
			p := &merged[position[key]]
			p.Gateways = append(p.Gateways, nameGateway(topo, a.Gateway))
		}
	}
	return merged
}

// mergeFailures gives each node the cause that the first gateway names.
func mergeFailures(topo *fsm.Topology, answers []rpc.Answer[alarmsReply]) map[fsm.NodeID]client.HealthProblem {
	byNode := map[fsm.NodeID]client.HealthProblem{}
	for _, a := range answers {
		for _, x := range a.Reply.Failures {
			p, known := byNode[x.Node]
			if reason := cause.Reason(x.Reason); !known && (reason == cause.Refused || reason == cause.NoRoute) {
				p.Remedy = startNode
			}
			p.Text, p.Gateways = cmp.Or(p.Text, x.Text), append(p.Gateways, nameGateway(topo, a.Gateway))
			byNode[x.Node] = p
		}
	}
	return byNode
}

func listClusterProblems(c *fsm.Cluster, failures map[fsm.NodeID]client.HealthProblem) (out []client.HealthProblem) {
	if c.Trouble != "" {
		out = append(out, client.HealthProblem{Kind: "discovery", Cluster: string(c.Name), Text: c.Trouble})
	}
	for _, n := range c.Nodes {
		p, failed := failures[n.ID]
		if !failed {
			if p.Text, p.Remedy = problems.DescribeNodeState(n.State), startNode; p.Text == "" {
				continue
			}
		}
		p.Kind, p.Cluster, p.Node = "node", string(c.Name), string(n.Name)
		out = append(out, p)
	}
	return out
}
