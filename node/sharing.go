package node

import (
	"maps"
	"path/filepath"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sharing"
	"github.com/turnout-mqtt/turnout/proxy/application"
)

// fileSharedLosses is in the data directory.
const fileSharedLosses = "shared-losses"

// buildSharing makes the carrier of shared topics, which uses the router and the server of applications.
func (n *Node) buildSharing(o Options, mux rpc.Mux) error {
	parts := application.ShareOptions{
		Dial: n.commander.DialMember, RouteToDevice: n.router.RouteToDevice, CountDrops: n.commander.CountDrops,
	}
	n.sharing = &sharing.Carrier{
		Tables: n.tables, Peer: n.peer, Reaches: n.newTrial().ReachesMember, ListReordered: n.gateway.ListReordered,
		File: filepath.Join(n.config.DataDir, fileSharedLosses), Logger: n.log,
		Open: func(topic *fsm.SharedTopic) *application.Share { return n.listeners.OpenShare(topic, parts) },
	}
	n.fence.WatchShares(n.sharing.Flush)
	maps.Copy(mux, n.sharing.Calls())
	return o.Registerer.Register(n.sharing)
}
