package directory

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// partition is the owner's side of the directory: the entries that holders have sent to this gateway.
type partition struct {
	*Options
	adopt func([]Departure) // takes the sessions of a holder that is gone; it never waits

	mu      sync.Mutex // guards what follows, with all holders and entries
	view    *view
	settled bool // the view has a quorum, and each of its gateways has sent all sessions for the same view
	holders map[fsm.GatewayID]*holder
	entries map[uint64]*entry // by DeviceHash.Client
	barrier barrier
	// gone remembers when devices were found offline, in this period and the last, for sessions that arrive late.
	gone   [2]map[uint64]session.Moment
	turned time.Time
}

// entry is a session in the partition. There may be millions.
type entry struct {
	record
	from *snapshot
	next *entry // with the same device hash
}

// snapshot marks the entries that a holder has sent since it last started over.
type snapshot struct{ *holder }

const (
	gonePeriod = 30 * time.Second // longer than a fault can last without a change of the view
	maxGone    = 1 << 20
)

func newPartition(o *Options, adopt func([]Departure)) *partition {
	return &partition{
		Options: o, adopt: adopt, view: newView(), holders: map[fsm.GatewayID]*holder{}, entries: map[uint64]*entry{},
		gone: [2]map[uint64]session.Moment{{}, {}},
	}
}

// applyMessage takes in a message that came over the connection of out.
func (p *partition) applyMessage(h *holder, out *outbox, m *message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.out != out {
		return
	}
	switch m.kind {
	case kindSnapshot:
		h.latest, h.synced, h.stale, p.settled = &snapshot{h}, 0, h.entries, false
	case kindOrphans:
		p.adoptEntries(h, reasonLost, h.latest)
	case kindSynced:
		if h.stale > 0 {
			p.removeEntries(func(e *entry) bool { return e.from.holder == h && e.from != h.latest })
		}
		h.synced, h.missed = m.number, false
		p.checkSettled()
	case kindClock:
		p.Sessions.Clock.Observe(session.Moment(m.number))
	case kindPut:
		p.putEntry(h, &m.record)
	case kindQuery:
		if p.settled { // otherwise the holder asks again
			p.answerQuery(h, &m.record)
		}
	case kindEcho:
		h.echoed = m.number
		p.finishRound()
	case kindEnded, kindReported, kindDrop:
		switch e := p.findEntry(h, &m.record); {
		case e == nil:
		case m.kind == kindEnded:
			e.flags |= flagEnded
		case m.kind == kindReported:
			e.flags = e.flags&^flagConfirmed | flagReported
		default:
			p.removeEntry(e)
		}
	}
}

// listHolders returns the gateways that have sessions of a key. It returns none while the partition is being repaired.
func (p *partition) listHolders(key fsm.DeviceKey) []fsm.GatewayID {
	device := identifyDevice(key, string(key)).device
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.settled || p.view.findOwner(device.Key, "") != p.Self {
		return nil
	}
	found := map[fsm.GatewayID]bool{}
	for e := p.entries[device.Client]; e != nil; e = e.next {
		if !e.has(flagEnded) {
			found[e.from.id] = true
		}
	}
	for id, h := range p.holders {
		if h.sharedKeys[device.Key] > 0 {
			found[id] = true
		}
	}
	return slices.Collect(maps.Keys(found))
}

// The callers of the following methods hold p.mu.

func (p *partition) findEntry(h *holder, r *record) *entry {
	e := p.entries[r.device.Client]
	for e != nil && (e.begun != r.begun || e.from.holder != h) {
		e = e.next
	}
	return e
}

// putEntry adds or renews an entry, and tells holders what follows from it.
func (p *partition) putEntry(h *holder, r *record) {
	if old := p.findEntry(h, r); old != nil {
		p.removeEntry(old)
	}
	client := r.device.Client
	e := &entry{record: *r, from: h.latest, next: p.entries[client]}
	p.entries[client] = e
	h.entries++
	if e.has(flagSharedKey) {
		h.sharedKeys[e.device.Key]++
	}
	p.Sessions.Clock.Observe(e.begun)
	if e.has(flagEnded) {
		return
	}
	announce := e.begun < max(p.gone[0][client], p.gone[1][client])
	for other := e.next; other != nil; other = other.next {
		if other.from.holder == h || p.Tables.Topology().Separates(e.tenant, other.tenant) {
			continue
		}
		announce = announce || e.has(flagQuiet)
		older, newer := other, e
		if older.begun > newer.begun {
			older, newer = newer, older
			newer.from.notify(kindAnnounce, newer.record) // a slow broker may have accepted the older one last
		}
		if e.has(flagTakeover) && other.has(flagTakeover) && !other.has(flagEnded) && e.place.Node != other.place.Node {
			older.from.notify(kindYield, newer.record)
		}
	}
	if announce {
		h.notify(kindAnnounce, e.record)
	}
}

// judgeDeparture answers a query. Only the newest session of a device reports it offline, once all others are gone.
func (p *partition) judgeDeparture(e *entry) kind {
	e.flags = e.flags&^flagReported | flagEnded
	verdict, topo := kindGone, p.Tables.Topology()
	for other := p.entries[e.device.Client]; other != nil; other = other.next {
		switch {
		case other == e || other.has(flagReported) || topo.Separates(e.tenant, other.tenant):
		case other.begun > e.begun, other.begun == e.begun && !other.has(flagAdopted): // its own holder is back
			if e.has(flagRepeated) {
				other.from.notify(kindAnnounce, other.record)
			}
			p.removeEntry(e)
			return kindSuperseded
		case other.begun < e.begun:
			verdict = kindOlder
			if !other.has(flagEnded) && !e.has(flagOutlived) { // the last online event names the wrong place
				e.flags |= flagOutlived
				other.from.notify(kindAnnounce, other.record)
			}
		}
	}
	return verdict
}

func (p *partition) removeEntry(e *entry) {
	first := p.entries[e.device.Client]
	link := &first
	for *link != e {
		link = &(*link).next
	}
	if *link = e.next; first == nil {
		delete(p.entries, e.device.Client)
	} else {
		p.entries[e.device.Client] = first
	}
	h := e.from.holder
	h.entries--
	if e.from != h.latest {
		h.stale--
	}
	if e.has(flagSharedKey) {
		if h.sharedKeys[e.device.Key]--; h.sharedKeys[e.device.Key] == 0 {
			delete(h.sharedKeys, e.device.Key)
		}
	}
}

func (p *partition) removeEntries(selected func(*entry) bool) {
	var t turns
	for _, e := range p.entries {
		t.countStep()
		for ; e != nil; e = e.next {
			if selected(e) {
				p.removeEntry(e)
			}
		}
	}
}
