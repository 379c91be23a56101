package node

import (
	"context"

	"github.com/turnout-mqtt/turnout/node/locate"
)

// connectRouter builds the router for the messages of applications.
func (n *Node) connectRouter(strays *locate.Strays) {
	n.gateway.SessionTable().NoteAdopted = strays.NoteSession
	n.router = locate.NewRouter(locate.Options{
		Tables: n.tables, Strays: strays, Network: n.peer, LocateAt: n.fleet.LocateAt, Explain: n.gateway.Explain,
	})
}

func (n *Node) runRouter(ctx context.Context) {
	defer n.router.Close()
	n.router.Strays.Run(ctx, n.gateway.SessionTable())
}
