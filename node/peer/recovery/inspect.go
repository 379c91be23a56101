package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
)

// Server is a gateway in a Raft configuration.
type Server struct {
	ID      fsm.GatewayID
	Address string // host:port of the peer port
	Voter   bool
}

// Report describes the data directory of a gateway that does not run.
type Report struct {
	Gateway       fsm.GatewayID
	ClusterID     string
	Term          uint64
	LastIndex     uint64 // of the log, or of the newest snapshot if that is later
	LastTerm      uint64
	SnapshotIndex uint64 // 0 if there is no snapshot
	SnapshotTerm  uint64
	Servers       []Server // the newest configuration on this disk, committed or not; sorted by id
	Damaged       []string // newer snapshots that are damaged and that the log can replace
	Recovering    bool     // a recovery was begun and did not end
}

// Inspect reads a data directory and changes nothing. It fails while a gateway runs on it.
func Inspect(dataDir string) (Report, error) {
	var r Report
	id, err := datadir.ReadID(filepath.Join(dataDir, datadir.FileGatewayID))
	if err != nil {
		return r, err
	}
	cluster, err := datadir.ReadID(filepath.Join(dataDir, datadir.FileClusterID))
	if err != nil {
		return r, err
	}
	if id == "" || cluster == "" {
		return r, fmt.Errorf("read %s: it holds no gateway that joined an installation; look for data_dir in the configuration of the gateway", dataDir)
	}
	r.Gateway, r.ClusterID = fsm.GatewayID(id), cluster
	_, err = os.Stat(filepath.Join(dataDir, file))
	if r.Recovering = err == nil; err != nil && !errors.Is(err, fs.ErrNotExist) {
		return r, fmt.Errorf("read recovery: %w", err)
	}
	data, err := raftstore.Inspect(datadir.RaftDir(dataDir))
	if err != nil {
		return r, err
	}
	r.Term, r.LastIndex, r.LastTerm, r.Damaged = data.Term, data.LastIndex, data.LastTerm, data.Damaged
	r.SnapshotIndex, r.SnapshotTerm = data.Snapshot.Index, data.Snapshot.Term
	for _, s := range data.Configuration.Servers {
		if at, err := link.ParseTarget(string(s.Address)); err == nil {
			r.Servers = append(r.Servers, Server{ID: at.ID, Address: at.Address, Voter: s.Suffrage == raft.Voter})
		}
	}
	slices.SortFunc(r.Servers, func(a, b Server) int { return cmp.Compare(a.ID, b.ID) })
	return r, nil
}
