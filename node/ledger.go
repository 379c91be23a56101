package node

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/ledger"
	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/proxy"
)

// buildLedger makes the parts that carry sessions.
func (n *Node) buildLedger(o Options, mux rpc.Mux) error {
	n.fence = ledger.NewFence(n.tables)
	mux[ledger.CallName] = n.fence.Answer
	n.retained = retained.NewStore(n.tables, n.commander.DialChannel)
	n.ledger = ledger.New(ledger.Options{
		Tables: n.tables, Peer: n.peer, Retained: n.retained, Lister: n.commander.SubscriptionLister,
		Recording: func(then time.Time) bool { return n.gateway.IsRecording(then) }, // the gateway is built later
		Arriving:  func(o fsm.SessionOwner, at fsm.Place) bool { return n.gateway.IsArriving(o, at) },
		Connected: n.hasSessionAt, Logger: n.partLogger("carry"), Registerer: o.Registerer,
	})
	return nil
}

func (n *Node) followRestores(ctx context.Context) {
	if n.awaitParts(ctx) == nil {
		n.ledger.FollowRestores(ctx, n.listConnections)
	}
}

func (n *Node) watchStalls(ctx context.Context) {
	if n.awaitParts(ctx) == nil {
		n.fence.WatchStalls(ctx, n.peer.Barrier)
	}
}

func (n *Node) repairPlaces(ctx context.Context) {
	if n.awaitParts(ctx) == nil {
		n.ledger.RepairPlaces(ctx, ledger.Repair{
			Connections: n.listConnections, Reconnect: n.gateway.ReconnectDevice, Answers: n.gateway.ProbePlace,
		})
	}
}

func (n *Node) hasSessionAt(key fsm.DeviceKey, at fsm.Place) bool {
	sessions, _ := n.gateway.ListSessions(proxy.SessionFilter{Key: key, Cluster: at.Cluster, Node: at.Node}, 0, 1)
	return len(sessions) > 0
}

// listConnections yields the devices that are connected through this gateway, with their places.
func (n *Node) listConnections(yield func(fsm.SessionOwner, fsm.Place) bool) {
	for after := uint64(0); ; {
		page, next := n.gateway.ListSessions(proxy.SessionFilter{}, after, fsm.MaxBatch)
		for _, s := range page {
			owner := fsm.SessionOwner{Key: s.Key, Tenant: s.Tenant, ClientID: s.ClientID}
			if !yield(owner, fsm.Place{Cluster: s.Cluster, Node: s.Node}) {
				return
			}
		}
		if after = next; next == 0 {
			return
		}
	}
}
