package fleet

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/series"
	"github.com/turnout-mqtt/turnout/node/traffic"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// Names of the calls between gateways, see [peer.Options].
const (
	callList     = "sessions-list"
	callClose    = "sessions-close"
	callCount    = "sessions-count"
	callDrain    = "drain"
	callFailures = "node-failures"
	callAlarms   = "alarms"

	callCertificates = "certificates"

	callConnections = "connections"
	callEvents      = "events"
	callSeries      = "series"
	callPulses      = "pulses"
)

// Entrance holds the sessions of this gateway and knows its broker nodes. *proxy.Gateway is one.
type Entrance interface {
	ListSessions(f proxy.SessionFilter, after uint64, limit int) (page []proxy.SessionInfo, next uint64)
	CloseSession(id uint64, mode fsm.CloseMode, why proxy.CloseReason) bool
	NodeFailures() []proxy.NodeFailure
	SessionCounts() map[proxy.Place]int
	Connections() *connlog.Log // may be nil
}

// Fleet asks all gateways, and answers the questions of the others for this one. It implements api.Sessions, api.NodeFailures, api.Alarms,
// api.Certificates, api.ConnectionLog, api.Events, api.Series and api.Drainer.
type Fleet struct {
	gateways
	entrance     Entrance
	drain        func() // starts to drain this gateway
	alarms       func() []peer.Alarm
	pulses       func() []proxy.Pulse        // nil: nobody looks
	certificates func() []client.Certificate // may be nil
	monitor      *health.Monitor             // may be nil
	meter        *traffic.Meter              // may be nil
	history      *series.History
	epoch        uint32 // of this process, never 0

	events      *eventRing
	tableEvents tableEvents
	departures  func([]byte) error  // nil: nobody follows devices that left another gateway
	farewell    func(fsm.GatewayID) // may be nil

	directory Directory // nil: Locate asks all gateways
	silent    silence   // of gateways that were asked about devices

	maxDigests int // that a search for duplicates keeps in memory

	handOver atomic.Pointer[transit.Link] // nil unless an upgrade runs
	moved    atomic.Uint64                // sessions that it has moved
}

// New returns a Fleet that can be asked once [Fleet.Connect] was called. drain starts to drain this gateway.
func New(tables *fsm.Tables, drain func()) *Fleet {
	var b [4]byte
	rand.Read(b[:])
	return &Fleet{
		gateways: gateways{tables: tables, wait: answerWait}, drain: drain, alarms: noAlarms, epoch: binary.BigEndian.Uint32(b[:]) | 1, maxDigests: 1 << 20,
		silent: silence{gateways: map[fsm.GatewayID]silentGateway{}},
		events: newEventRing(time.Now()), history: series.New(),
	}
}

// Connect sets how other gateways are reached and where the sessions of this one are. It is a step of its own because the peer needs
// [Fleet.Calls] first. It must be called before the peer opens.
func (f *Fleet) Connect(asker Asker, entrance Entrance) { f.asker, f.entrance = asker, entrance }

// TellAlarms sets where the alarms of this gateway are. It must be called before the peer opens.
func (f *Fleet) TellAlarms(alarms func() []peer.Alarm) { f.alarms = alarms }

// Calls returns what other gateways may ask this one.
func (f *Fleet) Calls() map[string]peer.Call {
	calls := map[string]peer.Call{
		callDrain:    answerWith(f.answerDrain),
		callFailures: answerWith(f.answerFailures), callAlarms: answerWith(f.answerAlarms),
		callConnections: answerWith(answerWhenWhole(f, f.answerConnections)),
		callEvents:      answerWith(answerWhenWhole(f, f.answerEvents)), callSeries: answerWith(f.answerSeries),
		callDepartures: answerWith(f.answerDepartures), callFarewell: answerWith(f.answerFarewell),
		callRank:         answerWith(answerWhenWhole(f, f.answerRank)),
		callPeaks:        answerWith(f.answerPeaks),
		callEvidence:     answerWith(f.answerEvidence),
		callCertificates: answerWith(f.answerCertificates), callPulses: answerWith(f.answerPulses),
	}
	for _, c := range f.listSessionCalls() {
		c.addTo(calls)
	}
	return calls
}

// Drain implements api.Drainer.
func (f *Fleet) Drain(ctx context.Context, id fsm.GatewayID) error {
	_, err := ask[struct{}](ctx, &f.gateways, id, callDrain, struct{}{})
	return err
}

func (f *Fleet) answerDrain(context.Context, struct{}) (struct{}, error) {
	f.drain()
	return struct{}{}, nil
}
