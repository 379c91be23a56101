package node

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const (
	// portsEvery is how often the source ports are counted. A shortage that comes and goes in between shows in the dials that found no port.
	portsEvery = 15 * time.Second
	// portsRest is how many times as long as a count the pause behind it is at least: with a million connections, the kernel's list takes a second.
	portsRest = 100
)

// watchPorts keeps the alarm about source ports until ctx ends.
func (n *Node) watchPorts(ctx context.Context) {
	for pause := portsEvery; sleep.Round(ctx, pause); {
		now := time.Now()
		n.peer.SetAlarm(peer.AlarmPorts, n.gateway.CheckSourcePorts(now))
		pause = max(portsEvery, portsRest*time.Since(now))
	}
}
