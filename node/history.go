package node

import (
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/history"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// buildHistory makes the recorder of the alarm history.
func (n *Node) buildHistory(_ Options, mux rpc.Mux) error {
	n.history = history.New(history.Options{
		DataDir: n.config.DataDir, Gateways: n.locator.Gateways, Mux: mux, ReadView: n.readHistoryView,
		Active: func() bool { return n.peer.CheckActive() == nil }, Logger: n.partLogger("history"),
	})
	return nil
}

func (n *Node) readHistoryView() history.View {
	failures := map[fsm.NodeID]string{}
	for _, f := range n.gateway.Monitor().Failures() {
		failures[f.Node] = f.Cause.Text
	}
	return history.View{
		Status: n.peer.Status(), Topology: n.tables.Topology(), Failures: failures, Upgrading: n.transit.Excuses,
		Stopping: n.draining.Load(),
	}
}
