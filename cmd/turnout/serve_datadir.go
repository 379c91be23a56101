package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/turnout-mqtt/turnout/node/peer/datadir"
)

// refuseForgottenData stops a start in the empty default directory while the directory of a quick start holds a
// cluster. Adding --config changes the default, and the gateway would found a second, empty cluster.
func refuseForgottenData(dir, quickDir string) error {
	if quickDir == "" || holdsCluster(dir) || !holdsCluster(quickDir) {
		return nil
	}
	return fmt.Errorf("%s holds the data of a cluster, but this start would use %s, which has none: "+
		"to keep the data, set data_dir or --data-dir to %[1]s; for a new gateway, pass --data-dir %[2]s", quickDir, dir)
}

func holdsCluster(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, datadir.FileClusterID))
	return err == nil
}
