package node

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy"
)

// shortageTime without a refusal ends the alarm about the memory budget.
const shortageTime = time.Minute

// buildMemory derives the memory budget.
func (n *Node) buildMemory(o Options, _ rpc.Mux) error {
	n.memory = proxy.NewMemoryBudget(n.config.MemoryBudgetBytes, n.config.Listeners)
	if o.Alone {
		n.memory.LimitHeap()
	}
	if o.Registerer == nil {
		return nil
	}
	return o.Registerer.Register(n.memory)
}

// watchMemory keeps the alarm about the memory budget until ctx ends.
func (n *Node) watchMemory(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.memory.Refused():
		}
		for pools := n.memory.TakeShortage(); pools != ""; pools = n.memory.TakeShortage() {
			n.peer.SetAlarm(peer.AlarmMemory, "clients were refused because they exceeded the memory budget for "+pools)
			if !sleep.For(ctx, shortageTime) {
				return
			}
		}
		n.peer.SetAlarm(peer.AlarmMemory, "")
	}
}
