package peer

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/bbolt"

	"github.com/turnout-mqtt/turnout/fsm"
)

// storeBuckets are the bounds of the histogram of writes to the log, in seconds: from a write that a battery-backed cache takes to one
// that the watchdog calls hung.
var storeBuckets = []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 20}

// stored observes a write to Raft's files; op is log, stable, snapshot or ballast.
func (m *Metrics) stored(op string, took time.Duration) {
	m.storeSeconds.WithLabelValues(op).Observe(took.Seconds())
}

// figure is a metric without labels that is read when somebody asks for it.
type figure struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func(*scrape) float64
}

// scrape is what the figures of one collection are read from.
type scrape struct {
	peer   *Peer
	status Status
	tables fsm.Status
	topo   *fsm.Topology
	raft   map[string]string // of raft.Raft.Stats; empty while this gateway is no member
	bolt   bbolt.Stats
}

func newScrape(p *Peer, s Status) *scrape {
	out := &scrape{peer: p, status: s, tables: p.tables.Status(), topo: p.tables.Topology(), bolt: p.store.Log.Stats()}
	if c := p.raft.Load(); c != nil {
		out.raft = c.Stats()
	}
	return out
}

// number reads a figure of Raft's, 0 while there is none.
func (s *scrape) number(key string) float64 {
	n, err := strconv.ParseUint(s.raft[key], 10, 64)
	if err != nil {
		return 0
	}
	return float64(n)
}

// figures lists the metrics of Raft, its files, gossip and the tables.
func figures() []figure {
	var out []figure
	add := func(kind prometheus.ValueType, name, help string, read func(*scrape) float64) {
		out = append(out, figure{prometheus.NewDesc(name, help, nil, nil), kind, read})
	}
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	add(gauge, "turnout_raft_commit_index", "Index of the last entry known to be committed.",
		func(s *scrape) float64 { return float64(s.status.CommitIndex) })
	add(gauge, "turnout_raft_last_log_index", "Index of the last entry in the log, committed or not.",
		func(s *scrape) float64 { return float64(s.status.LastLogIndex) })
	add(gauge, "turnout_raft_last_snapshot_index", "Index of the newest snapshot; 0 without one.",
		func(s *scrape) float64 { return s.number("last_snapshot_index") })
	add(gauge, "turnout_raft_apply_queue", "Batches of committed entries that wait to be applied.",
		func(s *scrape) float64 { return s.number("fsm_pending") })
	add(gauge, "turnout_raft_leaderless_seconds",
		"Time since this gateway last knew a leader; 0 while it knows one.",
		func(s *scrape) float64 { return s.peer.leaders.absent().Seconds() })
	add(gauge, "turnout_roster_gateways", "Gateways in the installation.",
		func(s *scrape) float64 { return float64(len(s.topo.Gateways)) })
	add(gauge, "turnout_tables_devices", "Device records in the tables.",
		func(s *scrape) float64 { return float64(s.tables.Devices) })
	add(gauge, "turnout_tables_clusters", "Clusters in the tables.",
		func(s *scrape) float64 { return float64(len(s.topo.Clusters)) })
	add(gauge, "turnout_tables_halted",
		"1 if the log contains an entry that this release does not know. The tables no longer change.",
		func(s *scrape) float64 { return number(s.tables.Halted != nil) })
	add(gauge, "turnout_tables_feature_level", "Current feature level.",
		func(s *scrape) float64 { return float64(s.topo.Features) })
	add(gauge, "turnout_tables_provisional", "1 while the tables come from the disk of this gateway, and no leader has confirmed since the start that nothing is missing.",
		func(s *scrape) float64 { return number(s.status.Provisional) })
	add(gauge, "turnout_disk_free_bytes", "Room on the file system of data_dir; 0 with a size of 0 before it was measured.",
		func(s *scrape) float64 { return float64(s.status.Disk.Free) })
	add(gauge, "turnout_disk_size_bytes", "Size of the file system of data_dir; 0 before it was measured.",
		func(s *scrape) float64 { return float64(s.status.Disk.Size) })
	add(counter, "turnout_raft_store_panics_total",
		"Reads and writes of the log file that panicked. Each became an error.",
		func(s *scrape) float64 { return float64(s.peer.store.Log.Panics()) })
	add(counter, "turnout_gossip_undecrypted_total", "Gossip messages encrypted with an unknown key.",
		func(s *scrape) float64 { return float64(s.peer.gossip.Undecrypted()) })
	add(gauge, "turnout_raft_db_free_pages", "Pages of the log's file that are free.",
		func(s *scrape) float64 { return float64(s.bolt.FreePageN) })
	add(gauge, "turnout_raft_db_pending_pages", "Pages of the log's file that are free once the present read transactions have ended.",
		func(s *scrape) float64 { return float64(s.bolt.PendingPageN) })
	add(gauge, "turnout_raft_db_free_bytes", "Bytes in the free pages of the log's file, which never shrinks.",
		func(s *scrape) float64 { return float64(s.bolt.FreeAlloc) })
	add(gauge, "turnout_raft_db_freelist_bytes", "Bytes that the list of free pages takes.",
		func(s *scrape) float64 { return float64(s.bolt.FreelistInuse) })
	add(gauge, "turnout_raft_db_open_reads", "Read transactions of the log's file that are open.",
		func(s *scrape) float64 { return float64(s.bolt.OpenTxN) })
	add(counter, "turnout_raft_db_reads_total", "Read transactions of the log's file.",
		func(s *scrape) float64 { return float64(s.bolt.TxN) })
	add(counter, "turnout_raft_db_writes_total", "Writes of pages to the log's file.",
		func(s *scrape) float64 { return float64(s.bolt.TxStats.GetWrite()) })
	add(counter, "turnout_raft_db_write_seconds_total", "Time spent on writing pages to the log's file, fsync included.",
		func(s *scrape) float64 { return s.bolt.TxStats.GetWriteTime().Seconds() })
	add(counter, "turnout_raft_db_allocated_pages_total", "Pages allocated in the log's file.",
		func(s *scrape) float64 { return float64(s.bolt.TxStats.GetPageCount()) })
	add(counter, "turnout_raft_db_allocated_bytes_total", "Bytes allocated in the log's file.",
		func(s *scrape) float64 { return float64(s.bolt.TxStats.GetPageAlloc()) })
	add(counter, "turnout_raft_db_spill_seconds_total", "Time spent on laying out changed pages of the log's file.",
		func(s *scrape) float64 { return s.bolt.TxStats.GetSpillTime().Seconds() })
	add(counter, "turnout_raft_db_rebalance_seconds_total", "Time spent on merging pages of the log's file after deletions.",
		func(s *scrape) float64 { return s.bolt.TxStats.GetRebalanceTime().Seconds() })
	return out
}
