package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/trial"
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
