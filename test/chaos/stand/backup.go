//go:build linux

package stand

import (
	"bytes"
	"context"
	"fmt"

	"github.com/turnout-mqtt/turnout/api/client"
)

// SaveBackup returns a backup with every write that was acknowledged.
func (s *Stand) SaveBackup(ctx context.Context, g *Gateway) ([]byte, error) {
	c, err := client.New(client.Options{URL: g.URL, Token: s.token, Consistent: true})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	var backup bytes.Buffer
	err = c.SaveSnapshot(ctx, &backup)
	return backup.Bytes(), err
}

// BlockVisitors is an operator's mistake. Unless a restore undoes it on every gateway, Visit fails.
func (s *Stand) BlockVisitors(ctx context.Context) error {
	return each(s.statics[0].listKeys(), func(key string) error {
		return s.retry(ctx, "block "+key, func(api *client.Client) error {
			_, err := api.PatchDevice(ctx, key, client.DevicePatch{Blocked: new(true)}, client.WriteOptions{WaitAll: true})
			return err
		})
	})
}

// RestoreBackup has the leader replace the tables.
func (s *Stand) RestoreBackup(ctx context.Context, leader *Gateway, backup []byte) error {
	if _, err := leader.Client.RestoreSnapshot(ctx, bytes.NewReader(backup), client.RestoreOptions{}); err != nil {
		return fmt.Errorf("restore backup: %w", err)
	}
	return nil
}
