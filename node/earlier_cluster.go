package node

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/duty"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/invite"
)

// detachedPoll is how often a gateway checks whether it holds sessions that it must not serve.
const detachedPoll = time.Second

// findEarlierCluster describes a file that only a gateway with a cluster writes. It is empty if there is none.
func (c *Config) findEarlierCluster() string {
	if invite.DirIn(c.DataDir).HasInvited() {
		return "the CA in " + c.DataDir + " has issued invites for an earlier installation"
	}
	if _, err := os.Stat(filepath.Join(c.DataDir, fileBrokers)); err == nil {
		return c.DataDir + " holds files of an earlier installation"
	}
	if names, _ := duty.ListBackupNames(c.Backup.Dir); len(names) > 0 {
		return c.Backup.Dir + " holds backups of an earlier installation"
	}
	return ""
}

// closeWhileDetached ends the sessions that began before the gateway learned that its tables are not the cluster's.
func (n *Node) closeWhileDetached(ctx context.Context) {
	for sleep.Round(ctx, detachedPoll) {
		if n.peer.Detached() {
			n.gateway.CloseDetached(ctx, n.config.Shutdown.CloseRate)
		}
	}
}
