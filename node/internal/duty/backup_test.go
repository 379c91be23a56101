package duty

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/turnout-mqtt/turnout/api/client"
)

// sampleBackup returns the bytes of a backup, whose header names the cluster sampleCluster and the time sampleTime.
func sampleBackup(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "..", "peer", "backup", "testdata", "format-1.backup"))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

const sampleCluster = "3d3b8f52-0a51-4c25-9c1c-0f6a6f3f1a10"

var sampleTime = time.UnixMilli(1_790_000_000_000).UTC()

// schedule is a Backups whose clock stands still and whose waits are written down instead of made; it ends after the last of them.
type schedule struct {
	*Backups
	data   string
	fail   error
	alarms []string
	waits  []time.Duration
	most   int
	end    context.CancelFunc
	before func() // each wait
}

func newSchedule(t *testing.T, c BackupConfig, waits int) (*schedule, context.Context) {
	ctx, cancel := context.WithCancel(t.Context())
	s := &schedule{data: sampleBackup(t), most: waits, end: cancel}
	s.Backups = &Backups{
		now: func() time.Time { return sampleTime }, remove: os.Remove,
		BackupOptions: BackupOptions{
			Config: c, ClusterID: func() string { return sampleCluster }, Logger: slog.New(slog.DiscardHandler),
			Save: func(_ context.Context, w io.Writer) error {
				if s.fail != nil {
					return s.fail
				}
				_, err := io.WriteString(w, s.data)
				return err
			},
			SetAlarm: func(text string) { s.alarms = append(s.alarms, text) },
		},
		sleep: func(_ context.Context, d time.Duration) bool {
			s.waits = append(s.waits, d)
			if s.before != nil {
				s.before()
			}
			if len(s.waits) == s.most {
				cancel()
			}
			return ctx.Err() == nil
		},
		success: prometheus.NewGauge(prometheus.GaugeOpts{Name: "success"}), failures: prometheus.NewCounter(prometheus.CounterOpts{Name: "failures"}),
	}
	return s, ctx
}

func names(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, e := range entries {
		out = append(out, e.Name())
	}
	return out
}

func backupAt(at time.Time) string {
	return formatBackupName(client.Backup{ClusterID: sampleCluster, Time: at, Index: 5})
}

func put(t *testing.T, dir, name string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte("an older backup"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestScheduledBackups(t *testing.T) {
	dir := t.TempDir()
	s, ctx := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 3}, 2)
	s.Lead(ctx)
	if got := names(t, dir); !slices.Equal(got, []string{backupAt(sampleTime)}) {
		t.Errorf("files %q", got)
	}
	if !slices.Equal(s.waits, []time.Duration{0, time.Hour}) || strings.Join(s.alarms, "") != "" {
		t.Errorf("waits %v, alarms %q", s.waits, s.alarms)
	}
	if testutil.ToFloat64(s.success) != float64(sampleTime.Unix()) || testutil.ToFloat64(s.failures) != 0 {
		t.Error("metrics do not tell of the success")
	}
	// The next leader finds when the last one was.
	next, ctx := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 3}, 1)
	next.now = func() time.Time { return sampleTime.Add(20 * time.Minute) }
	next.Lead(ctx)
	if !slices.Equal(next.waits, []time.Duration{40 * time.Minute}) || testutil.ToFloat64(next.success) != float64(sampleTime.Unix()) {
		t.Errorf("the next leader waits %v", next.waits)
	}
	// A clock that was a year ahead keeps nobody from making backups.
	put(t, dir, backupAt(sampleTime.AddDate(1, 0, 0)))
	if d := next.timeUntilNext(); d != 40*time.Minute { // and hides from no leader, however often leaders change, when the last one was
		t.Errorf("after a backup from the future the next is in %v", d)
	}
	put(t, dir, backupAt(sampleTime.Add(50*time.Minute))) // a clock that is half an hour ahead
	if d := next.timeUntilNext(); d != time.Hour {
		t.Errorf("after a backup by a clock that is ahead the next is in %v", d)
	}
}

func TestBackupRetention(t *testing.T) {
	dir := t.TempDir()
	for i := range 5 {
		put(t, dir, backupAt(sampleTime.Add(-time.Duration(i+1)*time.Hour)))
	}
	future := backupAt(sampleTime.AddDate(1, 0, 0))
	others := []string{"notes.txt", "turnout-other-20200101T000000Z-1.backup", "turnout-" + sampleCluster + "-x.partial"}
	for _, name := range append(others, future) {
		put(t, dir, name)
	}
	s, _ := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 3}, 1)
	if _, err := s.writeOne(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := slices.Sorted(slices.Values(append(others, future, backupAt(sampleTime), backupAt(sampleTime.Add(-time.Hour)))))
	if got := names(t, dir); !slices.Equal(got, want) {
		t.Errorf("kept %q, want %q", got, want)
	}
	s.Config.Keep = 1 // the one that was just written is it, whatever the other's name says
	if _, err := s.writeOne(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := names(t, dir); slices.Contains(got, future) || !slices.Contains(got, backupAt(sampleTime)) {
		t.Errorf("kept %q", got)
	}
}

// The backups of a week in which a clock was a year ahead go in their turn, and not those of after it.
func TestRetentionGoesByIndex(t *testing.T) {
	dir := t.TempDir()
	made := func(at time.Time, index uint64) string {
		return formatBackupName(client.Backup{ClusterID: sampleCluster, Time: at, Index: index})
	}
	wrong := []string{made(sampleTime.AddDate(1, 0, 0), 1), made(sampleTime.AddDate(1, 0, 1), 2)}
	right := []string{made(sampleTime.Add(-2*time.Hour), 3), made(sampleTime.Add(-time.Hour), 4)}
	for _, name := range append(wrong, right...) {
		put(t, dir, name)
	}
	s, _ := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 3}, 1)
	if _, err := s.writeOne(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, want := names(t, dir), append(right, made(sampleTime, 5)); !slices.Equal(got, want) {
		t.Errorf("kept %q, want %q", got, want)
	}
}

// What is not named as scheduled backups are is not deleted, and tells nothing of when the last one was.
func TestRetentionLeavesOthersAlone(t *testing.T) {
	dir := t.TempDir()
	prefix := "turnout-" + sampleCluster + "-"
	others := []string{
		prefix + "0-before-the-upgrade.backup", prefix + "zz-golden.backup", prefix + "20200101T000000Z-1.backup", prefix + "20200101T000000Z-00000000000000000001-copy.backup",
		prefix + "20200101T000000Z.backup", prefix + "20201301T000000Z-00000000000000000001.backup",
	}
	for _, name := range others {
		put(t, dir, name)
	}
	s, ctx := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 1}, 2)
	s.Lead(ctx)
	if !slices.Equal(s.waits, []time.Duration{0, time.Hour}) {
		t.Errorf("waits %v", s.waits)
	}
	if got, want := names(t, dir), slices.Sorted(slices.Values(append(others, backupAt(sampleTime)))); !slices.Equal(got, want) {
		t.Errorf("kept %q, want %q", got, want)
	}
}

// What a crash left half written goes some time later; what is being written now stays.
func TestLeftoversAreSwept(t *testing.T) {
	dir := t.TempDir()
	for name, age := range map[string]time.Duration{
		".turnout-1.partial": 3 * time.Hour, ".turnout-2.partial": time.Minute, ".turnout-3.txt": 100 * time.Hour, "my.partial": 100 * time.Hour,
	} {
		put(t, dir, name)
		at := time.Now().Add(-age)
		if err := os.Chtimes(filepath.Join(dir, name), at, at); err != nil {
			t.Fatal(err)
		}
	}
	s, _ := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 1}, 1)
	s.now = func() time.Time { return time.Now().AddDate(1, 0, 0) } // whatever the clock of this gateway says
	if _, err := s.writeOne(t.Context()); err != nil {
		t.Fatal(err)
	}
	want := []string{".turnout-2.partial", ".turnout-3.txt", "my.partial", backupAt(sampleTime)}
	if got := names(t, dir); !slices.Equal(got, want) {
		t.Errorf("left %q, want %q", got, want)
	}
}

// A backup that fails deletes nothing, leaves nothing, is an alarm and is tried again soon.
func TestBackupFailures(t *testing.T) {
	old := backupAt(sampleTime.Add(-2 * time.Hour))
	for name, spoil := range map[string]func(*schedule){
		"not written": func(s *schedule) { s.fail = errors.New("broken") },
		"cut":         func(s *schedule) { s.data = s.data[:len(s.data)-3] },
		"damaged":     func(s *schedule) { s.data = strings.Replace(s.data, "gw-1", "gw-2", 1) },
		"empty":       func(s *schedule) { s.data = "" },
	} {
		dir := t.TempDir()
		put(t, dir, old)
		s, ctx := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 1}, 3)
		good := s.data
		spoil(s)
		s.before = func() { // at the second wait, after the failure, all is well again
			if len(s.waits) == 2 {
				if got := names(t, dir); !slices.Equal(got, []string{old}) {
					t.Errorf("%s: left %q", name, got)
				}
				s.data, s.fail = good, nil
			}
		}
		s.Lead(ctx)
		if !slices.Equal(s.waits, []time.Duration{0, backupRetry, time.Hour}) || testutil.ToFloat64(s.failures) != 1 {
			t.Errorf("%s: waits %v, %v failures", name, s.waits, testutil.ToFloat64(s.failures))
		}
		if len(s.alarms) != 3 || s.alarms[0] == "" || s.alarms[1] != "" || s.alarms[2] != "" {
			t.Errorf("%s: alarms %q", name, s.alarms)
		}
		if got := names(t, dir); !slices.Equal(got, []string{backupAt(sampleTime)}) {
			t.Errorf("%s: at the end %q", name, got)
		}
	}
	s, ctx := newSchedule(t, BackupConfig{Dir: filepath.Join(t.TempDir(), "none"), Every: time.Minute, Keep: 1}, 2)
	s.Lead(ctx)
	if testutil.ToFloat64(s.failures) != 1 || !slices.Equal(s.waits, []time.Duration{0, time.Minute}) {
		t.Errorf("without the directory: %v failures, waits %v", testutil.ToFloat64(s.failures), s.waits)
	}
}

// Storage that lets nobody delete is an alarm, and no reason to fill it with one backup after the other.
func TestOldBackupsThatStay(t *testing.T) {
	dir := t.TempDir()
	put(t, dir, backupAt(sampleTime.Add(-2*time.Hour)))
	s, ctx := newSchedule(t, BackupConfig{Dir: dir, Every: time.Hour, Keep: 1}, 3)
	s.remove = func(string) error { return fs.ErrPermission }
	s.Lead(ctx)
	if !slices.Equal(s.waits, []time.Duration{0, time.Hour, time.Hour}) || testutil.ToFloat64(s.failures) != 2 || testutil.ToFloat64(s.success) != float64(sampleTime.Unix()) {
		t.Errorf("waits %v, %v failures, last success %v", s.waits, testutil.ToFloat64(s.failures), testutil.ToFloat64(s.success))
	}
	if len(s.alarms) != 3 || !strings.Contains(s.alarms[0], "delete backup") || s.alarms[1] != s.alarms[0] {
		t.Errorf("alarms %q", s.alarms)
	}
}
