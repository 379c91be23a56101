package main

import (
	"fmt"
	"strings"

	"github.com/hashicorp/go-metrics"
	metricsprom "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// libraryPrefix keeps the libraries' metrics apart from ours: one name with two meanings would spoil the whole of /metrics.
const libraryPrefix = "turnout_library"

// newRegistry makes what /metrics serves, with the figures of the process and of the libraries in it.
func newRegistry() (*prometheus.Registry, error) {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	if err := attachLibraryMetrics(r); err != nil {
		return nil, fmt.Errorf("attach metrics: %w", err)
	}
	return r, nil
}

// attachLibraryMetrics points the process-global sink of go-metrics, which raft and memberlist write to, at the registry. Nothing expires:
// the number of series is bounded by the number of gateways, and a counter that vanishes between two rare events breaks every rate. What alert
// rules and docs/metrics.md name is declared beforehand, so that it is there, with a help text, before it happens the first time.
func attachLibraryMetrics(r prometheus.Registerer) error {
	opts := metricsprom.PrometheusOpts{Registerer: r, Name: libraryPrefix}
	for name, help := range libraryGauges() {
		opts.GaugeDefinitions = append(opts.GaugeDefinitions, metricsprom.GaugeDefinition{Name: libraryKey(name), Help: help})
	}
	for name, help := range libraryCounters() {
		opts.CounterDefinitions = append(opts.CounterDefinitions, metricsprom.CounterDefinition{Name: libraryKey(name), Help: help})
	}
	for name, help := range librarySummaries() {
		opts.SummaryDefinitions = append(opts.SummaryDefinitions, metricsprom.SummaryDefinition{Name: libraryKey(name), Help: help})
	}
	sink, err := metricsprom.NewPrometheusSinkFrom(opts)
	if err != nil {
		return err
	}
	cfg := metrics.DefaultConfig(libraryPrefix)
	cfg.EnableHostname = false
	cfg.EnableRuntimeMetrics = false // the Go collector has them
	_, err = metrics.NewGlobal(cfg, sink)
	return err
}

// libraryKey is the name as the sink gets it from the libraries: they give it in parts, which it joins.
func libraryKey(name string) []string {
	return append([]string{libraryPrefix}, strings.Split(name, ".")...)
}

// libraryGauges are those without labels. Times are in milliseconds, as the libraries give them.
func libraryGauges() map[string]string {
	return map[string]string{
		"raft.peers":                   "Gateways in the Raft configuration when this one last became the leader or changed it.",
		"raft.leader.oldestLogAge":     "Age in milliseconds of the oldest entry in the leader's log; 0 or out of date on the others.",
		"raft.leader.dispatchNumLogs":  "Entries in the last write to the leader's log.",
		"raft.commitNumLogs":           "Entries in the last batch given to the tables.",
		"raft.fsm.lastRestoreDuration": "Milliseconds that the last restore of a snapshot took, 0 if there was none.",
		"memberlist.health.score":      "How unwell gossip thinks this gateway is, 0 for well: it answers late or its own probes fail.",
		"memberlist.size.local":        "Bytes of the last whole state that gossip sent.",
	}
}

// libraryCounters are those without labels.
func libraryCounters() map[string]string {
	return map[string]string{
		"raft.apply":                           "Entries proposed to the leader on this gateway.",
		"raft.barrier":                         "Barriers on the leader on this gateway.",
		"raft.verify_leader":                   "Checks of leadership.",
		"raft.restore":                         "Snapshots that an operator had restored.",
		"raft.state.leader":                    "Times that this gateway became the leader.",
		"raft.state.candidate":                 "Times that this gateway became a candidate.",
		"raft.state.follower":                  "Times that this gateway became a follower.",
		"raft.transition.heartbeat_timeout":    "Times that this gateway missed its leader.",
		"raft.transition.leader_lease_timeout": "Times that this gateway, leading, lost its majority.",
		"memberlist.degraded.probe":            "Probes by this gateway while it was unwell itself.",
		"memberlist.degraded.timeout":          "Probes that failed although others were well.",
		"memberlist.msg.alive":                 "Messages that a gateway is alive.",
		"memberlist.msg.suspect":               "Messages that a gateway is suspected to have failed.",
		"memberlist.msg.dead":                  "Messages that a gateway failed or left.",
		"memberlist.tcp.accept":                "Connections that gossip accepted.",
		"memberlist.tcp.connect":               "Connections that gossip made.",
		"memberlist.tcp.sent":                  "Bytes that gossip sent over connections.",
		"memberlist.udp.sent":                  "Bytes that gossip sent in packets.",
		"memberlist.udp.received":              "Bytes that gossip received in packets.",
	}
}

// librarySummaries are those without labels. Times are in milliseconds, as the libraries give them; quantiles are over ten seconds.
func librarySummaries() map[string]string {
	return map[string]string{
		"raft.commitTime":                    "Milliseconds from a proposal on the leader to its commit.",
		"raft.leader.lastContact":            "Milliseconds since the leader heard from a voter, at each check of its lease.",
		"raft.leader.dispatchLog":            "Milliseconds of a write to the leader's log.",
		"raft.rpc.appendEntries":             "Milliseconds that a follower took for a call with entries.",
		"raft.rpc.appendEntries.storeLogs":   "Milliseconds of a write to a follower's log.",
		"raft.rpc.appendEntries.processLogs": "Milliseconds that a follower took to hand entries to its tables.",
		"raft.rpc.processHeartbeat":          "Milliseconds that a follower took for a heartbeat.",
		"raft.rpc.requestVote":               "Milliseconds that an answer to a candidate took.",
		"raft.rpc.requestPreVote":            "Milliseconds that an answer to somebody who might become a candidate took.",
		"raft.rpc.installSnapshot":           "Milliseconds that taking in a snapshot from the leader took.",
		"raft.candidate.electSelf":           "Milliseconds that asking for votes took.",
		"raft.candidate.preElectSelf":        "Milliseconds that asking whether votes would be given took.",
		"raft.fsm.apply":                     "Milliseconds that the tables took for an entry.",
		"raft.fsm.applyBatch":                "Milliseconds that the tables took for a batch.",
		"raft.fsm.applyBatchNum":             "Entries in a batch for the tables.",
		"raft.fsm.enqueue":                   "Milliseconds that entries waited to be given to the tables.",
		"raft.fsm.snapshot":                  "Milliseconds that the tables were held up for a snapshot.",
		"raft.fsm.restore":                   "Milliseconds that a restore of a snapshot took.",
		"raft.fsm.store_config":              "Milliseconds that the tables took for a change of the configuration.",
		"raft.snapshot.create":               "Milliseconds that opening a new snapshot took.",
		"raft.snapshot.persist":              "Milliseconds that writing a snapshot took.",
		"raft.snapshot.takeSnapshot":         "Milliseconds that a snapshot took in all.",
		"raft.compactLogs":                   "Milliseconds that cutting the log behind a snapshot took.",
		"raft.removeOldLogs":                 "Milliseconds that removing the whole log took.",
		"raft.restoreUserSnapshot":           "Milliseconds that the restore of a snapshot by an operator took.",
		"raft.thread.main.saturation":        "Share of its time that Raft's main loop was busy, 0 to 1.",
		"raft.thread.fsm.saturation":         "Share of its time that the loop before the tables was busy, 0 to 1.",
		"raft.net.getRPCType":                "Milliseconds until the kind of a call was read.",
		"memberlist.gossip":                  "Milliseconds of a round of gossip.",
		"memberlist.probeNode":               "Milliseconds of a probe of another gateway.",
		"memberlist.pushPullNode":            "Milliseconds of an exchange of the whole state.",
		"memberlist.queue.broadcasts":        "Broadcasts that wait to be sent.",
		"memberlist.size.remote":             "Bytes of a whole state that gossip received.",
	}
}
