package rebalance

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Bounds of one call, so that its cost does not grow with the number of sessions.
const (
	maxBatch   = 2048     // sessions to close
	maxVisited = 64 << 10 // sessions to look at
)

// A shedder goes through the sessions twice. Persistent ones come first, because they miss no message while they reconnect.
const (
	passPersistent = iota
	passClean
	passesOver
)

type shedRequest struct {
	Run         uint64 `cbor:"1,keyasint"`
	Sessions    int    `cbor:"2,keyasint"` // at most
	SampleEvery int    `cbor:"3,keyasint"` // the reply names one device in this many
}

type shedReply struct {
	Closed    int             `cbor:"1,keyasint"`
	Sample    []sampledDevice `cbor:"2,keyasint,omitempty"`
	Exhausted bool            `cbor:"3,keyasint,omitempty"`
}

// shedder chooses the sessions that this gateway closes. Each call goes on where the last one stopped.
type shedder struct {
	tables  *fsm.Tables
	devices Devices
	total   atomic.Uint64 // closed sessions of all rebalances

	mu      sync.Mutex // guards the rest
	run     uint64
	pass    int
	after   uint64 // the id of the last session that this pass looked at
	closed  int
	pending []uint64 // ids of closed sessions that may not have ended yet
}

func (d *shedder) readProgress(run uint64) (closed, pending int, exhausted bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if run != d.run {
		return 0, 0, false
	}
	d.prunePending()
	return d.closed, len(d.pending), d.pass == passesOver
}

// prunePending forgets sessions that have ended, and returns how many still wait for the fleet's closing rate.
func (d *shedder) prunePending() (queued int) {
	d.pending = slices.DeleteFunc(d.pending, func(id uint64) bool {
		s := d.devices.SessionTable().Get(id)
		if s != nil && !s.Closing() {
			queued++
		}
		return s == nil
	})
	return queued
}

// shedSessions closes a batch. A queued close cannot be taken back, so it queues only half a second's worth.
func (d *shedder) shedSessions(ctx context.Context, r shedRequest) (out shedReply, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	topo := d.tables.Topology()
	if !isRunning(topo, r.Run) {
		return out, fsm.NewError(fsm.CodeConflict, "", "this rebalance is not running")
	}
	if d.run != r.Run {
		d.run, d.pass, d.after, d.closed = r.Run, passPersistent, 0, 0
	}
	room := divideUp(int(topo.Settings.Closing.Rate()), 2*max(1, len(topo.Gateways))) - d.prunePending()
	chosen := d.chooseSessions(min(r.Sessions, room, maxBatch), topo.Settings.Rebalance.WithDefaults().MaxKeepAlive)
	for _, s := range d.devices.ShedSessions(ctx, chosen) {
		if d.closed%max(1, r.SampleEvery) == 0 {
			if hash, ok := session.HashDevice(s.Key, s.ClientID()); ok {
				out.Sample = append(out.Sample, sampledDevice(hash))
			}
		}
		d.pending = append(d.pending, s.ID)
		d.closed++
		out.Closed++
	}
	d.total.Add(uint64(out.Closed))
	out.Exhausted = d.pass == passesOver
	return out, nil
}

func (d *shedder) chooseSessions(n int, maxKeepAlive uint16) (chosen []*session.Session) {
	returnsToBroker, visited := d.devices.ForecastReturns(), 0
	for ; d.pass < passesOver; d.pass, d.after = d.pass+1, 0 {
		for s := range d.devices.SessionTable().Scan(d.after, false) {
			if visited++; len(chosen) >= n || visited > maxVisited {
				return chosen
			}
			d.after = s.ID
			inPass := s.Notice(session.DeviceHash{}).Clean == (d.pass == passClean)
			if inPass && s.Index < d.run && !maySleep(s, maxKeepAlive) && !s.Closing() && returnsToBroker(s) {
				chosen = append(chosen, s)
			}
		}
	}
	return chosen
}

// maySleep reports whether a device may have its radio off. It would fail the probe before the close, so its will would
// be published. A keep alive of 0 is the longest.
func maySleep(s *session.Session, maxKeepAlive uint16) bool {
	return cmp.Or(s.KeepAlive(), math.MaxUint16) > maxKeepAlive
}

func isRunning(topo *fsm.Topology, run uint64) bool {
	return topo.Rebalance.ID == run && topo.Rebalance.State == fsm.RebalanceRunning
}
