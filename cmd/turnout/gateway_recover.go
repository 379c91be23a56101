package main

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/node"
)

func (a *app) gatewayRecover() *cobra.Command {
	var file, dataDir string
	var survivors []string
	var yes bool
	c := &cobra.Command{
		Use: "recover", Short: "Restore the quorum when most voters are lost for good", Args: cobra.NoArgs,
		Long: `Restore the quorum from the remaining gateways when most voters are lost for good. The command works on the data
directory of this gateway, which must be stopped, and contacts no other. It verifies the whole Raft log and its
snapshots, and refuses a damaged disk. Without --yes it changes nothing: it prints what the directory contains, and
warns of likely mistakes in the list of survivors.

1. Stop all gateways.
2. Run the command on each survivor. The survivor with the highest last term, and among equal terms the highest last
   index, has the most data. Nothing that it has is lost.
3. Run the command with --yes and the same --survivor flags on each survivor, and start them.

Every entry of the log counts as committed, so that no acknowledged write is lost. If there is room, the old files are
kept in before-recovery-TIME in the data directory. Delete that copy when you no longer need it.

All other gateways must join as new ones: move their data directories aside and keep them, because one may hold the
CA's key. A gateway with its old directory is refused, and must never be a survivor later.`,
		Example: `  turnout gateway recover --config /etc/turnout.yaml
  turnout gateway recover --config /etc/turnout.yaml --survivor 3d3b…@gw-3.example:7400 --yes`,
	}
	f := c.Flags()
	f.StringVar(&file, "config", a.getenv("TURNOUT_CONFIG"), "configuration `FILE` of this gateway (TURNOUT_CONFIG)")
	f.StringVar(&dataDir, "data-dir", "", "data `DIRECTORY` (default: data_dir of the configuration)")
	f.StringArrayVar(&survivors, "survivor", nil, "`ID@HOST:PORT` (the peer port) of a gateway that stays, including this one; may be repeated")
	f.BoolVar(&yes, "yes", false, "recover, instead of only printing")
	a.outputFlag(c)
	c.RunE = a.verb(func(context.Context, []string) error {
		if dataDir == "" {
			cfg, err := node.Load(file, a.environ)
			if err != nil {
				return err
			}
			dataDir = cfg.DataDir
		}
		return a.recover(dataDir, survivors, yes)
	})
	return c
}

// recoverAnswer is the JSON form of what recover prints.
type recoverAnswer struct {
	DryRun        bool            `json:"dry_run"`
	DataDir       string          `json:"data_dir"`
	Gateway       string          `json:"gateway"`
	ClusterID     string          `json:"cluster_id"`
	Term          uint64          `json:"term"`
	LastIndex     uint64          `json:"last_index"`
	LastTerm      uint64          `json:"last_term"`
	SnapshotIndex uint64          `json:"snapshot_index"`
	SnapshotTerm  uint64          `json:"snapshot_term"`
	Servers       []recoverServer `json:"servers"`
	Recovering    bool            `json:"recovering"`
	Damaged       []string        `json:"damaged_snapshots,omitempty"`
	Doubts        []string        `json:"doubts,omitempty"`
	Recovered     *recovered      `json:"recovered,omitempty"`
}

type recoverServer struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
}

type recovered struct {
	Index   uint64 `json:"index"`
	Devices int    `json:"devices"`
	Kept    string `json:"kept"`
}

func (a *app) recover(dataDir string, survivors []string, yes bool) error {
	list, err := a.parseSurvivors(survivors)
	if err != nil {
		return err
	}
	if yes && len(list) == 0 {
		return usageError("--yes needs --survivor ID@HOST:PORT for each gateway that stays, including this one")
	}
	data, err := node.InspectData(dataDir)
	if err != nil {
		return err
	}
	out := recoverAnswer{
		DryRun: !yes, DataDir: dataDir, Gateway: string(data.Gateway), ClusterID: data.ClusterID, Term: data.Term, LastIndex: data.LastIndex,
		LastTerm: data.LastTerm, SnapshotIndex: data.SnapshotIndex, SnapshotTerm: data.SnapshotTerm, Recovering: data.Recovering, Servers: []recoverServer{},
	}
	out.Damaged = data.Damaged
	if len(list) > 0 {
		if out.Doubts, err = data.Check(list); err != nil {
			return err
		}
	}
	for _, s := range data.Servers {
		out.Servers = append(out.Servers, recoverServer{string(s.ID), s.Address, s.Voter})
	}
	if yes {
		done, err := node.Recover(dataDir, list, slog.New(slog.NewTextHandler(a.stderr, &slog.HandlerOptions{Level: slog.LevelWarn})))
		if err != nil {
			return err
		}
		out.Recovered = &recovered{done.Index, done.Devices, done.Kept}
	}
	if a.output == outputJSON {
		return a.printJSON(out)
	}
	return a.printRecovery(out, survivors)
}

func (a *app) parseSurvivors(texts []string) (list []node.Survivor, err error) {
	for _, text := range texts {
		s, err := node.ParseSurvivor(text)
		if err != nil {
			return nil, usageError("--survivor " + err.Error())
		}
		list = append(list, s)
	}
	return list, nil
}

func (a *app) printRecovery(out recoverAnswer, survivors []string) error {
	fields := []field{
		{"data directory", out.DataDir}, {"gateway", out.Gateway}, {"cluster id", out.ClusterID}, {"term", number(out.Term)},
		{"last entry", fmt.Sprintf("term %d, index %d", out.LastTerm, out.LastIndex)},
		{"snapshot", fmt.Sprintf("term %d, index %d", out.SnapshotTerm, out.SnapshotIndex)},
	}
	if out.SnapshotIndex == 0 {
		fields[5].value = "none"
	}
	for _, s := range out.Servers {
		role := "non-voter"
		if s.Voter {
			role = "voter"
		}
		fields = append(fields, field{role, s.ID + "@" + s.Address})
	}
	for _, id := range out.Damaged {
		fields = append(fields, field{"damaged", "snapshot " + id + "; the log does not need it"})
	}
	for _, doubt := range out.Doubts {
		fields = append(fields, field{"warning", doubt})
	}
	if out.Recovering && out.Recovered == nil {
		fields = append(fields, field{"recovery", "started but not finished: run it again with the same survivors"})
	}
	if err := a.printFields(fields); err != nil {
		return err
	}
	var err error
	if r := out.Recovered; r != nil {
		_, err = fmt.Fprintf(a.stdout, "\nrecovered: %d devices at index %d; the old files are in %s\n", r.Devices, r.Index, cell(r.Kept))
		return err
	}
	if len(survivors) > 0 {
		_, err = fmt.Fprintf(a.stdout, "\nnothing was changed; with --yes the voters would be %s\n", strings.Join(survivors, ", "))
		return err
	}
	_, err = fmt.Fprintln(a.stdout, "\nnothing was changed; to recover, give each remaining gateway with --survivor, and --yes")
	return err
}
