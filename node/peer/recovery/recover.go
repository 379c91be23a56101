package recovery

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/node/peer/liblog"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

// file exists in the data directory from the beginning of a recovery to its end. No gateway starts while it exists, and the recovery can be run again.
const file = "recovery"

// keptPrefix begins the name of the directory with the old files.
const keptPrefix = "before-recovery-"

// ParseSurvivor reads "<gateway id>@<host:port of its peer port>".
func ParseSurvivor(s string) (Server, error) {
	at, err := link.ParseTarget(s)
	if err != nil || !wire.IsID(at.ID) || wire.CheckAddress(at.Address) != nil || wire.Unspecified(at.Address) {
		return Server{}, errors.New("must be <gateway id>@<host:port of its peer port>")
	}
	return Server{ID: at.ID, Address: at.Address, Voter: true}, nil
}

// maxSurvivors is the highest number of survivors: as many gateways as can be voters.
const maxSurvivors = 5

// Check refuses survivors that Recover would refuse on this directory. doubts names survivors that differ from the configuration on this disk. They may be
// mistakes, which only the operator can tell.
func (r Report) Check(survivors []Server) (doubts []string, err error) {
	if err := checkSurvivors(r.Gateway, survivors); err != nil {
		return nil, err
	}
	for _, s := range survivors {
		i := slices.IndexFunc(r.Servers, func(known Server) bool { return known.ID == s.ID })
		switch {
		case i < 0:
			doubts = append(doubts, fmt.Sprintf("no gateway with the id %s is in the configuration on this disk", s.ID))
		case r.Servers[i].Address != s.Address:
			doubts = append(doubts, fmt.Sprintf("gateway %s has the address %s in the configuration on this disk", s.ID, r.Servers[i].Address))
		}
	}
	return doubts, nil
}

// checkSurvivors refuses a list that could not elect a leader, or that lacks this gateway.
func checkSurvivors(self fsm.GatewayID, survivors []Server) error {
	if len(survivors) == 0 || len(survivors) > maxSurvivors {
		return fmt.Errorf("survivors: name 1 to %d gateways", maxSurvivors)
	}
	ids, addresses := map[fsm.GatewayID]bool{}, map[string]bool{}
	for _, s := range survivors {
		if ids[s.ID] || addresses[s.Address] {
			return errors.New("survivors: an id or an address is duplicated")
		}
		ids[s.ID], addresses[s.Address] = true, true
	}
	if !ids[self] {
		return fmt.Errorf("survivors: this gateway, %s, must be one of them: run the recovery on each survivor, with the same list", self)
	}
	return nil
}

// record is the content of file, as JSON.
type record struct {
	Survivors []string `json:"survivors"`
	Kept      string   `json:"kept"` // directory with the files as they were, complete once Saved
	Saved     bool     `json:"saved"`
}

// Result is what a recovery did.
type Result struct {
	Index   uint64 // of the tables that come out of it
	Devices int
	Kept    string // directory with the files as they were before
}

// Recover makes the survivors the only voters in the Raft configuration on the disk of this gateway, which must not run. It is for clusters that have lost
// too many voters for good. An operator stops all survivors and runs it on each of them with the same list. The survivor with the longest log becomes the
// leader, so shorter logs lose nothing.
//
// Recover turns the log into a snapshot and takes all its entries for committed, because each may have been acknowledged. It keeps a copy of the old files.
//
// After a crash no gateway starts on the directory until Recover was run again with the same survivors.
func Recover(dataDir string, survivors []Server, logger *slog.Logger) (Result, error) {
	data, err := Inspect(dataDir)
	if err != nil {
		return Result{}, err
	}
	if err := checkSurvivors(data.Gateway, survivors); err != nil {
		return Result{}, err
	}
	raftLogger := liblog.NewRaft(logger)
	store, err := raftstore.Open(datadir.RaftDir(dataDir), raftstore.Options{Logger: raftLogger}) // its lock keeps other processes out
	if err != nil {
		return Result{}, err
	}
	report, err := recoverStore(store, dataDir, data, survivors, raftLogger)
	return report, errors.Join(err, store.Close(), restoreOwner(dataDir))
}

func recoverStore(store *raftstore.Store, dataDir string, data Report, survivors []Server, logger hclog.Logger) (Result, error) {
	rec, err := begin(dataDir, survivors)
	if err != nil {
		return Result{}, err
	}
	if !rec.Saved {
		if err := keepFiles(dataDir, rec.Kept); err != nil {
			return Result{}, err
		}
		rec.Saved = true
		if err := rec.write(dataDir); err != nil {
			return Result{}, err
		}
	}
	var configuration raft.Configuration
	for _, v := range survivors {
		configuration.Servers = append(configuration.Servers, raft.Server{
			Suffrage: raft.Voter, ID: raft.ServerID(v.ID), Address: link.Target{ID: v.ID, Address: v.Address}.ServerAddress(),
		})
	}
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(data.Gateway)
	config.Logger = logger
	tables := fsm.New() // only for the snapshot; the next start reads it
	if err := store.Recover(config, tables, configuration); err != nil {
		return Result{}, fmt.Errorf("recover raft: %w; the files as they were are in %s", err, rec.Kept)
	}
	st := tables.Status()
	// Give up an unfinished bootstrap, because its other voters may be lost.
	for _, name := range []string{datadir.FileBootstrap, datadir.FilePromise, file} {
		if err := durable.Remove(filepath.Join(dataDir, name)); err != nil {
			return Result{}, err
		}
	}
	return Result{Index: st.Checksum.Index, Devices: st.Devices, Kept: rec.Kept}, nil
}

// begin writes the record of a recovery. If one was interrupted, begin returns its record instead.
func begin(dataDir string, survivors []Server) (record, error) {
	var names []string
	for _, s := range survivors {
		names = append(names, link.Target{ID: s.ID, Address: s.Address}.String())
	}
	slices.Sort(names)
	b, err := durable.ReadFile(filepath.Join(dataDir, file), 4<<10)
	if errors.Is(err, fs.ErrNotExist) {
		rec := record{Survivors: names, Kept: filepath.Join(dataDir, keptPrefix+time.Now().UTC().Format("20060102T150405.000000000Z"))}
		if _, err := os.Stat(rec.Kept); !errors.Is(err, fs.ErrNotExist) {
			return rec, fmt.Errorf("keep files: %s is there already", rec.Kept)
		}
		return rec, rec.write(dataDir)
	}
	var rec record
	if err == nil {
		err = json.Unmarshal(b, &rec)
	}
	switch {
	case err != nil:
		return rec, fmt.Errorf("read recovery: %w", err)
	case !slices.Equal(rec.Survivors, names):
		return rec, fmt.Errorf("a recovery with other survivors was begun and did not end: run it again with %v", rec.Survivors)
	case filepath.Dir(rec.Kept) != filepath.Clean(dataDir):
		return rec, errors.New("read recovery: it names a directory elsewhere")
	}
	return rec, nil
}

func (r *record) write(dataDir string) error {
	b, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("encode recovery: %w", err)
	}
	return durable.WriteFile(filepath.Join(dataDir, file), append(b, '\n'))
}

// Check refuses a directory on which a recovery was begun and did not end.
func Check(dataDir string) error {
	_, err := os.Stat(filepath.Join(dataDir, file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for recovery: %w", err)
	}
	return fmt.Errorf("open data: a recovery was begun on %s and did not end; run turnout gateway recover again with the same survivors", dataDir)
}
