package node

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/webhook"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// neighbours tells the webhook about the other gateways. It implements webhook.Fleet.
type neighbours struct {
	tables  *fsm.Tables
	status  func() peer.Status
	node    *Node
	excuses func(fsm.GatewayID) bool // the gateway is handing over
}

// Gateways implements webhook.Fleet. A gateway that sees less than half of the others run may be the one that is cut off.
func (n neighbours) Gateways() (list []webhook.Neighbour, ok bool) {
	s := n.status()
	alive := map[fsm.GatewayID]bool{s.ID: true}
	for _, m := range s.Members {
		alive[m.ID] = alive[m.ID] || m.Alive
	}
	running := 0
	for _, g := range n.tables.Topology().Gateways { // sorted by id
		if alive[g.ID] = alive[g.ID] || n.excuses(g.ID); alive[g.ID] {
			running++
		}
		list = append(list, webhook.Neighbour{ID: string(g.ID), Name: g.Name, Alive: alive[g.ID]})
	}
	if n.excuses(s.ID) { // gossip has only just started again
		return list, running == len(list)
	}
	return list, 2*running >= len(list)
}

// FollowDevices implements webhook.Fleet.
func (n neighbours) FollowDevices(ctx context.Context, gateway string, after uint64) (webhook.News, error) {
	news, err := n.node.fleet.FollowDevices(ctx, fsm.GatewayID(gateway), after)
	return webhook.News(news), err
}

// EachSession implements webhook.Fleet.
func (n neighbours) EachSession(ctx context.Context, gateway string, f func(*connlog.Entry)) error {
	return n.node.fleet.EachSession(ctx, fsm.GatewayID(gateway), f)
}
