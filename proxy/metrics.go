package proxy

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// result is how a connection from a device ended or became a session, as metrics show it. The reasons of route.Refusal, budget.Limit, mqtt.ParseError
// and websocket.Refused are results too. refusal.go says what the device is told.
type result string

const (
	// No refusal: the device got a successful CONNACK.
	resultAccepted result = "accepted"
	// The broker refused the device, for example because of a wrong password. Look up the code in the cause; the
	// broker's log has more.
	resultBroker result = "broker_refused"
	// The broker closed the connection instead of answering. See the broker's log; it may reject the client identifier.
	resultBrokerClosed result = "broker_closed"
	// The connection closed without a byte, as health checks do. It is only counted.
	resultProbe result = "probe"
	// The device left before it got an answer. Look for a slow broker, or a device with a short timeout.
	resultHangup result = "hangup"
	// The device did not send a complete CONNECT within `connect_wait`. Check the network and the device.
	resultTimeout result = "timeout"
	// The PROXY header is missing, malformed or from an address that `trusted` does not name. Compare the listener with
	// the [load balancer](docs/tasks/load-balancers.md).
	resultProxyHeader result = "proxy_header"
	// The device and the gateway do not agree on TLS: no common version or cipher suite, a missing, expired or unknown
	// certificate, or the device does not trust the gateway. Follow the cause.
	resultTLS result = "tls_handshake"
	// The CA revoked the certificate of the device. Issue a new certificate.
	resultTLSRevoked result = "tls_revoked"
	// The device was silent during its TLS handshake while others waited. Raise `tls_handshakes` if many devices are
	// slow.
	resultTLSDisplaced result = "tls_ousted"
	// No node could serve the device: stopped, slow, a wrong certificate or a missing CA file. Follow the cause;
	// `turnout cluster node list` shows it for every node.
	resultUnavailable result = "unavailable"
	// A stopping gateway turned the device away. It is only counted.
	resultShuttingDown result = "shutting_down"
	// The gateway has no file descriptors left, and closed the connection at once. Raise its limit of open files, or
	// add a gateway.
	resultOverload result = "overload"
	// Unfinished connections have filled the [memory budget](docs/reference/sizing.md#memory-budget). Block their source, or give the
	// gateway more memory.
	resultMemory result = "memory"
)

// removedCluster is the value of the label cluster for clusters that do not exist any more.
const removedCluster = "removed"

// Metrics are the metrics of the data plane. The number of label values is bounded by the configuration and the code.
type Metrics struct {
	connects  *prometheus.CounterVec // listener, result
	attempts  *prometheus.CounterVec // cluster, result
	duration  prometheus.Histogram
	ends      *prometheus.CounterVec // cause
	bindings  *prometheus.CounterVec // result
	seen      *prometheus.CounterVec // result
	accepting *prometheus.CounterVec // listener
	// provisional counts decisions by tables that have not caught up with a leader since the start.
	provisional prometheus.Counter
	notices     prometheus.Counter
	// notesDropped counts what the connection log could not take in.
	notesDropped prometheus.Counter
	closed       *prometheus.CounterVec // reason, boundary
	tls          *prometheus.CounterVec // listener, reason
	resumptions  *prometheus.CounterVec // listener, result
}

// NewMetrics creates the counters and registers them, unless r is nil. It fails when a name is already registered.
func NewMetrics(r prometheus.Registerer) (*Metrics, error) {
	m := &Metrics{
		connects: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_connects_total",
			Help: "Connections from devices, each counted once. The result is accepted, or the reason for the " +
				"refusal.",
		}, []string{"listener", "result"}),
		attempts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_upstream_attempts_total", Help: "CONNECTs handed to broker nodes, by cluster and by what came back; \"removed\" are clusters that are gone.",
		}, []string{"cluster", "result"}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "turnout_connect_duration_seconds", Help: "Time from accept to a successful CONNACK.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
		}),
		ends: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_session_ends_total",
			Help: "Connections that ended because of one side (..._end, ..._reset), a broken WebSocket rule " +
				"(ws_...), or the gateway (moved, closed, drained, duplicate, shutdown).",
		}, []string{"cause"}),
		bindings: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_bindings_total",
			Help: "Bindings of devices to nodes. Recorded: created, or replaced if the earlier node is gone or " +
				"draining. Nothing to write: bound (the record existed), kept (an earlier binding won), stale " +
				"(the device was moved). Over a limit: cluster_full, over_budget. Lost: full (65,536 were " +
				"queued), failed, unknown. A lost binding does not affect the connection, and is written at the " +
				"next CONNECT.",
		}, []string{"result"}),
		seen: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_seen_total", Help: "Daily confirmations of bindings, by result.",
		}, []string{"result"}),
		accepting: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_accept_errors_total", Help: "Errors while accepting connections. Each is followed by a pause.",
		}, []string{"listener"}),
		provisional: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_provisional_lookups_total",
			Help: "Devices routed by tables from this gateway's disk that no leader had confirmed yet.",
		}),
		notices: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_session_notices_dropped_total",
			Help: "Notices of new connections that did not reach another gateway, below feature level 6. It may " +
				"keep an older connection of the device.",
		}),
		notesDropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_connection_log_dropped_total",
			Help: "Events of devices that the connection log missed because too many came at once.",
		}),
	}
	m.closed, m.tls, m.resumptions = newClosedCounter(), newTLSFailureCounter(), newResumptionCounter()
	for _, r := range bindingResults() {
		m.bindings.WithLabelValues(r)
	}
	for _, r := range seenResults() {
		m.seen.WithLabelValues(r)
	}
	return m, register(r, m.connects, m.attempts, m.duration, m.ends, m.bindings, m.seen, m.accepting, m.closed, m.tls,
		m.resumptions, m.provisional, m.notices, m.notesDropped)
}

// register adds collectors to r, if there is one.
func register(r prometheus.Registerer, cs ...prometheus.Collector) error {
	if r == nil {
		return nil
	}
	for _, c := range cs {
		if err := r.Register(c); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	return nil
}

// results lists all results, so that each counter of a listener exists from the start.
func results() []result {
	all := []result{
		resultAccepted, resultBroker, resultBrokerClosed, resultProbe, resultHangup, resultTimeout, resultProxyHeader, resultTLS, resultTLSRevoked, resultTLSDisplaced,
		resultUnavailable, resultShuttingDown, resultOverload, resultMemory,
	}
	for _, l := range budget.ConnectLimits() {
		all = append(all, result(l))
	}
	for _, r := range route.Refusals() {
		all = append(all, result(r))
	}
	for _, r := range websocket.Reasons() {
		all = append(all, result(r))
	}
	for _, r := range mqtt.Reasons() {
		all = append(all, result(r))
	}
	return all
}

// listenerMetrics are the counters of one listener, looked up once.
func (m *Metrics) listenerMetrics(name string) map[result]prometheus.Counter {
	byResult := map[result]prometheus.Counter{}
	for _, r := range results() {
		byResult[r] = m.connects.WithLabelValues(name, string(r))
	}
	return byResult
}

// sessionCollector counts the sessions by cluster at each scrape.
type sessionCollector struct {
	sessions *session.Table
	views    *views
	desc     *prometheus.Desc
}

func newSessionCollector(s *session.Table, v *views) *sessionCollector {
	return &sessionCollector{sessions: s, views: v, desc: prometheus.NewDesc(
		"turnout_sessions", "Connected devices, by cluster; \"removed\" is a cluster that is gone.", []string{"cluster"}, nil)}
}

// Describe implements prometheus.Collector.
func (c *sessionCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements prometheus.Collector.
func (c *sessionCollector) Collect(ch chan<- prometheus.Metric) {
	for name, n := range sessionsByName(c.sessions, c.views) {
		ch <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, float64(n), name)
	}
}

// registerGauges registers the metrics that are read from the gateway at each scrape.
func (g *Gateway) registerGauges(r prometheus.Registerer) error {
	return register(r,
		newSessionCollector(g.sessions, g.views),
		newTrafficCollector(g.traffic, g.views),
		newCertCollector(g),
		g.guards.Offenders.Excess,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_sessions_limit", Help: "Maximum number of connected devices.",
		}, func() float64 { return float64(g.cfg.MaxSessions) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_source_ports_used_ratio",
			Help: "Largest share of the source ports in use from one address of this gateway to one broker node. " +
				"Linux only.",
		}, g.brokers.Ports.InUse),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_rings_outdated",
			Help: "Clusters whose hash ring could not be built. The previous ring stays in use.",
		}, func() float64 { return float64(g.views.get().OutdatedRings()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_binding_queue", Help: "Bindings that wait to be written.",
		}, func() float64 { return float64(g.bindings.depth() + g.ruleBinds.depth()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_binding_age_seconds", Help: "Age of the oldest waiting binding; 0 if there is none.",
		}, func() float64 {
			return max(g.bindings.queue.age(time.Now()), g.ruleBinds.queue.age(time.Now())).Seconds()
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_nodes_cooling", Help: "Broker nodes whose last attempt from this gateway failed.",
		}, func() float64 { return float64(g.health.Failing()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_connecting", Help: "Connections from devices that have no CONNACK yet.",
		}, func() float64 { return float64(g.pendingCount.Load()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_tls_handshakes", Help: "TLS handshakes in progress.",
		}, func() float64 { return float64(g.handshakes()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_carries_running", Help: "Sessions that this gateway is carrying from an old broker.",
		}, func() float64 { return float64(g.carrier.Running()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "turnout_carried_messages_total", Help: "Messages that devices were sent from their old sessions.",
		}, func() float64 { return float64(g.carrier.Messages()) }),
	)
}

// handshakes returns the number of TLS handshakes in progress. It may be called before Open.
func (g *Gateway) handshakes() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.events == nil {
		return 0
	}
	return g.events.HandshakesInFlight()
}
