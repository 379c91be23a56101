// Package rebalance spreads the sessions of devices evenly over the gateways. A gateway cannot choose where a device
// reconnects. It can only close the session, and the load balancer does the rest.
//
// So the leader works in rounds (run.go). It asks all gateways for their load, computes their shares (survey.go), and
// has the full ones close a part of their excess (shedder.go). Then it looks where a sample of these devices has
// reconnected. Counts alone cannot tell that in a large fleet, where thousands of other devices come and go meanwhile.
// The first round is small, so a load balancer that sends devices back costs few reconnects.
//
// The tables have only the start and the end of a rebalance. A new leader goes on from the present counts. A gateway
// closes sessions only in small batches that the leader asks for, so closing ends when the leader is lost.
//
// Gateways never report "not ready" to steer the load balancer: that would leave one gateway for all connects.
package rebalance

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Devices are the devices of one gateway. *proxy.Gateway implements it.
type Devices interface {
	SessionTable() *session.Table
	// ForecastReturns returns a function that says whether a device would reconnect to its present broker.
	ForecastReturns() func(*session.Session) bool
	// ShedSessions queues sessions for closing at the fleet's rate, and returns those that it queued.
	ShedSessions(context.Context, []*session.Session) []*session.Session
}

// Options are the parts that a Balancer works with. All are required.
type Options struct {
	Tables    *fsm.Tables
	Asker     rpc.Asker
	Mux       rpc.Mux
	Propose   func(context.Context, fsm.Command) (fsm.Result, error)
	Devices   Devices
	Ready     func() bool // this gateway should get devices
	Upgrading func() bool // any gateway is being upgraded in place
	SetAlarm  func(text string)
	Logger    *slog.Logger

	MaxSessions int  // of this gateway
	Sized       bool // the operator set MaxSessions; otherwise it follows from the limit of open files
}

// Balancer is one gateway's part in rebalances.
type Balancer struct {
	Options
	shedder shedder
	started time.Time
	warming atomic.Bool // this gateway leads, and waits for the warm-up of another one
}

var (
	loadCall = rpc.Method[loadRequest, loadReply]{Name: "rebalance-load"}
	shedCall = rpc.Method[shedRequest, shedReply]{Name: "rebalance-shed"}
)

type loadRequest struct {
	Run         uint64          `cbor:"1,keyasint"`           // fsm.Rebalance.ID
	Sample      []sampledDevice `cbor:"2,keyasint,omitempty"` // devices to look for
	CountSpared bool            `cbor:"3,keyasint,omitempty"` // this looks at all sessions
}

// sampledDevice is a session.DeviceHash.
type sampledDevice struct {
	Key    uint64 `cbor:"1,keyasint"`
	Client uint64 `cbor:"2,keyasint"`
}

type loadReply struct {
	Sessions    int           `cbor:"1,keyasint"`
	MaxSessions int           `cbor:"2,keyasint"`
	Sized       bool          `cbor:"3,keyasint,omitempty"`
	Uptime      time.Duration `cbor:"4,keyasint"`
	Busy        string        `cbor:"5,keyasint,omitempty"` // why the rebalance must wait; it follows the gateway's name
	Warming     bool          `cbor:"6,keyasint,omitempty"` // see Balancer.warming
	Found       int           `cbor:"7,keyasint,omitempty"` // devices of the sample that have reconnected here
	Spared      int           `cbor:"8,keyasint,omitempty"` // sessions with a long keep alive

	Closed    int  `cbor:"9,keyasint,omitempty"`  // by this process, for the rebalance of the request
	Pending   int  `cbor:"10,keyasint,omitempty"` // of these, sessions that have not ended yet
	Exhausted bool `cbor:"11,keyasint,omitempty"` // all other sessions must stay
}

// New returns a Balancer that answers the calls of the leader.
func New(o Options) *Balancer {
	b := &Balancer{Options: o, shedder: shedder{tables: o.Tables, devices: o.Devices}, started: time.Now()}
	loadCall.Serve(o.Mux, b.answerLoad)
	shedCall.Serve(o.Mux, b.shedder.shedSessions)
	return b
}

// CountClosed returns how many sessions this process has closed for rebalances.
func (b *Balancer) CountClosed() float64 { return float64(b.shedder.total.Load()) }

func (b *Balancer) answerLoad(_ context.Context, r loadRequest) (loadReply, error) {
	sessions, topo := b.Devices.SessionTable(), b.Tables.Topology()
	out := loadReply{MaxSessions: b.MaxSessions, Sized: b.Sized, Uptime: time.Since(b.started), Warming: b.warming.Load()}
	out.Closed, out.Pending, out.Exhausted = b.shedder.readProgress(r.Run)
	for _, d := range r.Sample {
		if sessions.NewestOfHash(session.DeviceHash(d), func(s *session.Session) bool { return s.Index >= r.Run }) != nil {
			out.Found++
		}
	}
	out.Sessions = sessions.Connected() // last, so that it includes the devices that were found
	switch {
	case !b.Ready():
		out.Busy = "is not ready, or is draining"
	case b.Tables.Index() < r.Run: // a device that reconnects here would look old, and could be closed again
		out.Busy = "has not caught up with the leader"
	case hasDrainingSessions(topo, sessions):
		out.Busy = "still has connections at a broker node that is being drained"
	}
	if r.CountSpared {
		limit := topo.Settings.Rebalance.WithDefaults().MaxKeepAlive
		for s := range sessions.Scan(0, false) {
			if maySleep(s, limit) {
				out.Spared++
			}
		}
	}
	return out, nil
}

func hasDrainingSessions(topo *fsm.Topology, sessions *session.Table) bool {
	for place := range sessions.Counts() {
		if c := topo.ClusterByID(place.Cluster); c != nil {
			if n, _ := c.Node(place.Node); n.Closes() {
				return true
			}
		}
	}
	return false
}

// ReportBalance implements api.Rebalancer.
func (b *Balancer) ReportBalance(ctx context.Context, countSpared bool) client.Balance {
	topo := b.Tables.Topology()
	last := topo.Rebalance
	s := b.takeSurvey(ctx, loadRequest{Run: last.ID, CountSpared: countSpared})
	out := client.Balance{Coverage: rpc.Coverage(s.missing), Gateways: []client.GatewayShare{}, Waiting: s.hold}
	rate := int(cmp.Or(topo.Settings.Closing.PerSecond, fsm.DefaultClosePerSecond))
	for _, g := range s.gateways {
		out.Gateways = append(out.Gateways, client.GatewayShare{
			ID: string(g.ID), Name: g.Name, Zone: g.Zone, Sessions: g.Sessions, Share: g.share, Excess: g.excess, Spared: g.Spared,
		})
		out.Excess += g.excess
		out.Seconds = max(out.Seconds, divideUp(g.excess*len(topo.Gateways), rate)) // each has an equal part of the rate
		if g.Warming {
			out.Waiting = cmp.Or(out.Waiting, "devices came back, so the load balancer gets time to warm up a new gateway")
		}
	}
	if all := slices.Clone(s.gateways); out.Excess == 0 {
		assignShares(all)
		out.ZonesUneven = slices.ContainsFunc(all, func(g gateway) bool { return g.excess > 0 })
	}
	if last.ID != 0 {
		out.Rebalance = &client.Rebalance{
			ID: last.ID, State: string(last.State), Reason: last.Reason, Automatic: last.Automatic, Excess: int(last.Excess),
			Closed: max(int(last.Closed), s.countClosed()), Started: time.UnixMilli(last.Started).UTC(),
		}
		if last.Ended != 0 {
			out.Rebalance.Ended = new(time.UnixMilli(last.Ended).UTC())
		}
	}
	return out
}

func divideUp(a, b int) int { return (a + b - 1) / b }
