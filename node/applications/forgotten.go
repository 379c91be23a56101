package applications

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// Devices are the devices that are connected through this gateway.
type Devices interface {
	// CountByPlace must be cheap.
	CountByPlace() map[fsm.Place]int
	// ScanConnected yields each of them.
	ScanConnected(yield func(ConnectedDevice) bool)
}

// ConnectedDevice is one connection of a device.
type ConnectedDevice struct {
	Key       fsm.DeviceKey
	Place     fsm.Place
	StandbyOf fsm.ClusterID // the device's own cluster, if it is at the standby
}

// WatchRemovedNodes keeps the alarm for the devices of this gateway that are connected to a node that the tables no
// longer have, until ctx ends.
func (o *Overview) WatchRemovedNodes(ctx context.Context) {
	checks, text := 0, ""
	var counted int
	var rest scanPause
	repeatCheck(ctx, func() {
		topo, count := o.Tables.Topology(), 0
		for place, n := range o.Devices.CountByPlace() {
			if isRemoved(topo, place) {
				count += n
			}
		}
		if checks++; count == 0 {
			checks, counted, text = 0, 0, ""
		} else if checks >= settleChecks && count != counted {
			rest.runIfDue(func() { counted, text = count, o.describeRemovedNodes(topo, count) })
		}
		o.Peer.SetAlarm(peer.AlarmRemovedNode, text)
	})
}

func isRemoved(topo *fsm.Topology, place fsm.Place) bool {
	c := topo.ClusterByID(place.Cluster)
	if c == nil {
		return true
	}
	_, known := c.Node(place.Node)
	return !known
}

func (o *Overview) describeRemovedNodes(topo *fsm.Topology, count int) string {
	text := countDevices(count) + " connected to brokers that the tables no longer have"
	for d := range o.Devices.ScanConnected {
		if !isRemoved(topo, d.Place) {
			continue
		}
		if c := topo.ClusterByID(d.Place.Cluster); c != nil {
			return fmt.Sprintf("%s, such as %.64q at a removed node of cluster %s", text, d.Key, c.Name)
		}
		return fmt.Sprintf("%s, such as %.64q at a removed cluster", text, d.Key)
	}
	return text
}

func countDevices(n int) string {
	if n == 1 {
		return "1 device is"
	}
	return fmt.Sprintf("%d devices are", n)
}

// scanPause spaces out the scans of all sessions, so that they take at most a hundredth of one core.
type scanPause struct{ due time.Time }

func (p *scanPause) runIfDue(scan func()) {
	if began := time.Now(); !began.Before(p.due) {
		scan()
		p.due = time.Now().Add(100 * time.Since(began))
	}
}

// occupancy is the last answer of the fleet to the question where devices are connected.
type occupancy struct {
	mu     sync.Mutex // held while asking
	asked  time.Time
	places []fsm.Place
	known  bool
}

// IsDeserted reports whether it is known that no device is connected at a leg, through any gateway. The tables need
// not have the leg. All callers share one question a second.
func (o *Overview) IsDeserted(ctx context.Context, leg fsm.Leg) bool {
	last := &o.occupancy
	last.mu.Lock()
	defer last.mu.Unlock()
	if time.Since(last.asked) >= checkPause {
		last.places, last.known = o.ListOccupied(ctx)
		last.asked = time.Now()
	}
	for _, place := range last.places {
		if place.Cluster == leg.Cluster && (leg.Node == 0 || leg.Node == place.Node) {
			return false
		}
	}
	return last.known
}
