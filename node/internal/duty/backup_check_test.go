package duty

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/backup"
)

// makeBackup returns an undamaged backup of tables with an identity template and a feature level.
func makeBackup(t *testing.T, identity string, level fsm.Features) string {
	t.Helper()
	tables := fsm.NewKnowing(level)
	settings := fsm.Settings{
		ClusterID: sampleCluster, Secret: make([]byte, 16), Identity: identity, Unknown: fsm.Policy{Kind: fsm.PolicyRefuse},
	}
	for i, c := range []fsm.Command{&fsm.Init{Settings: settings}, &fsm.RaiseFeatures{Level: level}} {
		entry, err := fsm.Encode(c)
		if err != nil {
			t.Fatal(err)
		}
		tables.Apply(&raft.Log{Index: uint64(i + 1), Type: raft.LogCommand, Data: entry})
	}
	var out strings.Builder
	if err := backup.New(tables, "").Save(t.Context(), &out, backup.Header{ClusterID: sampleCluster}); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// A backup with a correct checksum that no restore accepts raises the alarm, and does not replace the last good one.
func TestUnrestorableBackupIsNoticed(t *testing.T) {
	dir, good := t.TempDir(), backupAt(sampleTime.Add(-48*time.Hour))
	put(t, dir, good)
	s, ctx := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 1}, 2)
	s.data = makeBackup(t, "{no_placeholder}", fsm.LatestFeatures)
	s.Lead(ctx)
	if got := names(t, dir); !slices.Equal(got, []string{good}) || !strings.Contains(s.alarms[0], "identity") {
		t.Errorf("files %q, alarms %q", got, s.alarms)
	}
	path := filepath.Join(dir, good)
	if err := os.WriteFile(path, []byte(s.data), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := InspectBackup(path); err == nil || !strings.Contains(err.Error(), "identity") {
		t.Errorf("inspect: %v", err)
	}
	if files, err := ListBackups(dir); err != nil || !strings.Contains(files[0].Damage, "identity") {
		t.Errorf("list: %+v, %v", files, err)
	}
}

func TestBackupOfLaterReleaseIsVerifiedByChecksum(t *testing.T) {
	data := makeBackup(t, "{client_id}", fsm.LatestFeatures+1)
	if _, err := verifyBackup(strings.NewReader(data)); err != nil {
		t.Error(err)
	}
	if _, err := verifyBackup(strings.NewReader(data[:len(data)-1])); err == nil {
		t.Error("a truncated backup passes")
	}
}
