package webhook

import (
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/proxy"
)

// ReportDevice implements directory.Reporter.
func (w *Webhook) ReportDevice(isOnline bool, d *directory.Device) uint64 {
	kind := offline
	if isOnline {
		kind = online
	}
	return w.queueEvent(newDeviceEvent(kind, d))
}

// ReportGateway implements directory.Reporter.
func (w *Webhook) ReportGateway(g directory.GatewayEvent) {
	e := aboutGateway("turnout.gateway."+string(g.Change), place{string(g.ID), g.Name}, g.At, g.Devices)
	e.about.Reason, e.about.Before = g.Reason, g.Before.Truncate(time.Millisecond).UTC()
	w.queueEvent(e)
}

// Backlog implements directory.Reporter. Half of the buffer is kept for events that cannot wait.
func (w *Webhook) Backlog() directory.Backlog {
	w.mu.Lock()
	defer w.mu.Unlock()
	waiting := len(w.queue) + w.sending
	return directory.Backlog{
		Done: w.number - uint64(waiting), Room: (w.config.Buffer+1)/2 - waiting, Overflows: w.overflows,
		Failing: w.failure != "" && waiting > 0, Last: w.number, Inheriting: w.handOver.Load().InSuccessor(),
	}
}

func (w *Webhook) queueEvent(e event) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.put(e)
	w.bound(time.Now())
	return w.number
}

// UseDirectory leaves presence to the session directory, which watches all sessions by now. adopt gets the devices
// that the webhook still waits for.
func (w *Webhook) UseDirectory(adopt func([]directory.Departure) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.adopt, w.directorySince = adopt, time.Now()
}

// retireWatch forgets the copy of another gateway's sessions once the directory works, and reports whether it does.
func (w *Webhook) retireWatch() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.adopt != nil {
		w.watched.ward = nil
	}
	return w.adopt != nil
}

// passToDirectory hands over the departures from before the directory worked. The caller holds w.mu.
func (w *Webhook) passToDirectory() {
	if list := w.listDepartures(); len(list) == 0 || w.adopt(list) {
		clear(w.presence.waiting)
		w.presence.order, w.watched.crashed = nil, nil
	}
}

// listDepartures returns the devices that the webhook itself waits for. The caller holds w.mu.
func (w *Webhook) listDepartures() (list []directory.Departure) {
	for id, d := range w.presence.waiting {
		if !w.presence.hasMoved(id, d.begun) {
			list = append(list, directory.Departure{Device: d.describeDevice(), Begun: proxy.Moment(d.begun)})
		}
	}
	for _, c := range w.watched.crashed {
		for _, r := range c.sessions {
			list = append(list, directory.Departure{Device: c.newOfflineEvent(r).describeDevice(), Begun: proxy.Moment(r.begun)})
		}
	}
	return list
}

func newDeviceEvent(kind string, d *directory.Device) event {
	return event{
		kind: kind, at: d.At, key: string(d.Key), client: d.ClientID, cluster: string(d.Cluster), node: string(d.Node),
		rule: string(d.Rule), reason: d.Reason, gateway: string(d.Gateway), gatewayName: d.GatewayName,
	}
}

func (e event) describeDevice() directory.Device {
	return directory.Device{
		At: e.at, Key: fsm.DeviceKey(e.key), ClientID: e.client, Cluster: fsm.ClusterName(e.cluster),
		Node: fsm.NodeName(e.node), Rule: fsm.RuleName(e.rule), Reason: e.reason, Gateway: fsm.GatewayID(e.gateway),
		GatewayName: e.gatewayName,
	}
}
