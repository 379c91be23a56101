package fleet

import (
	"context"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/events"
	"github.com/turnout-mqtt/turnout/node/internal/legacy"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/series"
	"github.com/turnout-mqtt/turnout/node/traffic"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// These names have moved to the internal package locator.
type (
	Directory   = locator.Directory
	Location    = locator.Location
	Whereabouts = locator.Whereabouts
)

// MaxLocateKeys is how many of the longest device keys fit into one call.
const MaxLocateKeys = locator.MaxKeys

// Locate returns where the sessions of a device key are, the newest first, and whether all gateways answered.
func (f *Fleet) Locate(ctx context.Context, key fsm.DeviceKey) (at []Location, complete bool) {
	w := f.locator.Find(ctx, key)
	return w.At, w.Complete
}

// LocateMany is [Fleet.Locate] for up to MaxLocateKeys devices.
func (f *Fleet) LocateMany(ctx context.Context, keys []fsm.DeviceKey) []Whereabouts {
	return f.locator.FindMany(ctx, keys)
}

// LocateAt is [Fleet.LocateMany] for a caller that knows which gateways to ask.
func (f *Fleet) LocateAt(ctx context.Context, keys []fsm.DeviceKey, ids []fsm.GatewayID) []Whereabouts {
	return f.locator.FindAt(ctx, keys, ids)
}

// DeviceNews is what happened to the devices of one gateway.
type DeviceNews = events.DeviceNews

// FollowDevices asks a gateway for the sessions that began and ended there after a position. Position 0 is the present.
func (f *Fleet) FollowDevices(ctx context.Context, id fsm.GatewayID, after uint64) (DeviceNews, error) {
	return f.events.FollowDevices(ctx, id, after)
}

// NoteConnections takes in what happened to devices at this gateway. It never waits.
func (f *Fleet) NoteConnections(batch []connlog.Entry, lost int) {
	f.events.NoteConnections(batch, lost)
}

// RunEvents notes changes of the tables, of alarms and of broker nodes until ctx ends.
func (f *Fleet) RunEvents(ctx context.Context) { f.events.Run(ctx) }

// FollowEvents implements api.Events.
func (f *Fleet) FollowEvents(ctx context.Context, q api.EventQuery, send func([]client.Event, string) error) {
	f.events.FollowEvents(ctx, q, send)
}

// RememberSeries records the key figures of this gateway until ctx ends.
func (f *Fleet) RememberSeries(ctx context.Context, read func() series.Sample) {
	f.charts.History.Run(ctx, read)
}

// ListSeries implements api.Series.
func (f *Fleet) ListSeries(ctx context.Context, q client.SeriesQuery) (client.SeriesList, error) {
	return f.charts.ListSeries(ctx, q)
}

// Released versions built a Fleet step by step. Programs that do so must finish before they open their peer.

// New is [Build] for a Fleet that can be asked once [Fleet.Connect] was called.
func New(tables *fsm.Tables, drain func()) *Fleet {
	return Build(Options{Tables: tables, Mux: rpc.Mux{}, Drain: drain, Alarms: func() []peer.Alarm { return nil }})
}

// Calls returns what [Build] adds to Options.Mux, and the calls of a gateway that stops.
func (f *Fleet) Calls() map[string]peer.Call {
	mux := rpc.Mux{}
	f.serveCalls(mux)
	f.stops.Serve(mux)
	return mux
}

// Connect sets Options.Asker and Options.Entrance.
func (f *Fleet) Connect(asker Asker, entrance Entrance) {
	f.gateways.Asker, f.entrance = asker, entrance
}

// TellAlarms sets Options.Alarms.
func (f *Fleet) TellAlarms(alarms func() []peer.Alarm) { f.alarms = alarms }

// TellCertificates sets Options.Certificates.
func (f *Fleet) TellCertificates(list func() []client.Certificate) { f.certificates = list }

// TellPulses sets Options.Pulses.
func (f *Fleet) TellPulses(pulses func() []proxy.Pulse) { f.pulses = pulses }

// TellMonitor sets Options.Monitor.
func (f *Fleet) TellMonitor(m *health.Monitor) { f.monitor = m }

// UseMeter sets Options.Meter.
func (f *Fleet) UseMeter(m *traffic.Meter) { f.meter = m }

// UseDirectory sets Options.Directory.
func (f *Fleet) UseDirectory(d Directory) { f.locator.Directory = d }

// TellUpgrades sets Options.Upgrading.
func (f *Fleet) TellUpgrades(excuses func(fsm.GatewayID) bool) { f.locator.Upgrading = excuses }

// These names have moved to the internal package legacy.
type (
	Takeover    = legacy.Takeover
	Successions = legacy.Successions

	stopHandlers = legacy.StopHandlers
)

// NewTakeover returns a Takeover that works once its method Connect was called.
func NewTakeover(tables *fsm.Tables) *Takeover { return legacy.NewTakeover(tables) }

// TakeDepartures sets who follows devices that left another gateway.
func (f *Fleet) TakeDepartures(take func([]byte) error) { f.stops.Departures = take }

// TakeFarewells sets who is told that another gateway stops.
func (f *Fleet) TakeFarewells(take func(fsm.GatewayID)) { f.stops.Farewell = take }

// PassDepartures passes devices that left this gateway to the first other one that takes them.
func (f *Fleet) PassDepartures(ctx context.Context, self fsm.GatewayID, list []byte) error {
	return convertError(legacy.PassDepartures(ctx, &f.gateways, self, list))
}

// SayFarewellTo keeps one gateway from reporting the silence of this one as a crash.
func (f *Fleet) SayFarewellTo(ctx context.Context, id, self fsm.GatewayID) {
	legacy.SayFarewell(ctx, &f.gateways, self, id)
}

// SayFarewell tells all other gateways that this one stops and has passed on its devices.
func (f *Fleet) SayFarewell(ctx context.Context, self fsm.GatewayID) {
	legacy.SayFarewell(ctx, &f.gateways, self, f.gateways.Known()...)
}
