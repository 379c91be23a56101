package peer

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// Results of something that works or does not, as a metric label.
const (
	resultOK     = "ok"
	resultFailed = "failed"
)

// Metrics are the figures of this package. What Raft knows is read when it is asked for.
type Metrics struct {
	proposals     *prometheus.CounterVec
	forwarded     prometheus.Counter
	refused       *prometheus.CounterVec
	storeSeconds  *prometheus.HistogramVec
	leaderChanges prometheus.Counter
	rejoins       *prometheus.CounterVec
	compared      *prometheus.CounterVec
	lag           *prometheus.GaugeVec // of the gateways of the roster, on the leader

	figures []figure
	peer    atomic.Pointer[Peer]
	descs   struct {
		state, leader, term, applied, contact, peers, gossip, ready, alarm, expiry, skew *prometheus.Desc
		leaderInfo, devices                                                              *prometheus.Desc
	}
}

// NewMetrics registers the metrics. Registering twice with one Registerer is an error.
func NewMetrics(r prometheus.Registerer) (*Metrics, error) {
	m := &Metrics{
		proposals: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_raft_proposals_total",
			Help: "Commands proposed on this gateway: ok, refused, no_leader, unknown.",
		}, []string{"result"}),
		forwarded: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_raft_forwarded_total", Help: "Commands forwarded to the leader.",
		}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_peer_handshakes_refused_total", Help: "Connections refused on the peer port, by reason.",
		}, []string{"reason"}),
		storeSeconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "turnout_raft_store_duration_seconds",
			Help: "Duration of a write to Raft's files, fsync included: log, stable (term and vote), snapshot (each" +
				" write of a part) or ballast (the disk reserve).", Buckets: storeBuckets,
		}, []string{"op"}),
		leaderChanges: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_raft_leader_changes_total", Help: "Times that this gateway saw another leader, or the same one in another term.",
		}),
		rejoins: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_gossip_rejoins_total",
			Help: "Attempts to contact a gateway that is missing in gossip: ok, failed.",
		}, []string{"result"}),
		compared: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "turnout_tables_compared_total",
			Help: "Comparisons of other gateways' checksums with this leader's at the same index, each minute: " +
				"same, different, unreachable, or skipped if the leader did not have that index. GET /v1/status " +
				"has the checksum, because a metric cannot hold 64 bits.",
		}, []string{"result"}),
		lag: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "turnout_gateway_lag_entries", Help: "Entries by which a gateway's tables were behind the leader's at the last comparison, by id; on the leader alone.",
		}, []string{"gateway"}),
		figures: figures(),
	}
	for _, result := range []string{outcomeOK, outcomeRefused, outcomeNoLeader, outcomeUnknown} {
		m.proposals.WithLabelValues(result)
	}
	for _, reason := range link.Refusals() {
		m.refused.WithLabelValues(reason)
	}
	for _, result := range []string{resultOK, resultFailed} {
		m.rejoins.WithLabelValues(result)
	}
	for _, result := range []string{comparedSame, comparedDifferent, comparedSkipped, comparedUnreachable} {
		m.compared.WithLabelValues(result)
	}
	d := &m.descs
	d.state = prometheus.NewDesc("turnout_raft_state", "1 for the current Raft state of this gateway.", []string{"state"}, nil)
	d.leader = prometheus.NewDesc("turnout_raft_leader", "1 if this gateway knows a leader.", nil, nil)
	d.term = prometheus.NewDesc("turnout_raft_term", "Current term.", nil, nil)
	d.applied = prometheus.NewDesc("turnout_raft_applied_index", "Index of the last command applied to the tables.", nil, nil)
	d.contact = prometheus.NewDesc("turnout_raft_last_contact_seconds",
		"Time since the last message of the leader; 0 on the leader, absent if there never was one.", nil, nil)
	d.peers = prometheus.NewDesc("turnout_raft_peers", "Gateways in the Raft configuration.", []string{"suffrage"}, nil)
	d.gossip = prometheus.NewDesc("turnout_gossip_members", "Gateways seen in gossip by state.", []string{"state"}, nil)
	d.ready = prometheus.NewDesc("turnout_peer_ready", "1 if this gateway is a member with complete tables.", nil, nil)
	d.alarm = prometheus.NewDesc("turnout_alarm",
		"1 while the alarm is on. GET /v1/status has its text, and the log shows when it started and "+
			"ended.", []string{"alarm"}, nil)
	d.expiry = prometheus.NewDesc("turnout_peer_certificate_expiry_timestamp_seconds",
		"Expiry of this gateway's certificate or its CA, whichever is first; absent without TLS.", nil, nil)
	d.skew = prometheus.NewDesc("turnout_peer_clock_skew_seconds",
		"How far the clock that differs most is ahead of this gateway's, negative when behind; absent until one was compared.", nil, nil)
	d.leaderInfo = prometheus.NewDesc("turnout_raft_leader_info",
		"1 for the gateway that leads as far as this one knows, by id and name; absent when none does.", []string{"gateway", "name"}, nil)
	d.devices = prometheus.NewDesc("turnout_cluster_devices", "Device records by cluster.", []string{"cluster"}, nil)
	if r == nil {
		return m, nil
	}
	var errs []error
	for _, c := range []prometheus.Collector{m.proposals, m.forwarded, m.refused, m.storeSeconds, m.leaderChanges, m.rejoins, m.compared, m.lag, m} {
		errs = append(errs, r.Register(c))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	return m, nil
}

// Describe implements prometheus.Collector.
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	d := &m.descs
	for _, desc := range []*prometheus.Desc{d.state, d.leader, d.term, d.applied, d.contact, d.peers, d.gossip, d.ready, d.alarm, d.expiry, d.skew, d.leaderInfo, d.devices} {
		ch <- desc
	}
	for _, f := range m.figures {
		ch <- f.desc
	}
}

// Collect implements prometheus.Collector.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	p := m.peer.Load()
	if p == nil {
		return
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	s := p.Status()
	for _, state := range []State{StateEmpty, StateFollower, StateCandidate, StateLeader, StateRemoved, StateStopped} {
		gauge(m.descs.state, number(s.State == state), string(state))
	}
	gauge(m.descs.leader, number(s.Leader != ""))
	gauge(m.descs.term, float64(s.Term))
	gauge(m.descs.applied, float64(s.TableIndex))
	gauge(m.descs.ready, number(s.Ready))
	if s.LastContact >= 0 {
		gauge(m.descs.contact, s.LastContact.Seconds())
	}
	if until := p.files.certificates.Until(); !until.IsZero() {
		gauge(m.descs.expiry, float64(until.Unix()))
	}
	if skew, ok := p.clocks.worst(); ok {
		gauge(m.descs.skew, skew.Seconds())
	}
	for name := range remedies {
		gauge(m.descs.alarm, number(slices.ContainsFunc(s.Alarms, func(a Alarm) bool { return a.Name == name })), name)
	}
	voters, alive := 0, 0
	for _, server := range s.Servers {
		if server.Voter {
			voters++
		}
	}
	for _, member := range s.Members {
		if member.Alive {
			alive++
		}
	}
	gauge(m.descs.peers, float64(voters), "voter")
	gauge(m.descs.peers, float64(len(s.Servers)-voters), "nonvoter")
	gauge(m.descs.gossip, float64(alive), "alive")
	gauge(m.descs.gossip, float64(len(s.Members)-alive), "gone")
	read := newScrape(p, s)
	for _, f := range m.figures {
		ch <- prometheus.MustNewConstMetric(f.desc, f.kind, f.read(read))
	}
	if s.Leader != "" {
		g, _ := read.topo.Gateway(s.Leader) // without a name while the roster does not have it
		gauge(m.descs.leaderInfo, 1, string(s.Leader), g.Name)
	}
	for _, c := range read.topo.Clusters { // at most fsm.MaxClusters
		gauge(m.descs.devices, float64(p.tables.DevicesIn(c.ID)), string(c.Name))
	}
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
