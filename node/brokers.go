package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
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
	// brokersCluster has the nodes of Options.Brokers, each named by its address.
	brokersCluster = fsm.ClusterName("default")
	// fileBrokers, in the data directory, has the list that this gateway applied last.
	fileBrokers = "brokers"

	brokersRetry = 100 * time.Millisecond
	nodesTimeout = 30 * time.Second
)

// brokerList writes Options.Brokers into the tables. It applies only the difference to the last start, so a corrected
// address takes effect and a restart undoes nothing that operators have changed.
type brokerList struct {
	file            string
	wanted, applied []string
	first           bool        // the tables had no cluster, so the policy is set too
	pending         atomic.Bool // the tables do not have the difference yet
	shares          shareList   // applied after the brokers

	settings, appliedSettings BrokerSettings
}

func (b *brokerList) load(dataDir string, wanted []string, settings BrokerSettings) error {
	if len(wanted) == 0 {
		return nil
	}
	b.file, b.wanted, b.settings = filepath.Join(dataDir, fileBrokers), wanted, settings
	if err := b.planCluster(&fsm.Topology{}).Validate(); err != nil {
		return fmt.Errorf("--broker: %w", err)
	}
	text, err := durable.ReadFile(b.file, maxConfigBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	b.applied = strings.Fields(string(text))
	if err := b.loadSettings(); err != nil {
		return err
	}
	b.pending.Store(!slices.Equal(b.wanted, b.applied) || b.settings != b.appliedSettings)
	return nil
}

func (b *brokerList) planCluster(topo *fsm.Topology) *fsm.PutCluster {
	put := &fsm.PutCluster{Name: brokersCluster, Spec: fsm.DefaultSpec(), IfVersion: new(uint64)}
	put.Spec.Driver, put.Spec.Ring = fsm.DriverStatic, topo.Features.NewClusterRing()
	nodes := map[fsm.NodeName]string{}
	stored := topo.Cluster(brokersCluster)
	if stored != nil {
		put.Spec, *put.IfVersion = stored.Spec, stored.Version
		maps.Copy(nodes, stored.Spec.Addresses)
		b.settings.applyTo(&put.Spec, b.appliedSettings)
	} else {
		b.settings.applyTo(&put.Spec, BrokerSettings{})
	}
	for _, address := range b.applied {
		if !slices.Contains(b.wanted, address) {
			delete(nodes, fsm.NodeName(address))
		}
	}
	for _, address := range b.wanted {
		if stored == nil || !slices.Contains(b.applied, address) {
			nodes[fsm.NodeName(address)] = address
		}
	}
	put.Spec.Addresses = nodes
	return put
}

// applyBrokers retries until the tables have the brokers or refuse them. Then it applies the shared topics.
func (n *Node) applyBrokers(ctx context.Context) {
	for n.brokers.pending.Load() && sleep.For(ctx, brokersRetry) {
		// A new cluster is still raising its feature level, on which the ring depends.
		topo := n.tables.Topology()
		if !n.peer.Ready() || len(topo.Gateways) == 1 && topo.Features.Allowed() < n.tables.Knows() {
			continue
		}
		err := n.writeBrokers(ctx)
		switch fsm.CodeOf(err) {
		case fsm.CodeNoLeader, fsm.CodeUnknown, fsm.CodeTimeout, fsm.CodeConflict:
			continue
		case fsm.CodeOK:
			n.awaitBrokerNodes(ctx)
			err = durable.WriteFile(n.brokers.file, []byte(strings.Join(n.brokers.wanted, "\n")+"\n"))
			err = errors.Join(err, n.brokers.saveSettings())
		}
		if err != nil {
			n.log.Error("--broker not applied; the next start tries again", "error", err)
		} else if n.tables.Topology().Settings.Unknown.Kind == fsm.PolicyRefuse {
			n.log.Warn("the policy refuses unknown devices; to route them: turnout policy set cluster default")
		}
		n.brokers.pending.Store(false)
	}
	n.applyShares(ctx)
}

// awaitBrokerNodes waits until the leader's discovery has turned the addresses into nodes, which devices need.
func (n *Node) awaitBrokerNodes(ctx context.Context) {
	for end := time.Now().Add(nodesTimeout); time.Now().Before(end) && ctx.Err() == nil; time.Sleep(brokersRetry) {
		cluster := n.tables.Topology().Cluster(brokersCluster)
		if cluster == nil {
			return
		}
		missing := maps.Clone(cluster.Spec.Addresses)
		for _, node := range cluster.Nodes {
			delete(missing, node.Name)
		}
		if len(missing) == 0 {
			return
		}
	}
}

func (n *Node) writeBrokers(ctx context.Context) error {
	b, topo := &n.brokers, n.tables.Topology()
	b.first = b.first || len(topo.Clusters) == 0
	commands := []fsm.Command{b.planCluster(topo)}
	if b.first && topo.Settings.Unknown.Kind == fsm.PolicyRefuse {
		policy := fsm.Policy{Kind: fsm.PolicyCluster, Cluster: brokersCluster}
		commands = append(commands, &fsm.PutSettings{Unknown: &policy})
	}
	for _, command := range commands {
		if topo.Features.Allowed() >= fsm.FeaturesSecond { // which has the history of changes
			command = fsm.Record(fsm.Author{Token: "serve --broker", Millis: time.Now().UnixMilli()}, command)
		}
		result, err := n.peer.Propose(ctx, command)
		if err == nil {
			err = result.Err()
		}
		if err != nil {
			return err
		}
	}
	return nil
}
