package duty

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// BackupConfig makes the leader write backups of the tables. All gateways should have the same Dir, on shared storage.
type BackupConfig struct {
	// Existing directory that the gateway [may write](docs/tasks/backup.md#scheduled-backups), which `config check` tests. Without it, no
	// backups are scheduled.
	//
	// The systemd unit may write `/var/backups/turnout` and `/backup` if they exist at its start:
	// `install -d -m 0700 -o turnout -g turnout DIRECTORY`. For another directory outside `/home` and `/tmp`, also add
	// `ReadWritePaths=-DIRECTORY` under `[Service]` with `systemctl edit turnout`; `config check` does not see the
	// unit's limits. With Docker, add `-v turnout-backup:/backup -e TURNOUT_BACKUP__DIR=/backup`. A gateway starts
	// without the directory, and raises `backup_failed`.
	Dir string `yaml:"dir"`
	// Time between two backups, `1m` to `720h`.
	Every time.Duration `yaml:"every"`
	// Number of backups to keep, 1 to 10000. Older ones are deleted after a newer one is complete and verified.
	Keep int `yaml:"keep"`
}

// Bounds of BackupConfig.
const (
	minBackupEvery = time.Minute
	maxBackupEvery = 30 * 24 * time.Hour
	maxBackupKeep  = 10_000
)

// Validate checks the bounds.
func (c BackupConfig) Validate() error {
	var errs []error
	if c.Every < minBackupEvery || c.Every > maxBackupEvery {
		errs = append(errs, fmt.Errorf("backup.every: must be %v to %v", minBackupEvery, maxBackupEvery))
	}
	if c.Keep < 1 || c.Keep > maxBackupKeep {
		errs = append(errs, fmt.Errorf("backup.keep: must be 1 to %d", maxBackupKeep))
	}
	return errors.Join(errs...)
}

// CheckDir reports why this process could not keep backups in Dir. A gateway starts anyway and raises an alarm, because
// devices must not depend on the backup storage.
func (c BackupConfig) CheckDir() error {
	if c.Dir == "" {
		return nil
	}
	_, err := os.ReadDir(c.Dir)
	if err == nil {
		var probe *os.File
		if probe, err = os.CreateTemp(c.Dir, partialPrefix+"*"+partialSuffix); err == nil {
			probe.Close()
			os.Remove(probe.Name()) // storage that forbids deletion still takes backups
			return nil
		}
	}
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		err = path.Err
	}
	return fmt.Errorf("backup.dir: cannot write backups to %s: %w; it must be a directory that the gateway's user may write",
		c.Dir, err)
}

// Names of scheduled backups: turnout-<cluster of gateways>-<time in UTC>-<index>.backup.
const (
	backupPrefix = "turnout-"
	backupSuffix = ".backup"
	backupTime   = "20060102T150405Z"
)

func formatBackupName(b client.Backup) string {
	return fmt.Sprintf("%s%s-%s-%020d%s", backupPrefix, b.ClusterID, b.Time.UTC().Format(backupTime), b.Index, backupSuffix)
}

// scheduledBackup is a parsed file name.
type scheduledBackup struct {
	name  string
	at    time.Time // by the clock of the gateway that wrote it
	index uint64
}

// parseBackupName accepts only the exact names that formatBackupName gives to this cluster of gateways, so that the
// gateway never deletes other files in the directory.
func parseBackupName(cluster, name string) (s scheduledBackup, ok bool) {
	text, ok := strings.CutPrefix(name, backupPrefix+cluster+"-")
	if !ok {
		return s, false
	}
	text, _ = strings.CutSuffix(text, backupSuffix)
	at, number, _ := strings.Cut(text, "-")
	s.name = name
	var err, err2 error
	s.at, err = time.Parse(backupTime, at)
	s.index, err2 = strconv.ParseUint(number, 10, 64)
	return s, err == nil && err2 == nil && formatBackupName(client.Backup{ClusterID: cluster, Time: s.at, Index: s.index}) == name
}

// ListBackupNames lists the files that are named like scheduled backups of any cluster, sorted.
func ListBackupNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir) // sorted by name
	if err != nil {
		return nil, fmt.Errorf("list backups: %w", err)
	}
	var names []string
	for _, e := range entries {
		if e.Type().IsRegular() && strings.HasPrefix(e.Name(), backupPrefix) && strings.HasSuffix(e.Name(), backupSuffix) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// listScheduled lists the backups of one cluster of gateways, oldest first. It sorts by Raft index, which never goes
// back. Sorted by time, backups from a clock that was a year ahead would count as the newest for a year.
func listScheduled(dir, cluster string) ([]scheduledBackup, error) {
	names, err := ListBackupNames(dir)
	if err != nil {
		return nil, err
	}
	var out []scheduledBackup
	for _, name := range names {
		if s, ok := parseBackupName(cluster, name); ok {
			out = append(out, s)
		}
	}
	slices.SortStableFunc(out, func(a, b scheduledBackup) int { return cmp.Or(cmp.Compare(a.index, b.index), a.at.Compare(b.at)) })
	return out, nil
}

// BackupOptions are what [Backups] needs from the gateway.
type BackupOptions struct {
	Config    BackupConfig
	ClusterID func() string
	Save      func(context.Context, io.Writer) error // writes one backup
	SetAlarm  func(text string)
	Logger    *slog.Logger
}

// Backups writes scheduled backups and deletes old ones.
type Backups struct {
	BackupOptions
	now    func() time.Time
	sleep  func(context.Context, time.Duration) bool
	remove func(path string) error

	success  prometheus.Gauge
	failures prometheus.Counter
}

// NewBackups registers the metrics.
func NewBackups(o BackupOptions, r prometheus.Registerer) (*Backups, error) {
	b := &Backups{
		BackupOptions: o, now: time.Now, sleep: sleep.For, remove: os.Remove,
		success: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "turnout_backup_last_success_timestamp_seconds",
			Help: "Time of the last scheduled backup that this gateway wrote or found as leader; 0: never. Use the " +
				"maximum over all gateways.",
		}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_backup_failures_total", Help: "Failed scheduled backups, and failed deletions of old ones.",
		}),
	}
	return b, errors.Join(r.Register(b.success), r.Register(b.failures))
}

// Bounds of one scheduled backup.
const (
	backupTimeout = time.Hour
	backupRetry   = 5 * time.Minute
)

// Lead writes backups until ctx ends. The file names show when the last one was written, also by another gateway.
func (b *Backups) Lead(ctx context.Context) {
	defer b.SetAlarm("")
	b.sleep(ctx, b.timeUntilNext())
	for ctx.Err() == nil {
		written, err := b.writeOne(ctx)
		if ctx.Err() != nil {
			return
		}
		next, alarm := b.Config.Every, ""
		if err != nil {
			what := "scheduled backup written, but with errors"
			if !written { // retry only then, or storage that forbids deletion would fill up
				what, next = "scheduled backup failed", min(backupRetry, next)
			}
			b.failures.Inc()
			b.Logger.Error(what, "dir", b.Config.Dir, "error", err)
			alarm = what + ": " + err.Error()
		}
		b.SetAlarm(alarm)
		b.sleep(ctx, next)
	}
}

// timeUntilNext returns the delay before the next backup, at most backup.every. It ignores backups that are dated
// further ahead than that, because they come from a wrong clock.
func (b *Backups) timeUntilNext() time.Duration {
	all, err := listScheduled(b.Config.Dir, b.ClusterID())
	if err != nil {
		return 0
	}
	var last time.Time
	for _, s := range all {
		if s.at.After(last) && !s.at.After(b.now().Add(b.Config.Every)) {
			last = s.at
		}
	}
	if last.IsZero() {
		return 0
	}
	b.success.Set(float64(last.Unix()))
	return min(max(0, last.Add(b.Config.Every).Sub(b.now())), b.Config.Every)
}

// writeOne writes a backup and deletes those beyond backup.keep. If written is true, only the cleanup can have failed.
func (b *Backups) writeOne(ctx context.Context) (written bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	defer cancel()
	begin := b.now()
	path, info, err := WriteBackup(b.Config.Dir, func(w io.Writer) error { return b.Save(ctx, w) }, formatBackupName)
	if err != nil {
		return path != "", err
	}
	b.success.Set(float64(info.Time.Unix()))
	b.Logger.Info("scheduled backup written", "path", path, "index", info.Index, "took", b.now().Sub(begin).Round(time.Millisecond))
	return true, errors.Join(b.deleteOldest(filepath.Base(path)), b.deleteLeftovers(path))
}

// deleteOldest deletes the backups of this cluster beyond backup.keep. It always keeps newest, whatever its time is.
func (b *Backups) deleteOldest(newest string) error {
	all, err := listScheduled(b.Config.Dir, b.ClusterID())
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(s scheduledBackup) bool { return s.name == newest })
	var errs []error
	for _, s := range all[:max(0, len(all)+1-b.Config.Keep)] {
		errs = append(errs, b.deleteFile(filepath.Join(b.Config.Dir, s.name)))
	}
	return errors.Join(errs...)
}

// deleteLeftovers deletes partial backups that crashes left. It spares recent ones, because another gateway or the
// command line may be writing them. It compares with the file just written, so that only the storage's clock counts.
func (b *Backups) deleteLeftovers(written string) error {
	now, err := os.Stat(written)
	if err != nil {
		return fmt.Errorf("stat backup: %w", err)
	}
	entries, err := os.ReadDir(b.Config.Dir)
	if err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	var errs []error
	for _, e := range entries {
		if !e.Type().IsRegular() || !strings.HasPrefix(e.Name(), partialPrefix) || !strings.HasSuffix(e.Name(), partialSuffix) {
			continue
		}
		if info, err := e.Info(); err == nil && now.ModTime().Sub(info.ModTime()) > 2*backupTimeout {
			errs = append(errs, b.deleteFile(filepath.Join(b.Config.Dir, e.Name())))
		}
	}
	return errors.Join(errs...)
}

// deleteFile removes a file that another gateway may have removed at the same time.
func (b *Backups) deleteFile(path string) error {
	if err := b.remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete backup: %w", err)
	}
	return nil
}
