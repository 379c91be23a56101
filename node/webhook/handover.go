package webhook

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy"
)

// When a gateway stops, its devices go to other gateways, and it may end before they have arrived. So it hands those that it waits for to another gateway,
// which has heard of all new sessions too and reports the devices that do not come back.

// Bounds of one message to another gateway.
const (
	maxPassed      = 1000     // devices
	maxPassedBytes = 48 << 10 // of their texts
)

// passed is a departure as gateways send it to each other.
type passed struct {
	Device      proxy.DeviceHash
	Known       bool
	Left        time.Duration // until the device is offline
	Begun       int64         // see connlog.Entry
	At          int64
	Key, Client []byte
	Cluster     string
	Node        string
	Reason      string
	Gateway     string
	GatewayName string
}

// passOn hands the devices that are waited for to another gateway.
func (w *Webhook) passOn(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), goodbye)
	defer cancel()
	now := time.Now()
	w.mu.Lock()
	w.passedOn = true
	watched := w.adopt == nil                                                                 // the directory has a farewell of its own
	waiting := slices.DeleteFunc(w.presence.order, func(d *departure) bool { return d.back }) // others may come back from here on
	w.presence.order = nil
	for _, c := range w.watched.crashed { // nobody can take them over
		w.drop(len(c.sessions), now)
	}
	w.watched.crashed = nil
	w.mu.Unlock()
	var list []passed
	size, lost := 0, 0
	var failure error
	flush := func() {
		if len(list) == 0 {
			return
		}
		b, err := json.Marshal(list)
		if err == nil {
			err = w.pass(ctx, b)
		}
		if err != nil {
			lost, failure = lost+len(list), err
		}
		list, size = nil, 0
	}
	for _, d := range waiting {
		p := passed{
			Device: d.device, Known: d.known, Left: d.due.Sub(now), Begun: d.begun, At: d.at, Key: []byte(d.key), Client: []byte(d.client), Cluster: d.cluster, Node: d.node,
			Reason: d.reason, Gateway: d.gateway, GatewayName: d.gatewayName,
		}
		const rest = 320 // names of fields and numbers
		n := rest + 4*(len(d.key)+len(d.client))/3 + len(d.cluster) + len(d.node) + len(d.reason) + len(d.gateway) + len(d.gatewayName)
		if size+n > maxPassedBytes || len(list) == maxPassed {
			flush()
		}
		list, size = append(list, p), size+n
	}
	flush()
	if lost == 0 && watched {
		w.bye(ctx)
	}
	if lost > 0 {
		w.mu.Lock()
		w.drop(lost, now)
		w.mu.Unlock()
		w.log.Warn("no other gateway follows the devices that left this one", "devices", lost, "error", failure)
	}
}

// TakeOver waits for devices that left a gateway that stops. list is what it passed on. A gateway that stops too refuses them.
func (w *Webhook) TakeOver(list []byte) error {
	if !w.On() {
		return fmt.Errorf("webhook.url is not set")
	}
	var devices []passed
	if err := json.Unmarshal(list, &devices); err != nil || len(devices) > maxPassed {
		return fmt.Errorf("the list of devices cannot be read")
	}
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.passedOn {
		return fmt.Errorf("this gateway has stopped following devices")
	}
	for _, d := range devices {
		left := min(max(d.Left, 0), w.config.OfflineAfter)
		w.presence.add(&departure{
			event: event{
				kind: offline, at: d.At, key: string(d.Key), client: string(d.Client), cluster: d.Cluster, node: d.Node, reason: d.Reason, gateway: d.Gateway,
				gatewayName: d.GatewayName,
			},
			device: d.Device, known: d.Known, begun: d.Begun, due: now.Add(left),
		})
	}
	w.bound(now)
	return nil
}
