package legacy

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/proxy"
)

// State is what a Presence leaves to the next process of an upgrade. The keys continue those of the webhook's backlog.
type State struct {
	Departures []directory.Departure `cbor:"6,keyasint,omitempty"`
	Farewells  map[string]time.Time  `cbor:"7,keyasint,omitempty"` // of all gateways that ran; zero: it said none
}

// ExportState is called in the old process of an upgrade.
func (p *Presence) ExportState() State {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := State{Departures: p.listDepartures(), Farewells: map[string]time.Time{}}
	for id, s := range p.seen {
		if !s.done {
			out.Farewells[id] = s.farewell
		}
	}
	return out
}

// listDepartures returns all devices that may still be reported offline. The caller holds p.mu.
func (p *Presence) listDepartures() (list []directory.Departure) {
	for _, d := range p.departures.byDevice {
		if !p.departures.hasMoved(d) {
			list = append(list, directory.Departure{Device: d.Device, Begun: proxy.Moment(d.begun)})
		}
	}
	for _, c := range p.crashed {
		for _, s := range c.sessions {
			list = append(list, directory.Departure{Device: c.describeLost(s), Begun: proxy.Moment(s.begun)})
		}
	}
	return list
}

// ImportState is called in the process that goes on after an upgrade. If that is the old one, s is empty.
func (p *Presence) ImportState(s State) {
	p.AdoptDepartures(s.Departures)
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, farewell := range s.Farewells {
		if _, known := p.seen[id]; !known {
			p.seen[id] = lifecycle{farewell: farewell}
		}
	}
}

// AdoptDepartures waits for devices that left the other process of an upgrade.
func (p *Presence) AdoptDepartures(list []directory.Departure) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, other := range list {
		d := newDeparture(other.Device, int64(other.Begun), time.UnixMilli(other.At).Add(p.options.OfflineAfter))
		if own := p.departures.byDevice[d.id]; own == nil || own.begun < d.begun {
			p.departures.add(d)
		}
	}
	slices.SortStableFunc(p.departures.order, func(a, b *departure) int { return a.due.Compare(b.due) })
	p.recheckDue = p.adopt == nil
	p.limitDepartures()
}

// recheckDepartures asks the other gateways for the devices that left, once after an upgrade. Their notices of new
// sessions may not have arrived.
func (p *Presence) recheckDepartures(ctx context.Context) {
	var ended []proxy.Begun
	p.mu.Lock()
	if p.recheckDue {
		for _, d := range p.departures.byDevice {
			if d.hashed {
				ended = append(ended, proxy.Begun{Device: d.hash}) // older than any session, so it ends none
			}
		}
	}
	p.recheckDue = false
	p.mu.Unlock()
	if len(ended) > 0 && p.options.Recheck != nil {
		p.options.Recheck(ctx, slices.Values(ended))
	}
}
