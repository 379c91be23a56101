package fleet

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/charts"
	"github.com/turnout-mqtt/turnout/node/internal/events"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/traffic"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

var drainCall = rpc.Method[rpc.None, rpc.None]{Name: "drain"}

// Asker sends a question to one gateway of the roster, which may be this one. *peer.Peer is one.
type Asker = rpc.Asker

// Entrance holds the sessions of this gateway and knows its broker nodes. *proxy.Gateway is one.
type Entrance interface {
	ListSessions(f proxy.SessionFilter, after uint64, limit int) (page []proxy.SessionInfo, next uint64)
	CloseSession(id uint64, mode fsm.CloseMode, why proxy.CloseReason) bool
	NodeFailures() []proxy.NodeFailure
	SessionCounts() map[proxy.Place]int
	Connections() *connlog.Log // may be nil
}

// Options are what a Fleet is made of. The fields after Drain may be nil.
type Options struct {
	Tables   *fsm.Tables
	Asker    Asker
	Mux      rpc.Mux // gets the calls that the Fleet answers
	Entrance Entrance
	Alarms   func() []peer.Alarm
	Drain    func() // starts to drain this gateway

	Certificates func() []client.Certificate
	Pulses       func() []proxy.Pulse // this gateway's view of the clusters that have a standby
	Monitor      *health.Monitor
	Meter        *traffic.Meter
	Directory    Directory
	Upgrading    func(fsm.GatewayID) bool // reports whether a gateway is being upgraded in place
}

// Fleet asks all gateways, and answers the questions of the others for this one. It implements api.Sessions, api.NodeFailures, api.Alarms,
// api.Certificates, api.ConnectionLog and api.Drainer.
type Fleet struct {
	gateways     rpc.Gateways
	tables       *fsm.Tables
	entrance     Entrance
	drain        func() // starts to drain this gateway
	alarms       func() []peer.Alarm
	pulses       func() []proxy.Pulse        // nil: nobody looks
	certificates func() []client.Certificate // may be nil
	monitor      *health.Monitor             // may be nil
	meter        *traffic.Meter              // may be nil
	epoch        uint32                      // of this process, never 0

	events *events.Hub
	charts *charts.Charts
	stops  stopHandlers // see released.go

	locator locator.Locator

	maxDigests      int           // that a search for duplicates keeps in memory
	connectRankings chan struct{} // one for each that is being measured

	handOver atomic.Pointer[transit.Link] // nil unless an upgrade runs
	moved    atomic.Uint64                // sessions that it has moved
}

// Build returns a Fleet, and adds its calls to o.Mux.
func Build(o Options) *Fleet {
	f := &Fleet{
		gateways: rpc.Gateways{Tables: o.Tables, Asker: o.Asker}, tables: o.Tables, entrance: o.Entrance, drain: o.Drain,
		alarms: o.Alarms, certificates: o.Certificates, pulses: o.Pulses, monitor: o.Monitor, meter: o.Meter,
		epoch: rand.Uint32() | 1, maxDigests: 1 << 20, connectRankings: make(chan struct{}, maxConnectRankings),
	}
	f.events = events.NewHub(&f.gateways, func() []peer.Alarm { return f.alarms() }, f.listOwnFailures)
	f.charts = charts.New(&f.gateways)
	f.locator = locator.Locator{Gateways: &f.gateways, List: f.listSessionsOf, Directory: o.Directory, Upgrading: o.Upgrading}
	f.serveCalls(o.Mux)
	return f
}

func (f *Fleet) serveCalls(mux rpc.Mux) {
	drainCall.Serve(mux, f.answerDrain)
	failuresCall.Serve(mux, f.answerFailures)
	alarmsCall.Serve(mux, f.answerAlarms)
	certificatesCall.Serve(mux, f.answerCertificates)
	pulsesCall.Serve(mux, f.answerPulses)
	evidenceCall.Serve(mux, f.answerEvidence)
	connectionsCall.Serve(mux, answerWhenWhole(f, f.answerConnections))
	rankCall.Serve(mux, answerWhenWhole(f, f.answerRank))
	connectsCall.Serve(mux, answerWhenWhole(f, f.answerConnects))
	connectedCall.Serve(mux, answerWhenWhole(f, f.answerConnected))
	for _, c := range f.listSessionCalls() {
		c.serve(mux)
	}
	events.Call.Serve(mux, answerWhenWhole(f, f.events.Answer))
	f.charts.Serve(mux)
}

// Events returns the events of this gateway. The Fleet passes them on in an upgrade.
func (f *Fleet) Events() *events.Hub { return f.events }

// Charts returns the history of key figures. The Fleet passes it on in an upgrade.
func (f *Fleet) Charts() *charts.Charts { return f.charts }

// Drain implements api.Drainer.
func (f *Fleet) Drain(ctx context.Context, id fsm.GatewayID) error {
	_, err := askForAPI(ctx, drainCall, &f.gateways, id)
	return err
}

func (f *Fleet) answerDrain(context.Context, struct{}) (struct{}, error) {
	f.drain()
	return struct{}{}, nil
}

// convertError returns the admin API's error for a gateway that cannot be reached. It leaves other errors as they are.
func convertError(err error) error {
	if errors.Is(err, peer.ErrUnreachable) {
		return api.ErrUnreachable
	}
	return err
}
