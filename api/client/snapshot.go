package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// Backup says where a backup comes from.
type Backup struct {
	ClusterID string    `json:"cluster_id" doc:"ID of the installation"`
	Gateway   string    `json:"gateway" doc:"Id of the gateway whose tables they were"`
	Name      string    `json:"name,omitempty" doc:"Its name"`
	Release   string    `json:"release,omitempty" doc:"Version of its binary"`
	Index     uint64    `json:"index" doc:"Raft index that the tables were at, at least"`
	Term      uint64    `json:"term" doc:"Raft term"`
	Time      time.Time `json:"time" doc:"By the gateway's clock"`
	// LeaderContactSeconds is how stale the tables may have been.
	LeaderContactSeconds float64 `json:"leader_contact_seconds" doc:"Time since the gateway had heard the leader; 0 on the leader, negative for never"`
}

// RestoreResult is the answer to a restore.
type RestoreResult struct {
	DryRun   bool   `json:"dry_run" doc:"Nothing was replaced"`
	Backup   Backup `json:"backup"`
	Index    uint64 `json:"index" doc:"Raft index that the restored tables begin at"`
	Checksum string `json:"checksum" doc:"Of the restored tables, 16 hexadecimal digits"`
	Devices  int    `json:"devices" doc:"Number of devices"`
	Clusters int    `json:"clusters" doc:"Number of clusters"`

	Assessment *Assessment `json:"assessment,omitempty" doc:"What the restore does to devices and applications"`
	Accept     Accepted    `json:"accept,omitempty" doc:"Of a dry run: pass it as accept, so that a new finding refuses the restore"`
}

// RestoreOptions say how a backup is taken back.
type RestoreOptions struct {
	DryRun       bool // verify everything and replace nothing
	OtherCluster bool // take a backup of another cluster of gateways
	Force        bool // also if a finding blocks the restore
	// Accept, if set, refuses the restore if it has a finding beyond these, even with Force. Older gateways refuse it.
	Accept Accepted
	// ResumeSharedTopics takes over the sessions that the shared topics of the other installation have at the brokers, with
	// their queued messages. Its gateways must be gone for good. Older gateways refuse it.
	ResumeSharedTopics bool
}

// SaveSnapshot streams a backup of the gateway's tables into w. It has no timeout but ctx. What w got is a backup only if there was no error and
// its end verifies.
func (c *Client) SaveSnapshot(ctx context.Context, w io.Writer) error {
	resp, err := c.send(ctx, request{method: http.MethodGet, path: "/v1/snapshot", query: c.consistency(nil)})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.Header.Get("Content-Type") != mediaOctets {
		return errors.New("save snapshot: the answer is no backup; is this a Turnout admin API?")
	}
	if _, err := io.Copy(w, resp.Body); err != nil {
		return fmt.Errorf("save snapshot: %w", err)
	}
	return nil
}

// RestoreSnapshot replaces the tables of all gateways by a backup. It has no timeout but ctx. Only the leader does; another gateway refuses with
// CodeNotLeader.
func (c *Client) RestoreSnapshot(ctx context.Context, backup io.Reader, o RestoreOptions) (RestoreResult, error) {
	q := addFlags(url.Values{}, map[string]bool{
		"dry_run": o.DryRun, "force_other_cluster": o.OtherCluster, "force": o.Force, "resume_shared_topics": o.ResumeSharedTopics,
	})
	if o.Accept != "" {
		q.Set("accept", string(o.Accept))
	}
	return callUnbounded[RestoreResult](ctx, c, request{method: http.MethodPut, path: "/v1/snapshot", query: q, stream: backup, media: mediaOctets})
}
