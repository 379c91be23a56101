package recovery

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/turnout-mqtt/turnout/node/peer/datadir"
)

// restoreOwner gives the files of a recovery by root to the owner of the Raft log. The gateway could not read them otherwise.
func restoreOwner(dataDir string) error {
	log, err := os.Stat(filepath.Join(datadir.RaftDir(dataDir), "raft.db"))
	if err != nil {
		return fmt.Errorf("read owner: %w", err)
	}
	owner, ok := log.Sys().(*syscall.Stat_t)
	if !ok || owner.Uid == 0 || os.Geteuid() != 0 {
		return nil
	}
	root, err := os.OpenRoot(dataDir) // no symbolic link leads out of it
	if err != nil {
		return fmt.Errorf("restore owner: %w", err)
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		top, _, _ := strings.Cut(path, "/")
		if err != nil || top != datadir.RaftDir("") && top != file && !strings.HasPrefix(top, keptPrefix) {
			return err
		}
		return root.Lchown(path, int(owner.Uid), int(owner.Gid))
	})
}
