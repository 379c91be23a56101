package legacy

import (
	"hash/maphash"
	"time"

	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/proxy"
)

// departure is an ended session whose device has not been reported offline yet.
type departure struct {
	directory.Device
	id     uint64
	hash   proxy.DeviceHash
	hashed bool  // hash is set, so gateways can tell each other of the device
	begun  int64 // orders the sessions of a device; 0: not known
	back   bool  // the device has returned, or has left again
	due    time.Time
}

func newDeparture(d directory.Device, begun int64, due time.Time) *departure {
	id, hash, hashed := identifyDevice(string(d.Key), d.ClientID)
	return &departure{Device: d, id: id, hash: hash, hashed: hashed, begun: begun, due: due}
}

var seed = maphash.MakeSeed()

// identifyDevice returns a number for a device in this process, with its hash if it has one.
func identifyDevice(key, clientID string) (id uint64, hash proxy.DeviceHash, hashed bool) {
	if hash, hashed = proxy.HashDevice(key, clientID); hashed {
		return hash.Client, hash, true
	}
	return maphash.Comparable(seed, [2]string{key, clientID}), hash, false
}

// departures holds ended sessions for offline_after, and remembers which devices have moved to other gateways.
type departures struct {
	byDevice map[uint64]*departure
	order    []*departure        // roughly by due; includes those that are back
	moves    [2]map[uint64]int64 // when a device's latest session elsewhere began, for this period and the one before
	period   time.Time           // when this period began
}

// maxMoves limits the moves of one period.
const maxMoves = 1 << 20

func newDepartures() departures {
	return departures{byDevice: map[uint64]*departure{}, moves: [2]map[uint64]int64{{}, {}}, period: time.Now()}
}

// add replaces an earlier departure of the same device.
func (ds *departures) add(d *departure) {
	ds.cancel(d.id)
	ds.byDevice[d.id], ds.order = d, append(ds.order, d)
}

// cancel stops waiting for a device, and returns its departure or nil.
func (ds *departures) cancel(id uint64) *departure {
	d := ds.byDevice[id]
	if d != nil {
		d.back = true
		delete(ds.byDevice, id)
	}
	return d
}

// takeOldest removes the first departure. It returns nil if the device is back.
func (ds *departures) takeOldest() *departure {
	d := ds.order[0]
	if ds.order[0], ds.order = nil, ds.order[1:]; d.back {
		return nil
	}
	delete(ds.byDevice, d.id)
	return d
}

// takeDue removes a departure that is due. It returns nil if there is none.
func (ds *departures) takeDue(now time.Time) (d *departure) {
	for d == nil && len(ds.order) > 0 && !ds.order[0].due.After(now) {
		d = ds.takeOldest()
	}
	return d
}

// dropOldest removes n departures, and returns how many of their devices are not back.
func (ds *departures) dropOldest(n int) (devices int) {
	for range n {
		if ds.takeOldest() != nil {
			devices++
		}
	}
	return devices
}

func (ds *departures) noteMove(id uint64, begun int64) {
	if at, known := ds.moves[0][id]; known || len(ds.moves[0]) < maxMoves {
		ds.moves[0][id] = max(at, begun)
	}
}

// hasMoved reports whether a later session of the device began on another gateway.
func (ds *departures) hasMoved(d *departure) bool {
	return ds.moves[0][d.id] > d.begun || ds.moves[1][d.id] > d.begun
}

func (ds *departures) forgetMoves(now time.Time, period time.Duration) {
	if now.Sub(ds.period) > period {
		ds.moves[0], ds.moves[1], ds.period = map[uint64]int64{}, ds.moves[0], now
	}
}
