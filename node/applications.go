package node

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/locate"
)

// connectRouter builds the router for the messages of applications.
func (n *Node) connectRouter(strays *locate.Strays) {
	n.router = locate.NewRouter(locate.Options{
		Tables: n.tables, Strays: strays, Network: excusingNetwork{n.peer, &n.transit.Leases}, Explain: n.gateway.Explain,
		LocateAt: locate.NewBatcher(n.fleet.LocateAt).LocateAt,
		Fence:    n.fence,
	})
}

// connectOverview needs the peer and the application listeners.
func (n *Node) connectOverview() {
	o := &n.applications
	o.Tables, o.Peer, o.ListLocal, o.DisconnectLocal = n.tables, n.peer, n.listApplications, n.listeners.Disconnect
}

// listApplications describes the applications of this gateway for the admin API.
func (n *Node) listApplications() (list []client.Application) {
	for _, s := range n.listeners.Statuses() {
		a := client.Application{
			Listener: s.Key.Listener, User: s.Key.User, ClientID: s.Key.ClientID, Persistent: s.Persistent, Filters: s.Filters,
			Connection: &client.ApplicationConnection{
				Gateway: n.config.Name, Remote: s.Remote, Protocol: s.Protocol, Since: s.Since.UTC(),
				Received: s.Received, Published: s.Published, Refused: s.Refused, LastRefusal: s.LastRefusal,
			},
		}
		for _, l := range s.Legs {
			a.Legs = append(a.Legs, client.ApplicationLeg{
				Name: n.tables.Topology().LegName(l.Leg), Connected: l.Connected, Subscribed: l.Subscribed,
				Problem: l.Problem, Warning: l.Warning,
			})
		}
		list = append(list, a)
	}
	return list
}

func (n *Node) startApplicationDuties(ctx context.Context) {
	n.wg.Go(func() { n.runRouter(ctx) })
	n.wg.Go(func() { n.applications.WatchConnections(ctx) })
	n.wg.Go(func() { n.peer.RunWhileLeader(ctx, n.applications.Lead) })
}

func (n *Node) runRouter(ctx context.Context) {
	defer n.router.Close()
	if n.awaitParts(ctx) == nil { // a filter must cover all sessions of the gateway
		n.router.Strays.Run(ctx, n.gateway.SessionTable())
	}
}
