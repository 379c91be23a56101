package node

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/assess"
	"github.com/turnout-mqtt/turnout/node/internal/duty"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/peer/backup"
)

// snapshots lets the API make backups and take them back.
type snapshots struct {
	peer     *peer.Resumable
	assessor *assess.Assessor // only a restore needs it
}

// Save implements api.Snapshots.
func (s snapshots) Save(ctx context.Context, w io.Writer) error {
	_, err := s.peer.SaveSnapshot(ctx, w)
	return backupError(err)
}

// Restore implements api.Snapshots.
func (s snapshots) Restore(ctx context.Context, r io.Reader, o client.RestoreOptions, by *fsm.Author) (client.RestoreResult, error) {
	var found *client.Assessment
	var refused error // the backup is not at fault
	inspect := func(restored *fsm.Tables) error {
		found, refused = s.assessor.AssessRestore(ctx, restored, o.DryRun)
		if refused == nil && !o.DryRun {
			refused = checkFindings(found, o)
		}
		return refused
	}
	report, err := s.peer.RestoreSnapshot(ctx, r, backup.RestoreOptions{
		DryRun: o.DryRun, OtherCluster: o.OtherCluster, CheckIdentity: checkIdentity, Author: by, Inspect: inspect,
		ResumeSharedTopics: o.ResumeSharedTopics,
	})
	if err != nil {
		return client.RestoreResult{}, cmp.Or(refused, backupError(err))
	}
	result := client.RestoreResult{
		DryRun: o.DryRun, Backup: duty.DescribeBackup(report.Header), Index: report.Tables.Checksum.Index, Checksum: report.Tables.Checksum.String(),
		Devices: report.Tables.Devices, Clusters: report.Tables.Clusters, Assessment: found,
	}
	if o.DryRun && found != nil {
		result.Accept = client.Accept(found.Findings)
	}
	return result, nil
}

// checkFindings returns the reason not to restore, or nil.
func checkFindings(found *client.Assessment, o client.RestoreOptions) error {
	if found.Blocks() && !o.Force {
		return &api.BlockedError{Assessment: found}
	}
	if unseen := o.Accept.ListNew(found.Findings); o.Accept != "" && len(unseen) > 0 {
		return &api.BlockedError{Assessment: found, New: unseen}
	}
	return nil
}

func backupError(err error) error {
	var not *peer.NotLeaderError
	switch {
	case errors.Is(err, backup.ErrBusy):
		return api.ErrBusy
	case errors.As(err, &not):
		return &api.NotLeaderError{Name: cmp.Or(not.Name, string(not.Leader)), APIAddress: not.APIAddress}
	}
	return err
}
