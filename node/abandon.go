package node

import (
	"context"
	"time"
)

// abandonShare is how long Abandon gives the sessions to be cut.
const abandonShare = time.Second

// Abandon cuts off everybody who counts on this gateway: listeners and sessions of devices, the admin API, which load balancers ask, and the peer port
// and gossip, where the other gateways would wait for answers. It is for an exit that does not wait for Close. A process one of whose threads hangs in a
// write to a disk does not end when it exits, nor when it is killed: the kernel keeps its sockets, and whatever was not closed before goes on to accept
// and is never answered. Abandon may be called beside Close, and touches no disk.
func (n *Node) Abandon() {
	n.draining.Store(true)
	n.stopping.Store(true)
	n.upgrader.Process.Sockets.Close()
	ctx, cancel := context.WithTimeout(context.Background(), abandonShare)
	defer cancel()
	if err := n.gateway.Close(ctx); err != nil {
		n.log.Warn("connections were still open at the exit", "error", err)
	}
	cancel() // the API gets no time for its requests
	if err := n.api.Close(ctx); err != nil {
		n.log.Debug("close api", "error", err)
	}
	n.listeners.Abandon()
	n.peer.Abandon()
}
