package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/turnout-mqtt/turnout/node/peer/datadir"
)

// RefuseForgottenData stops a start in an empty directory while one of the default directories holds a cluster.
// Adding or removing --config changes the default, and the gateway would found a second, empty cluster.
// Data that a running gateway uses is not forgotten, so a quick start still works beside the service of the package.
func RefuseForgottenData(dir string, defaults ...string) error {
	for _, other := range defaults {
		if other != "" && !holdsCluster(dir) && holdsCluster(other) && !isInUse(other) {
			return fmt.Errorf("%s holds the data of an installation, but this start would use %s, which has none: "+
				"to keep the data, set data_dir or --data-dir to %[1]s; for a new gateway, pass --data-dir %[2]s",
				other, dir)
		}
	}
	return nil
}

// isInUse reports whether a gateway holds the lock on the Raft log in a data directory.
func isInUse(dir string) bool {
	f, err := os.Open(filepath.Join(datadir.RaftDir(dir), "raft.db"))
	if err != nil {
		return false
	}
	defer f.Close()
	return errors.Is(syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB), syscall.EWOULDBLOCK)
}

func holdsCluster(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, datadir.FileClusterID))
	return err == nil
}
