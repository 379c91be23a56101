// Package legacy is the protocol of fleets below feature level 6, which have no session directory. Each gateway tells
// all others of each new session ([Takeover]), and keeps a copy of the sessions of one neighbour in case that one
// crashes. From this, [Presence] decides which devices are online, and reports them as the directory does.
//
// A gateway builds one [Protocol]. The files released.go of webhook and fleet offer its parts under their old names.
package legacy

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Follower reads the sessions of another gateway. [Fleet] describes the methods, and *fleet.Fleet has them.
type Follower interface {
	FollowDevices(ctx context.Context, id fsm.GatewayID, after uint64) (News, error)
	EachSession(ctx context.Context, id fsm.GatewayID, f func(*connlog.Entry)) error
}

// Options are what a Protocol is made of.
type Options struct {
	Name         string // of this gateway
	OfflineAfter time.Duration
	Tables       *fsm.Tables
	Peer         *peer.Resumable
	Mux          rpc.Mux // gets the calls that the Protocol answers
	Gateway      *proxy.Gateway
	Follower     Follower
	Queue        Queue
	Transit      *transit.Transit
	Logger       *slog.Logger
}

// Protocol connects a Presence and a Takeover to the other gateways.
type Protocol struct {
	*Presence
	Options
	takeover *Takeover
	resumed  chan struct{} // signalled after a failed upgrade
}

// New returns a Protocol. It adds its calls to o.Mux, and attaches its Presence to o.Queue.
func New(o Options) *Protocol {
	p := &Protocol{Options: o, takeover: NewTakeover(o.Tables), resumed: make(chan struct{}, 1)}
	p.takeover.Connect(o.Peer, o.Peer.ID, o.Gateway)
	gateways := &p.takeover.gateways
	p.Presence = NewPresence(PresenceOptions{
		Self: func() string { return string(o.Peer.ID()) }, Name: o.Name, OfflineAfter: o.OfflineAfter, Queue: o.Queue,
		Sessions: o.Gateway, Fleet: p, Recheck: p.takeover.Repeat, Logger: o.Logger,
		Pass:        func(ctx context.Context, list []byte) error { return PassDepartures(ctx, gateways, o.Peer.ID(), list) },
		SayFarewell: func(ctx context.Context) { SayFarewell(ctx, o.Peer, o.Peer.ID(), gateways.Known()...) },
	})
	begunCall.Serve(o.Mux, p.takeover.answerBegun)
	(&StopHandlers{p.TakeOver, func(id fsm.GatewayID) { p.Farewell(string(id)) }}).Serve(o.Mux)
	return p
}

// RunTakeovers tells the other gateways of new sessions until ctx ends. At the start and after a failed upgrade it
// repeats all sessions, because the answers make up for the notices that this gateway has missed.
func (p *Protocol) RunTakeovers(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { p.takeover.Run(ctx) })
	for p.Transit.Await(ctx) == nil && ctx.Err() == nil {
		p.takeover.Repeat(ctx, func(yield func(proxy.Begun) bool) {
			for s := range p.Gateway.SessionTable().Scan(0, false) {
				if device, ok := session.HashDevice(s.Key, s.ClientID()); ok && !yield(s.Notice(device)) {
					return
				}
			}
		})
		select {
		case <-p.resumed:
		case <-ctx.Done():
		}
	}
}

// NoteFailedUpgrade is called when the old process goes on alone.
func (p *Protocol) NoteFailedUpgrade() {
	select {
	case p.resumed <- struct{}{}:
	default:
	}
}

// Gateways implements Fleet. If less than half of the fleet seems to run, this gateway may be the one that is cut off.
func (p *Protocol) Gateways() (list []Neighbour, ok bool) {
	s, running := p.Peer.Status(), 0
	for _, g := range p.Tables.Topology().Gateways { // sorted by ID
		gossips := slices.ContainsFunc(s.Members, func(m peer.Member) bool { return m.ID == g.ID && m.Alive })
		alive := gossips || g.ID == s.ID || p.Transit.Excuses(g.ID)
		if alive {
			running++
		}
		list = append(list, Neighbour{ID: string(g.ID), Name: g.Name, Alive: alive})
	}
	if p.Transit.Excuses(s.ID) { // gossip has only just started again
		return list, running == len(list)
	}
	return list, 2*running >= len(list)
}

func (p *Protocol) FollowDevices(ctx context.Context, gateway string, after uint64) (News, error) {
	return p.Follower.FollowDevices(ctx, fsm.GatewayID(gateway), after)
}

func (p *Protocol) EachSession(ctx context.Context, gateway string, f func(*connlog.Entry)) error {
	return p.Follower.EachSession(ctx, fsm.GatewayID(gateway), f)
}
