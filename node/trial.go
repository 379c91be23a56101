package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/trial"
)

// The kinds of findings about the login of a shared topic.
const (
	// A broker refuses the login or the filter of a shared topic, or this gateway cannot read the credential. This is a
	// loss. It blocks a change of the topic, but not that of a cluster.
	kindShareRefused = "share_refused"
	// A warning that a broker of a shared topic lacks MQTT 5. Its own messages do not cross, and applications that also
	// reach it hear copies twice.
	kindShareOnlyReceives = "share_only_receives"
	// A warning that a broker of a shared topic cannot be reached within 4 seconds, or its cluster lists no node.
	kindShareNotTried = "share_not_tried"
)

func (n *Node) newTrial() trial.Trial { return trial.Trial{Tables: n.tables, Channels: n.commander} }

// tryChannel logs in at a node with the credential of its cluster's channel, and tries the rights that carrying needs.
// The cluster need not be in the tables. Each problem is a sentence. An error means that nothing was found out about
// carrying; commands may have a problem all the same.
func (n *Node) tryChannel(ctx context.Context, c *fsm.Cluster, node fsm.Node) (problems []string, err error) {
	for _, p := range n.newTrial().TryNode(ctx, c, node) {
		if p.Unknown {
			err = errors.New(p.Text)
		} else {
			problems = append(problems, fmt.Sprintf("%s (see %s)", p.Text, p.Flag))
		}
	}
	return problems, err
}

// tryShare turns each problem of a shared topic into a finding. Only a broker's refusal blocks.
func (n *Node) tryShare(ctx context.Context, topo *fsm.Topology, share *fsm.PutSharedTopic) (found []client.Finding) {
	problems := n.newTrial().TryShare(ctx, topo, share)
	for _, c := range topo.Clusters {
		if len(c.Legs()) == 0 && c.Name.In(share.Clusters) {
			problems = append(problems, trial.ShareProblem{Outcome: trial.ShareUnknown, Cause: "no node is known", Members: []string{string(c.Name)}})
		}
	}
	for _, p := range problems {
		f, format := client.Finding{Count: len(p.Members), Unit: "broker"}, "messages on %.64q cannot cross to or from %s: %s"
		switch p.Outcome {
		case trial.ShareRefused:
			f.Kind, f.Severity, f.Blocks = kindShareRefused, client.SeverityLoss, true
			f.Remedy = "the topic's credential must be able to subscribe and publish there; or leave that cluster out of the topic"
			if share.Credential == "" {
				f.Remedy = "the credential of that cluster's channel must be able to subscribe and publish on the filter; " +
					"or give the topic its own credential, or leave that cluster out"
			}
		case trial.ShareOnlyReceives:
			f.Kind, f.Severity, format = kindShareOnlyReceives, client.SeverityWarning, "for %.64q at %s, %s"
			f.Remedy = "enable MQTT 5 there, or choose other --clusters"
		case trial.ShareUnknown:
			f.Kind, f.Severity, format = kindShareNotTried, client.SeverityWarning, "the login for %.64q could not be tried at %s: %s"
			f.Remedy = `the gateways keep trying, and "turnout topic show" has the state`
		}
		f.Message = fmt.Sprintf(format, share.Filter, p.DescribeMembers(), p.Cause)
		found = append(found, f)
	}
	return found
}
