package directory

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

// view is the set of gateways that this one believes to be running, itself included. It never changes.
type view struct {
	ids    []fsm.GatewayID // sorted
	seeds  []uint64        // one for each id
	hash   uint64          // the sum of the seeds
	absent []fsm.GatewayID // the rest of the roster
	quorum bool            // ids are at least half of the gateways that have not stopped in order
	cutOff bool            // ids are at most half of them, so the others may have a quorum
}

func hashGateway(id fsm.GatewayID) uint64 { return xxhash.Sum64String(string(id)) }

func newView(ids ...fsm.GatewayID) *view {
	v := &view{ids: slices.Sorted(slices.Values(ids))}
	for _, id := range v.ids {
		v.seeds = append(v.seeds, hashGateway(id))
		v.hash += hashGateway(id)
	}
	return v
}

func (v *view) contains(id fsm.GatewayID) bool { return slices.Contains(v.ids, id) }

// findOwner returns the gateway that owns a key hash if the gateway without does not count, by rendezvous hashing. It
// is empty if there is no other one.
func (v *view) findOwner(key uint64, without fsm.GatewayID) (owner fsm.GatewayID) {
	var best uint64
	for i, seed := range v.seeds {
		score := key ^ seed // mixed by the finalizer of SplitMix64
		score = (score ^ score>>30) * 0xbf58476d1ce4e5b9
		score = (score ^ score>>27) * 0x94d049bb133111eb
		if score >= best && v.ids[i] != without {
			best, owner = score, v.ids[i]
		}
	}
	return owner
}

// members decides which gateways run. Gossip only raises the doubt, and a ping settles it: gossip needs up to half a
// minute to see a gateway again after a partition or at a new address.
type members struct {
	*Options

	mu    sync.Mutex // guards known; no other lock of the package is taken under it
	known map[fsm.GatewayID]*member
}

type member struct {
	gossiped  bool   // gossip shows it as running
	suspected bool   // commands do not wait for it until it answers a ping
	silent    bool   // the last ping failed
	stopped   uint64 // the epoch that said farewell; 0: none, or a later one runs
	absent    bool   // it is not in the view
	pinging   bool
	pinged    time.Time
}

const pingPause = 500 * time.Millisecond

// update changes what is known about a gateway.
func (ms *members) update(id fsm.GatewayID, change func(*member)) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m := ms.known[id]; m != nil {
		change(m)
	}
}

func (ms *members) lookUp(id fsm.GatewayID) (state member) {
	ms.update(id, func(m *member) { state = *m })
	return state
}

// refreshView pings the gateways that are in doubt, in the background, and returns the present view.
func (ms *members) refreshView(ctx context.Context, running *sync.WaitGroup) *view {
	topo := ms.Tables.Topology()
	ms.mu.Lock()
	defer ms.mu.Unlock()
	known := make(map[fsm.GatewayID]*member, len(topo.Gateways))
	ids, lost := []fsm.GatewayID{ms.Self}, 0
	var absent []fsm.GatewayID
	for i := range topo.Gateways {
		id := topo.Gateways[i].ID
		if id == ms.Self {
			continue
		}
		m, gossiped := ms.known[id], ms.Network.Alive(id)
		if m == nil {
			m = &member{}
		}
		m.suspected = m.suspected || m.gossiped && !gossiped
		known[id], m.gossiped = m, gossiped
		if (m.suspected || !gossiped) && !m.pinging && time.Since(m.pinged) >= pingPause {
			m.pinging, m.pinged = true, time.Now()
			running.Go(func() { ms.pingGateway(ctx, id) })
		}
		m.absent = m.stopped != 0 || m.silent && !gossiped && (m.absent || !ms.isUpgrading(id))
		switch {
		case m.stopped != 0:
			absent = append(absent, id)
		case m.absent:
			absent, lost = append(absent, id), lost+1
		default:
			ids = append(ids, id)
		}
	}
	ms.known = known
	v := newView(ids...)
	v.absent, v.quorum, v.cutOff = absent, len(ids) >= lost, len(ids) <= lost
	return v
}

func (ms *members) pingGateway(ctx context.Context, id fsm.GatewayID) {
	epoch, err := pingCall.Ask(ctx, ms.Network, id, struct{}{})
	ms.update(id, func(m *member) {
		m.pinging, m.silent, m.suspected = false, true, true
		if err == nil && epoch != m.stopped {
			m.silent, m.suspected, m.stopped = false, false, 0
		}
	})
}
