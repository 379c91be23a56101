package directory

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// holder is a gateway as the partition sees it: a source of entries.
type holder struct {
	id         fsm.GatewayID
	name       string
	epoch      uint64  // of the process that connected last; 0: none has
	out        *outbox // nil without a connection
	latest     *snapshot
	synced     uint64         // hash of the view for which all entries have arrived; 0: they have not
	marked     uint64         // the last marker that was sent over out
	echoed     uint64         // the last marker that came back
	entries    int            // in the partition
	stale      int            // of these, entries from before the latest snapshot
	sharedKeys map[uint64]int // entries with flagSharedKey, by key hash
	missed     bool           // the partition has worked without this gateway
	needsReset bool           // kindReset waits for its connection
	released   bool           // its entries were removed, and it has not connected since
	loss       loss           // what happened then
	reported   uint64         // the epoch that this gateway reported as lost; 0: none
}

func (h *holder) notify(k kind, r record) {
	if h.out != nil {
		h.out.send(message{kind: k, record: r})
	}
}

func (h *holder) sendReset() {
	if h.needsReset && h.out != nil {
		h.notify(kindReset, record{})
		h.needsReset = false
	}
}

func (h *holder) disconnect() {
	if h.out != nil {
		h.out.close()
		h.out = nil
	}
}

// serveHolder applies what a holder sends, until the connection or ctx ends. It closes conn.
func (p *partition) serveHolder(ctx context.Context, id fsm.GatewayID, conn net.Conn) {
	var running sync.WaitGroup
	defer running.Wait()
	out, in := startOutbox(ctx, conn, &running), newReader(conn)
	defer out.close()
	conn.SetReadDeadline(time.Now().Add(writeTimeout))
	hello, err := readMessage(in)
	if err != nil || hello.kind != kindHello {
		return
	}
	conn.SetReadDeadline(time.Time{})
	h := p.admitHolder(id, hello.number, out)
	if h == nil {
		return
	}
	for t := (turns{}); ; t.countStep() {
		m, err := readMessage(in)
		if err != nil {
			break
		}
		p.applyMessage(h, out, &m)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.out == out {
		h.out, p.settled = nil, false
	}
}

// admitHolder makes out the connection of a gateway. It returns nil if the gateway is not in the view.
func (p *partition) admitHolder(id fsm.GatewayID, epoch uint64, out *outbox) *holder {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.view.contains(id) {
		return nil
	}
	h := p.ensureHolder(id)
	if h.epoch == epoch {
		h.loss = loss{}
	} else {
		p.releaseHolder(h, reasonLost) // it has restarted
	}
	h.disconnect()
	row, _ := p.Tables.Topology().Gateway(id)
	h.name, h.epoch, h.out, h.synced, h.released, p.settled = row.Name, epoch, out, 0, false, false
	h.marked = 0
	h.notify(kindWelcome, record{})
	if h.missed {
		h.notify(kindMissed, record{})
	}
	h.sendReset()
	return h
}

// setView is called on every tick, with the same view or a new one.
func (p *partition) setView(v *view) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.view = v
	for id, h := range p.holders {
		if !v.contains(id) {
			h.disconnect()
		}
	}
	p.checkSettled()
	p.finishRound()
	p.sendMarkers()
	if time.Since(p.turned) > gonePeriod {
		p.gone[0], p.gone[1], p.turned = map[uint64]session.Moment{}, p.gone[0], time.Now()
	}
}

// takeFarewell removes the entries of a gateway that stops. It adopts them unless they were handed over.
func (p *partition) takeFarewell(f farewell) {
	p.mu.Lock()
	defer p.mu.Unlock()
	h := p.ensureHolder(f.From)
	if h.epoch != f.Epoch && h.epoch != 0 {
		return
	}
	if f.HandedOver {
		p.removeEntries(func(e *entry) bool { return e.from.holder == h })
	}
	p.releaseHolder(h, reasonStopped)
	h.disconnect()
	h.loss.Declared, p.settled = true, false
}

// The callers of the following methods hold p.mu.

func (p *partition) ensureHolder(id fsm.GatewayID) *holder {
	h := p.holders[id]
	if h == nil {
		h = &holder{id: id, sharedKeys: map[uint64]int{}}
		h.latest = &snapshot{h}
		p.holders[id] = h
	}
	return h
}

// checkSettled finds out whether a quorum agrees on the view. Only then are the gateways outside the view given up.
func (p *partition) checkSettled() {
	p.settled = p.view.quorum
	for _, id := range p.view.ids {
		h := p.holders[id]
		p.settled = p.settled && h != nil && h.out != nil && h.synced == p.view.hash
	}
	if !p.settled {
		return
	}
	for _, id := range p.view.absent {
		p.ensureHolder(id)
	}
	for id, h := range p.holders {
		if p.view.contains(id) {
			continue
		}
		h.missed = true
		p.releaseHolder(h, reasonLost)
		if _, listed := p.Tables.Topology().Gateway(id); !listed {
			delete(p.holders, id)
		}
	}
}

// releaseHolder removes the entries of a process that is gone. This gateway waits for their devices from now on.
func (p *partition) releaseHolder(h *holder, reason string) {
	if h.released {
		return
	}
	h.released, h.loss = true, loss{Epoch: h.epoch}
	var all bool
	if h.loss.Devices, all = p.adoptEntries(h, reason, nil); all && p.Reporter != nil {
		h.loss.View = h.synced
	}
}

// adoptEntries turns the entries of a holder into departures of this gateway, except those of one snapshot. It returns
// how many devices were connected, and whether all will be reported.
func (p *partition) adoptEntries(h *holder, reason string, except *snapshot) (connected int, all bool) {
	if all = true; h.entries == 0 {
		return 0, true
	}
	var orphans []Departure
	topo, now := p.Tables.Topology(), time.Now().UnixMilli()
	p.removeEntries(func(e *entry) bool {
		if e.from.holder != h || e.from == except {
			return false
		}
		if e.names == "" || p.Reporter == nil {
			all = false
			return true
		}
		if !e.has(flagEnded) {
			connected++
		}
		d := newDeparture(topo, &e.record, h.id, h.name)
		d.At, d.Reason, d.Repeated = now, reason, true // only the holder knew whether it was repeated
		if orphans = append(orphans, d); len(orphans) == maxChunk {
			p.adopt(orphans)
			orphans = make([]Departure, 0, maxChunk)
		}
		return true
	})
	p.adopt(orphans)
	return connected, all
}
