package node

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/tickets"
)

// buildTickets makes the keys for the listeners that resume TLS sessions.
func (n *Node) buildTickets(o Options, mux rpc.Mux) error {
	var lifetime time.Duration
	for _, l := range n.config.Listeners {
		if l.TLS != nil {
			lifetime = max(lifetime, l.TLS.ResumeFor)
		}
	}
	var seen *fsm.Topology
	n.tickets = &tickets.Exchange{
		Keys: tickets.NewKeys(lifetime), Asker: n.peer, Self: n.peer.ID, Roster: (&rpc.Gateways{Tables: n.tables}).Known,
		AwaitChange: func(ctx context.Context) {
			if next, err := n.tables.WaitTopology(ctx, seen); err == nil {
				seen = next
			}
		},
	}
	return n.tickets.Register(mux, o.Registerer)
}
