package channel

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/drivers"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const commandTimeout = 10 * time.Second

// Metrics counts commands. Labels are names of clusters in the tables and closed sets of words.
type Metrics struct{ commands *prometheus.CounterVec }

// NewMetrics makes the metrics and registers them.
func NewMetrics(r prometheus.Registerer) *Metrics {
	opts := prometheus.CounterOpts{Name: "turnout_commands_total", Help: "Commands to devices by outcome."}
	m := &Metrics{prometheus.NewCounterVec(opts, []string{"cluster", "kind", "outcome"})}
	r.MustRegister(m.commands)
	return m
}

// Options configure a Commander. Every field is required.
type Options struct {
	Tables *fsm.Tables
	Guard  *driver.Guard
	// Gateway returns the ID of this gateway. Its first eight characters are part of the MQTT client identifiers.
	Gateway func() fsm.GatewayID
	Logger  *slog.Logger
	Metrics *Metrics
	Now     func() time.Time
}

// Commander sends commands for devices through their cluster's channel. It may be used by any number of goroutines.
type Commander struct {
	o        Options
	drivers  drivers.Table
	http     *driver.HTTPClient
	mqtt     *mqttPool
	services channelServices
	windows  windows
	avoided  avoidedServers

	mountpoints mountpoints
	records     recordWatch
	echoes      echoes
	lastReply   atomic.Uint64 // number of the last PendingReply

	ownNodeWait time.Duration

	recent *recentCommands // of Send
	slots  chan struct{}   // one for each Send on its way

	ctx    context.Context // of the commands on their way and of closeUnused
	cancel context.CancelFunc

	mu     sync.Mutex // guards closed, and wg.Add against Close
	closed bool
	wg     sync.WaitGroup
}

// New returns a commander that opens nothing before Open or Publish.
func New(o Options) *Commander {
	ctx, cancel := context.WithCancel(context.Background())
	return &Commander{
		o: o, http: driver.NewHTTPClient(o.Guard), mqtt: newMQTTPool(o), recent: newRecentCommands(o.Now),
		slots: make(chan struct{}, maxInFlight), ctx: ctx, cancel: cancel, drivers: drivers.Builtin(),
		ownNodeWait: ownNodeWait, echoes: echoes{tables: o.Tables},
	}
}

// Open starts following the tables, so that connections to nodes and clusters that are gone are closed.
func (c *Commander) Open() { c.spawn(c.closeUnused) }

// Close ends commands on their way, closes every connection and waits for all goroutines. It can be called more than once.
func (c *Commander) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.wg.Wait()
	c.mqtt.close()
	c.http.Close()
	c.services.sweep(&fsm.Topology{})
}

// beginWork makes Close wait until the caller has called c.wg.Done. It returns false after Close.
func (c *Commander) beginWork() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.wg.Add(1)
	}
	return !c.closed
}

// spawn runs f in a goroutine that Close waits for; false after Close.
func (c *Commander) spawn(f func()) bool {
	if !c.beginWork() {
		return false
	}
	go func() {
		defer c.wg.Done()
		f()
	}()
	return true
}

// closeUnused closes MQTT connections that nobody needs: idle ones, and those of nodes and clusters that left the tables.
func (c *Commander) closeUnused() {
	known := map[fsm.ClusterName]bool{}
	topo := c.o.Tables.Topology()
	for {
		c.mqtt.sweep(topo)
		c.services.sweep(topo)
		c.windows.sweep(topo)
		c.mountpoints.sweep(topo)
		for name := range known {
			if topo.Cluster(name) == nil {
				delete(known, name)
				c.o.Metrics.commands.DeletePartialMatch(map[string]string{"cluster": string(name)})
			}
		}
		for _, cluster := range topo.Clusters {
			known[cluster.Name] = true
		}
		ctx, cancel := context.WithTimeout(c.ctx, sweepPeriod)
		next, err := c.o.Tables.WaitTopology(ctx, topo)
		cancel()
		if c.ctx.Err() != nil {
			return
		}
		if err == nil {
			topo = next
		}
	}
}
