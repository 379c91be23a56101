package moves

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// unreadableWait is longer than a channel waits for its own marker, which is what a rule against all reading withholds.
const unreadableWait = 5 * time.Second

// warnOfUnreadable tests one broker of each cluster between which the devices of a plan would take their retained
// messages.
func (m *Moves) warnOfUnreadable(ctx context.Context, l *losses) []string {
	topo, brokers := m.tables.Topology(), map[fsm.ClusterID]fsm.Place{}
	for pair, separate := range l.separate {
		from, to := topo.ClusterByID(pair[0].Cluster), topo.ClusterByID(pair[1].Cluster)
		if m.unreadable != nil && separate && from.ReachesRetained() && to.ReachesRetained() && from.Spec.CarrySessions {
			brokers[from.ID], brokers[to.ID] = pair[0], pair[1]
		}
	}
	ctx, cancel := context.WithTimeout(ctx, unreadableWait)
	defer cancel()
	warnings := make([]string, len(topo.Clusters))
	var testing sync.WaitGroup
	for i, c := range topo.Clusters {
		at, involved := brokers[c.ID]
		if !involved {
			continue
		}
		if at.Node == 0 && len(c.Nodes) > 0 {
			at.Node = c.Nodes[0].ID
		}
		testing.Go(func() {
			if topics, err := m.unreadable(ctx, at); err == nil && len(topics) > 0 {
				warnings[i] = fmt.Sprintf("retained messages may be lost: the channel of cluster %s must be allowed to "+
					"read and write %s", c.Name, strings.Join(topics, ", "))
			} else if err != nil {
				warnings[i] = fmt.Sprintf("the channel of cluster %s could not be tested for retained messages: %v", c.Name, err)
			}
		})
	}
	testing.Wait()
	return slices.DeleteFunc(warnings, func(text string) bool { return text == "" })
}
