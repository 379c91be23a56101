package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

const (
	// fileShares, in the data directory, has the filters that this gateway applied last, one on each line.
	fileShares = "shares"
	// shareJoinWait is how long a start waits for the brokers to confirm the subscriptions of new shared topics.
	shareJoinWait = 3 * time.Second
)

// shareList writes Config.Share into the tables. Like brokerList, it applies only the difference to the last start.
type shareList struct {
	file            string
	wanted, applied []string
	pending         atomic.Bool // the gateway is not ready before the tables have the difference
}

func validateShares(filters []string) error {
	errs := make([]error, len(filters))
	for i, filter := range filters {
		if e, ok := errors.AsType[*fsm.Error]((&fsm.PutSharedTopic{Filter: filter}).Validate()); ok {
			errs[i] = fmt.Errorf("share[%d]: %s", i, e.Message)
		}
	}
	if len(filters) > fsm.MaxSharedTopics {
		errs = append(errs, fmt.Errorf("share: must be at most %d filters", fsm.MaxSharedTopics))
	}
	return errors.Join(errs...)
}

func (s *shareList) load(dataDir string, wanted []string) error {
	if len(wanted) == 0 {
		return nil
	}
	s.file, s.wanted = filepath.Join(dataDir, fileShares), slices.Compact(slices.Sorted(slices.Values(wanted)))
	text, err := durable.ReadFile(s.file, maxConfigBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.applied = strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	s.pending.Store(!slices.Equal(s.wanted, s.applied))
	return nil
}

// plan returns the commands for the difference. A filter that is shared already keeps its clusters and its credential.
func (s *shareList) plan(topo *fsm.Topology) (commands []fsm.Command) {
	for _, filter := range s.applied {
		if !slices.Contains(s.wanted, filter) && topo.SharedTopic(filter) != nil {
			commands = append(commands, &fsm.RemoveSharedTopic{Filter: filter})
		}
	}
	for _, filter := range s.wanted {
		if !slices.Contains(s.applied, filter) && topo.SharedTopic(filter) == nil {
			commands = append(commands, &fsm.PutSharedTopic{Filter: filter})
		}
	}
	return commands
}

// applyShares retries until the tables have the shared topics or refuse them. While older gateways keep the feature
// level low, it waits without holding up readiness, which a rolling upgrade needs.
func (n *Node) applyShares(ctx context.Context) {
	s := &n.brokers.shares
	for done := !s.pending.Load(); !done && sleep.For(ctx, brokersRetry); {
		topo := n.tables.Topology()
		if !n.peer.Ready() {
			continue
		}
		if topo.Features.Allowed() < fsm.Level7 {
			if len(topo.Gateways) > 1 && s.pending.Swap(false) {
				n.log.Warn("--share takes effect once all gateways are at feature level 7")
			}
			continue
		}
		err := n.writeShares(ctx)
		switch fsm.CodeOf(err) {
		case fsm.CodeNoLeader, fsm.CodeUnknown, fsm.CodeTimeout, fsm.CodeNotFound:
			continue
		case fsm.CodeOK:
			for end := time.Now().Add(shareJoinWait); len(n.listUnjoinedShares()) > 0 && time.Now().Before(end); {
				if !sleep.For(ctx, brokersRetry) {
					break
				}
			}
			err = durable.WriteFile(s.file, []byte(strings.Join(s.wanted, "\n")+"\n"))
		}
		if err != nil {
			n.log.Error("--share not applied; the next start tries again", "error", err)
		}
		done = true
		s.pending.Store(false)
	}
}

func (n *Node) writeShares(ctx context.Context) error {
	if _, err := n.peer.Barrier(ctx); err != nil { // stale tables could lack a filter that an operator has narrowed
		return fsm.ErrNoLeader
	}
	for _, command := range n.brokers.shares.plan(n.tables.Topology()) {
		result, err := n.peer.Propose(ctx, fsm.Record(fsm.Author{Token: "serve --share", Millis: time.Now().UnixMilli()}, command))
		if err == nil {
			err = result.Err()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listUnjoinedShares returns the filters of Config.Share that some of their brokers have not confirmed.
func (n *Node) listUnjoinedShares() (filters []string) {
	topo := n.tables.Topology()
	for _, s := range topo.SharedTopics {
		legs := topo.LegsOf(s.Clusters)
		missing := slices.ContainsFunc(legs, func(leg fsm.Leg) bool { _, joined := s.Member(leg); return !joined })
		if missing && len(legs) > 1 && slices.Contains(n.config.Share, s.Filter) {
			filters = append(filters, s.Filter)
		}
	}
	return filters
}

// ListStartWarnings returns sentences about Options.Brokers and Config.Share for the person who started the gateway.
// They are true once the gateway is ready.
func (n *Node) ListStartWarnings() (warnings []string) {
	topo := n.tables.Topology()
	c := topo.Cluster(brokersCluster)
	if err := n.brokers.settings.checkCredential(c); err != nil {
		warnings = append(warnings, "--channel-credential: "+err.Error())
	}
	if len(n.brokers.wanted) > 1 && c != nil && !c.Spec.NodesShare() && len(topo.SharedTopics) == 0 {
		warnings = append(warnings, "devices on different brokers do not hear each other; share the topics that they "+
			"exchange with --share FILTER or turnout topic share FILTER. If the brokers form one cluster: "+
			"turnout cluster set default --sharing shared")
	}
	for _, filter := range n.config.Share {
		if filter == "#" || filter == "+/#" {
			warnings = append(warnings, fmt.Sprintf("--share '%s' makes every broker carry all traffic, so more brokers "+
				"add no capacity for messages; share only the topics that must cross", filter))
		}
	}
	for _, filter := range n.listUnjoinedShares() {
		warnings = append(warnings, fmt.Sprintf("not all brokers share %q yet; turnout topic show says why, "+
			"and turnout topic share --credential sets a login", filter))
	}
	return warnings
}
