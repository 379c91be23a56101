package fleet

import (
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/traffic"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// Released versions built a Fleet step by step. Programs that do so must finish before they open their peer.

// New is [Build] for a Fleet that can be asked once [Fleet.Connect] was called.
func New(tables *fsm.Tables, drain func()) *Fleet {
	return Build(Options{Tables: tables, Mux: rpc.Mux{}, Drain: drain, Alarms: func() []peer.Alarm { return nil }})
}

// Calls returns what [Build] adds to Options.Mux.
func (f *Fleet) Calls() map[string]peer.Call {
	mux := rpc.Mux{}
	f.serveCalls(mux)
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
func (f *Fleet) UseDirectory(d Directory) { f.directory = d }

// TellUpgrades sets Options.Upgrading.
func (f *Fleet) TellUpgrades(excuses func(fsm.GatewayID) bool) { f.silent.excuses = excuses }
