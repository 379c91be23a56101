package peer

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/listen"
)

// Options are what a Peer is made from. Config, DataDir, Name and Tables are required.
type Options struct {
	Config  Config
	DataDir string
	// Name, Zone and Release describe this gateway in the roster; APIAddress is where its admin API is reached, host:port.
	Name       string
	Zone       string
	Release    string
	APIAddress string
	// Tables are given to Raft, which alone may apply, snapshot and restore.
	Tables *fsm.Tables
	// Seed holds Identity and Unknown for a cluster that is bootstrapped here; its other fields are made up.
	Seed fsm.Settings
	// Calls are what the gateways of the cluster may ask each other for beside the tables, by name (a to z and -). The caller may
	// add calls until Open.
	Calls map[string]Call
	// Streams serve the connections that other gateways open with OpenStream, named like Calls.
	Streams map[string]StreamHandler
	Guests  *Guests // nil: every client needs a certificate
	Timing  Timing
	// FindEarlierCluster describes a sign that this gateway had a cluster before; empty for none. It may be nil.
	FindEarlierCluster func() string
	// Now is the wall clock by which certificates are judged and clocks compared, nil for time.Now. Raft and every timer go by the
	// monotonic clock whatever it says.
	Now        func() time.Time
	Logger     *slog.Logger          // nil: none
	Registerer prometheus.Registerer // nil: metrics are kept and not registered
	Listen     listen.Func           // nil: bind new sockets
}

// Timing holds the timers. It exists for tests and demonstrations in one process; the zero value is right for a network. A zero field
// takes its default.
type Timing struct {
	Heartbeat time.Duration // Raft heartbeat timeout, 1 s
	Election  time.Duration // Raft election timeout, 1 s
	Lease     time.Duration // Raft leader lease, 500 ms
	Commit    time.Duration // Raft commit timeout, 50 ms
	Hold      time.Duration // how long a write waits for a leader, 5 s
	Handshake time.Duration // of a new connection, 5 s
	View      time.Duration // how long gossip must be unchanged before a bootstrap, 1 s
	Promise   time.Duration // how long a promise to take part in a bootstrap keeps others away, 10 s
	CaughtUp  time.Duration // how long a non-voter must be caught up before promotion, 10 s
	Tick      time.Duration // step of the loops that look after things, 1 s
	Probe     time.Duration // gossip failure detection, 1 s
	Rejoin    time.Duration // how often gossip looks for missing gateways, 15 s
	Conflict  time.Duration // how long two gateways may have one id before it is an alarm, 1 min
	Compare   time.Duration // how often the leader compares everybody's tables with its own, 1 min
	Leave     time.Duration // how long Close lets gossip say goodbye, 1 s
	Watch     time.Duration // how often the files of TLS and gossip are looked at and clocks compared, 30 s
	Skew      time.Duration // how far another gateway's clock may be off before it is an alarm, 10 s
	Replace   time.Duration // how long a voter must be gone before another gateway takes its place, 3 min
	DiskSlow  time.Duration // how long a write to the disk may take before this gateway is not ready, 5 s
	DiskHung  time.Duration // and before it is cut off from the others, 20 s
	DiskProbe time.Duration // how often a write that failed is tried again, 1 s
	Alone     time.Duration // how long after a start without a leader devices without a record are placed by what is on disk, 10 s
}

func (t Timing) withDefaults() Timing {
	for _, f := range []struct {
		field   *time.Duration
		standby time.Duration
	}{
		{&t.Heartbeat, time.Second}, {&t.Election, time.Second}, {&t.Lease, 500 * time.Millisecond}, {&t.Commit, 50 * time.Millisecond},
		{&t.Hold, 5 * time.Second}, {&t.Handshake, 5 * time.Second}, {&t.View, time.Second}, {&t.Promise, 10 * time.Second},
		{&t.CaughtUp, 10 * time.Second}, {&t.Tick, time.Second}, {&t.Probe, time.Second}, {&t.Rejoin, 15 * time.Second}, {&t.Conflict, time.Minute}, {&t.Leave, time.Second},
		{&t.Watch, 30 * time.Second}, {&t.Skew, 10 * time.Second}, {&t.Compare, time.Minute},
		{&t.Replace, 3 * time.Minute},
		{&t.DiskSlow, 5 * time.Second}, {&t.DiskHung, 20 * time.Second}, {&t.DiskProbe, time.Second}, {&t.Alone, 10 * time.Second},
	} {
		*f.field = cmp.Or(*f.field, f.standby)
	}
	return t
}
