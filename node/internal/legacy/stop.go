package legacy

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/proxy"
)

// A gateway that stops may end before its devices have connected elsewhere. So it passes its departures to another
// gateway, which has heard of all new sessions too, and reports the devices that do not come back.

const (
	maxPassed      = 1000            // departures in one call
	maxPassedBytes = 48 << 10        // in one call
	passTimeout    = 2 * time.Second // for all calls
)

// passedDeparture is a departure as gateways send it to each other.
type passedDeparture struct {
	Device      proxy.DeviceHash
	Known       bool
	Left        time.Duration // until the device is offline
	Begun       int64         // see connlog.Entry
	At          int64
	Key, Client []byte
	Cluster     fsm.ClusterName
	Node        fsm.NodeName
	Reason      string
	Gateway     fsm.GatewayID
	GatewayName string
}

// passDepartures passes the departures to another gateway, and then says farewell.
func (p *Presence) passDepartures(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), passTimeout)
	defer cancel()
	now := time.Now()
	p.mu.Lock()
	needsFarewell := p.adopt == nil // the directory has a farewell of its own
	waiting := slices.DeleteFunc(p.departures.order, func(d *departure) bool { return d.back })
	for _, c := range p.crashed { // no other gateway can take them
		p.options.Queue.CountDropped(len(c.sessions))
	}
	p.stopped, p.departures.order, p.crashed = true, nil, nil
	p.mu.Unlock()
	var failure error
	lost := 0
	for len(waiting) > 0 {
		list := fillCall(waiting, now)
		waiting = waiting[len(list):]
		b, err := json.Marshal(list)
		if err == nil {
			err = p.options.Pass(ctx, b)
		}
		if err != nil {
			lost, failure = lost+len(list), err
		}
	}
	if lost > 0 {
		p.options.Queue.CountDropped(lost)
		p.options.Logger.Warn("no other gateway follows the devices that left this one", "devices", lost, "error", failure)
	} else if needsFarewell {
		p.options.SayFarewell(ctx)
	}
}

// fillCall returns as many of the first departures as fit into one call, and at least one.
func fillCall(waiting []*departure, now time.Time) (list []passedDeparture) {
	const overhead = 320 // names of fields, and numbers
	size := 0
	for _, d := range waiting[:min(len(waiting), maxPassed)] {
		size += overhead + 4*(len(d.Key)+len(d.ClientID))/3 + len(d.Cluster) + len(d.Node) + len(d.Reason) + len(d.Gateway) + len(d.GatewayName)
		if size > maxPassedBytes && len(list) > 0 {
			break
		}
		list = append(list, passedDeparture{
			Device: d.hash, Known: d.hashed, Left: d.due.Sub(now), Begun: d.begun, At: d.At, Key: []byte(d.Key), Client: []byte(d.ClientID),
			Cluster: d.Cluster, Node: d.Node, Reason: d.Reason, Gateway: d.Gateway, GatewayName: d.GatewayName,
		})
	}
	return list
}

// TakeOver adopts the list of departures that a stopping gateway has passed on. A gateway that stops too refuses it.
func (p *Presence) TakeOver(list []byte) error {
	if !p.options.Queue.On() {
		return errors.New("webhook.url is not set")
	}
	var passed []passedDeparture
	if err := json.Unmarshal(list, &passed); err != nil || len(passed) > maxPassed {
		return errors.New("the list of devices cannot be read")
	}
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return errors.New("this gateway has stopped following devices")
	}
	for _, d := range passed {
		p.departures.add(newDeparture(directory.Device{
			At: d.At, Key: fsm.DeviceKey(d.Key), ClientID: string(d.Client), Cluster: d.Cluster, Node: d.Node, Reason: d.Reason,
			Gateway: d.Gateway, GatewayName: d.GatewayName,
		}, d.Begun, now.Add(min(max(d.Left, 0), p.options.OfflineAfter))))
	}
	p.limitDepartures()
	return nil
}
