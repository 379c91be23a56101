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
	resultAccepted     result = "accepted"       // CONNACK success, handed to the relay
	resultBroker       result = "broker_refused" // a broker refused the device, and the device got that answer
	resultBrokerClosed result = "broker_closed"  // a broker closed the connection instead of answering the CONNECT, and so did the gateway
	resultProbe        result = "probe"          // closed without a byte, as health checks do
	resultHangup       result = "hangup"         // the device left before it got an answer
	resultTimeout      result = "timeout"        // the CONNECT was not complete in time
	resultProxyHeader  result = "proxy_header"   // PROXY header missing, malformed or from an untrusted source
	resultTLS          result = "tls_handshake"
	resultTLSRevoked   result = "tls_revoked" // the authority has revoked the device's certificate
	resultTLSDisplaced result = "tls_ousted"  // silent in the middle of its handshake while other devices waited for a place
	resultUnavailable  result = "unavailable" // no node could serve the device
	resultShuttingDown result = "shutting_down"
	resultOverload     result = "overload" // closed at once, because the gateway ran short of descriptors
	resultMemory       result = "memory"   // the memory budget for unfinished connections was used up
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
			Name: "turnout_connects_total", Help: "Connections from devices, by listener and by how they went up to CONNACK.",
		}, []string{"listener", "result"}),
		attempts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_upstream_attempts_total", Help: "CONNECTs handed to broker nodes, by cluster and by what came back; \"removed\" are clusters that are gone.",
		}, []string{"cluster", "result"}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "turnout_connect_duration_seconds", Help: "Time from accept to a successful CONNACK.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
		}),
		ends: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_session_ends_total", Help: "Relayed sessions that ended, by what ended them.",
		}, []string{"cause"}),
		bindings: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_bindings_total", Help: "Bindings of devices to nodes, by what became of them.",
		}, []string{"result"}),
		seen: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_seen_total", Help: "Confirmations that devices with bindings are still there, by what became of them.",
		}, []string{"result"}),
		accepting: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_accept_errors_total", Help: "Errors of accept, each followed by a pause.",
		}, []string{"listener"}),
		provisional: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_provisional_lookups_total", Help: "Devices routed before a leader had confirmed since the start that the tables of this gateway lack nothing.",
		}),
		notices: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_session_notices_dropped_total", Help: "Notices of new sessions that did not reach another gateway, which may keep an older session of the device.",
		}),
		notesDropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_connection_log_dropped_total", Help: "Events of devices that the connection log missed because too many came at once.",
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
		"turnout_sessions", "Relayed sessions, by cluster; \"removed\" is a cluster that is gone.", []string{"cluster"}, nil)}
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
			Name: "turnout_sessions_limit", Help: "Most devices that may be connected at a time.",
		}, func() float64 { return float64(g.cfg.MaxSessions) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_source_ports_used_ratio", Help: "Largest share of the source ports in use from one address of this gateway to one broker node.",
		}, g.brokers.Ports.InUse),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_rings_outdated", Help: "Broker clusters whose ring could not be built: the one before serves, or none.",
		}, func() float64 { return float64(g.views.get().OutdatedRings()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_binding_queue", Help: "Bindings waiting to be written.",
		}, func() float64 { return float64(g.bindings.depth() + g.ruleBinds.depth()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_binding_age_seconds", Help: "For how long the oldest binding has been waiting to be written; 0 when none is.",
		}, func() float64 {
			return max(g.bindings.queue.age(time.Now()), g.ruleBinds.queue.age(time.Now())).Seconds()
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_nodes_cooling", Help: "Broker nodes whose last attempt from here failed.",
		}, func() float64 { return float64(g.health.Failing()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_connecting", Help: "Connections from devices that are not in the relay.",
		}, func() float64 { return float64(g.pendingCount.Load()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "turnout_tls_handshakes", Help: "TLS handshakes under way.",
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
