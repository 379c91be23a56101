package webhook

import (
	"time"

	"github.com/turnout-mqtt/turnout/node/directory"
)

// ReportDevice implements directory.Reporter.
func (w *Webhook) ReportDevice(isOnline bool, d *directory.Device) uint64 {
	kind := offline
	if isOnline {
		kind = online
	}
	return w.queueEvent(event{Type: kind, Device: *d})
}

// ReportGateway implements directory.Reporter.
func (w *Webhook) ReportGateway(g directory.GatewayEvent) {
	w.queueEvent(event{Type: "turnout.gateway." + string(g.Change), Device: directory.Device{At: g.At.UnixMilli()}, Gateway: &gatewayData{
		Gateway: string(g.ID), GatewayName: g.Name, Devices: g.Devices, Reason: g.Reason, Before: g.Before.Truncate(time.Millisecond).UTC(),
	}})
}

// Backlog implements directory.Reporter. Half of the buffer is kept for events that cannot wait. A successor
// keeps more, because the queue of the old process must fit too.
func (w *Webhook) Backlog() directory.Backlog {
	w.mu.Lock()
	defer w.mu.Unlock()
	waiting := len(w.queue) + len(w.batch)
	limit, inheriting := (w.options.Config.Buffer+1)/2, w.handOver.Load().InSuccessor()
	if inheriting {
		limit = (limit + 1) / 2
	}
	return directory.Backlog{
		Done: w.number - uint64(waiting), Room: limit - waiting, Overflows: w.overflows,
		Failing: w.failure != "" && waiting > 0, Last: w.number, Inheriting: inheriting,
	}
}
