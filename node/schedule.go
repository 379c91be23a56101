package node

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
	"github.com/turnout-mqtt/turnout/node/peer"
)

// BackupConfig has whichever gateway leads write backups of the tables. Dir should be the same for all gateways, on storage that they share.
type BackupConfig struct {
	Dir   string        `yaml:"dir"`   // must exist; empty: no backups
	Every time.Duration `yaml:"every"` // from one to the next
	Keep  int           `yaml:"keep"`  // of this cluster of gateways; older ones are deleted
}

// Bounds of BackupConfig.
const (
	minBackupEvery = time.Minute
	maxBackupEvery = 30 * 24 * time.Hour
	maxBackupKeep  = 10_000
)

func (c BackupConfig) validate() error {
	var errs []error
	if c.Every < minBackupEvery || c.Every > maxBackupEvery {
		errs = append(errs, fmt.Errorf("backup.every: must be %v to %v", minBackupEvery, maxBackupEvery))
	}
	if c.Keep < 1 || c.Keep > maxBackupKeep {
		errs = append(errs, fmt.Errorf("backup.keep: must be 1 to %d", maxBackupKeep))
	}
	return errors.Join(errs...)
}

// checkDir reports why this process could not keep backups in Dir. A gateway starts anyway and raises an alarm, because
// devices must not depend on the backup storage.
func (c BackupConfig) checkDir() error {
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

func backupName(b client.Backup) string {
	return fmt.Sprintf("%s%s-%s-%020d%s", backupPrefix, b.ClusterID, b.Time.UTC().Format(backupTime), b.Index, backupSuffix)
}

// scheduled is one backup as its name tells of it.
type scheduled struct {
	name  string
	at    time.Time // by the clock of the gateway that wrote it
	index uint64
}

// parseBackupName reads what backupName writes for a cluster of gateways, and nothing else: whatever somebody keeps beside is not ours to delete.
func parseBackupName(cluster, name string) (s scheduled, ok bool) {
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
	return s, err == nil && err2 == nil && backupName(client.Backup{ClusterID: cluster, Time: s.at, Index: s.index}) == name
}

// backupNames lists the files that are named like scheduled backups of any cluster, sorted.
func backupNames(dir string) ([]string, error) {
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

// scheduledBackups lists those of one cluster of gateways in the order in which they were made. That is the order of their indexes, which never go
// back, and not that of clocks: by a clock that was wrong for a week its backups would be the last ones for as long as it was wrong by.
func scheduledBackups(dir, cluster string) ([]scheduled, error) {
	names, err := backupNames(dir)
	if err != nil {
		return nil, err
	}
	var out []scheduled
	for _, name := range names {
		if s, ok := parseBackupName(cluster, name); ok {
			out = append(out, s)
		}
	}
	slices.SortStableFunc(out, func(a, b scheduled) int { return cmp.Or(cmp.Compare(a.index, b.index), a.at.Compare(b.at)) })
	return out, nil
}

// backups writes the scheduled ones, on the gateway that leads.
type backups struct {
	config  BackupConfig
	cluster func() string
	save    func(context.Context, io.Writer) error
	alarm   func(text string)
	log     *slog.Logger
	now     func() time.Time
	wait    func(context.Context, time.Duration) // until then, or until ctx ends
	remove  func(path string) error

	success  prometheus.Gauge
	failures prometheus.Counter
}

func newBackups(c BackupConfig, p *peer.Resumable, log *slog.Logger, r prometheus.Registerer) (*backups, error) {
	b := &backups{
		config: c, cluster: p.ClusterID, alarm: p.SetBackupAlarm, log: log, now: time.Now, wait: waitFor, remove: os.Remove,
		save: func(ctx context.Context, w io.Writer) error { return snapshots{p}.Save(ctx, w) },
		success: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "turnout_backup_last_success_timestamp_seconds", Help: "Time of the last scheduled backup that this gateway wrote or found as the leader, by the clock of the gateway that wrote it; 0 means never.",
		}),
		failures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "turnout_backup_failures_total", Help: "Scheduled backups that failed, or after which old backups could not be deleted.",
		}),
	}
	return b, errors.Join(r.Register(b.success), r.Register(b.failures))
}

func waitFor(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

// Bounds of one scheduled backup.
const (
	backupTimeout = time.Hour
	backupRetry   = 5 * time.Minute
)

// run is a duty of the leader. The files in the directory tell when the last one was, whoever wrote it.
func (b *backups) run(ctx context.Context) {
	defer b.alarm("") // whoever leads next finds out for himself
	b.wait(ctx, b.due())
	for ctx.Err() == nil {
		stands, err := b.once(ctx)
		if ctx.Err() != nil {
			return
		}
		next, trouble := b.config.Every, ""
		if err != nil {
			what := "scheduled backup written, but with errors"
			if !stands { // otherwise storage that lets nobody delete would get another one at each try
				what, next = "scheduled backup failed", min(backupRetry, next)
			}
			b.failures.Inc()
			b.log.Error(what, "dir", b.config.Dir, "error", err)
			trouble = what + ": " + err.Error()
		}
		b.alarm(trouble)
		b.wait(ctx, next)
	}
}

// due returns how long it is until the next backup, at most backup.every whatever the clocks of others said. A backup from further in the future than that
// tells nothing of when the last one was.
func (b *backups) due() time.Duration {
	all, err := scheduledBackups(b.config.Dir, b.cluster())
	if err != nil {
		return 0
	}
	var last time.Time
	for _, s := range all {
		if s.at.After(last) && !s.at.After(b.now().Add(b.config.Every)) {
			last = s.at
		}
	}
	if last.IsZero() {
		return 0
	}
	b.success.Set(float64(last.Unix()))
	return min(max(0, last.Add(b.config.Every).Sub(b.now())), b.config.Every)
}

// once writes one backup and deletes what is over backup.keep. stands tells that the new one is there, whatever failed after that.
func (b *backups) once(ctx context.Context) (stands bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, backupTimeout)
	defer cancel()
	begin := b.now()
	path, info, err := WriteBackup(b.config.Dir, func(w io.Writer) error { return b.save(ctx, w) }, backupName)
	if err != nil {
		return path != "", err
	}
	b.success.Set(float64(info.Time.Unix()))
	b.log.Info("scheduled backup written", "path", path, "index", info.Index, "took", b.now().Sub(begin).Round(time.Millisecond))
	return true, errors.Join(b.prune(filepath.Base(path)), b.sweep(path))
}

// prune deletes the oldest backups of this cluster. The one that was just written and verified is not among them, whatever the clock did.
func (b *backups) prune(newest string) error {
	all, err := scheduledBackups(b.config.Dir, b.cluster())
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(s scheduled) bool { return s.name == newest })
	var errs []error
	for _, s := range all[:max(0, len(all)+1-b.config.Keep)] {
		errs = append(errs, b.delete(filepath.Join(b.config.Dir, s.name)))
	}
	return errors.Join(errs...)
}

// sweep deletes what crashes left of backups that were being written. What is old is told by the file that was just written, so by the clock of who keeps
// the directory: another gateway, or somebody's snapshot save, may be writing there now.
func (b *backups) sweep(written string) error {
	now, err := os.Stat(written)
	if err != nil {
		return fmt.Errorf("stat backup: %w", err)
	}
	entries, err := os.ReadDir(b.config.Dir)
	if err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	var errs []error
	for _, e := range entries {
		if !e.Type().IsRegular() || !strings.HasPrefix(e.Name(), partialPrefix) || !strings.HasSuffix(e.Name(), partialSuffix) {
			continue
		}
		if info, err := e.Info(); err == nil && now.ModTime().Sub(info.ModTime()) > 2*backupTimeout {
			errs = append(errs, b.delete(filepath.Join(b.config.Dir, e.Name())))
		}
	}
	return errors.Join(errs...)
}

// delete removes a file that another gateway may have removed at the same time.
func (b *backups) delete(path string) error {
	if err := b.remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("delete backup: %w", err)
	}
	return nil
}
