package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestBackupConfig(t *testing.T) {
	good := DefaultConfig().Backup
	if err := good.Validate(); err != nil || good.Dir != "" {
		t.Errorf("default %+v: %v", good, err)
	}
	for _, c := range []struct {
		change func(*BackupConfig)
		key    string
	}{
		{func(c *BackupConfig) { c.Every = time.Second }, "backup.every"}, {func(c *BackupConfig) { c.Every = 1000 * time.Hour }, "backup.every"},
		{func(c *BackupConfig) { c.Keep = 0 }, "backup.keep"}, {func(c *BackupConfig) { c.Keep = 1 << 20 }, "backup.keep"},
	} {
		bad := good
		c.change(&bad)
		if err := bad.Validate(); err == nil || !strings.HasPrefix(err.Error(), c.key+":") {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

func TestCheckFilesTestsTheBackupDirectory(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	readOnly := filepath.Join(t.TempDir(), "read-only")
	if err := os.Mkdir(readOnly, 0o500); err != nil {
		t.Fatal(err)
	}
	for path, usable := range map[string]bool{
		"": true, dir: true, filepath.Join(dir, "missing"): false, filepath.Join(dir, "file"): false,
		readOnly: os.Getuid() == 0, // permissions do not stop root
	} {
		err := (&Config{Backup: BackupConfig{Dir: path}}).CheckFiles()
		if usable != (err == nil) || err != nil && !strings.HasPrefix(err.Error(), "backup.dir: ") {
			t.Errorf("%q: %v", path, err)
		}
	}
	if got, err := os.ReadDir(dir); err != nil || len(got) != 1 {
		t.Errorf("the check left files: %v, %v", got, err)
	}
}
