package peer

import (
	"cmp"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/turnout-mqtt/turnout/node/peer/recovery"
)

// Only root can recover the files of another user. The gate runs as root.
func TestRecoveryKeepsTheOwnerOfTheFiles(t *testing.T) {
	t.Parallel()
	g := start(t, 1, 0).all[0]
	acknowledged(t, g, "d")
	dir, self, owner := g.opts.DataDir, survivor(g), cmp.Or(os.Geteuid(), 65534)
	g.stop()
	err := filepath.Walk(dir, func(path string, _ fs.FileInfo, err error) error { return cmp.Or(err, os.Lchown(path, owner, -1)) })
	if err != nil {
		t.Fatal(err)
	}
	if _, err := recovery.Recover(dir, []recovery.Server{self}, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	err = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != owner {
			t.Errorf("%s has another owner", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
