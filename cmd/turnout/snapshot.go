package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
)

func (a *app) snapshotCommand() *cobra.Command {
	return group("snapshot", "Save, inspect and restore backups of the tables", a.snapshotSave(), a.snapshotInspect(), a.snapshotRestore(), a.snapshotList())
}

func (a *app) snapshotSave() *cobra.Command {
	c := &cobra.Command{
		Use: "save FILE", Short: "Save a backup of a gateway's tables", Args: cobra.ExactArgs(1),
		Long: `Save a backup of the tables of one gateway. This works without a leader, and if the gateway's disk is full.
Changes since its last contact with the leader may be missing; the command prints that time. With --consistent, which
needs a leader, the backup includes every acknowledged write.

FILE is created or replaced, readable only by you, once the backup is verified. The check does not load the device
records, and covers only the checksum if a newer release made the backup.

A gateway makes at most two backups at once, for 30 minutes each. Records that change meanwhile are in its memory
twice. Backups need the role admin, and each download is in the audit log.`,
	}
	return a.readCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		dir, name, err := newFile(args[0])
		if err != nil {
			return err
		}
		ctx, end := a.interruptible(ctx)
		defer end()
		_, b, err := node.WriteBackup(dir, func(w io.Writer) error { return cl.SaveSnapshot(ctx, w) }, func(client.Backup) string { return name })
		if context.Cause(ctx) == errInterrupted {
			return errInterrupted
		}
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(b)
		}
		_, err = fmt.Fprintf(a.stdout, "saved to %s: index %d of gateway %s (%s)\n", cell(args[0]), b.Index, cell(or(b.Name, b.Gateway)), staleness(b))
		return err
	})
}

// newFile splits the path of a file that is to be written, and refuses before anything is sent what could not be written in the end.
func newFile(path string) (dir, name string, err error) {
	if path == "" {
		return "", "", usageError("FILE must not be empty")
	}
	switch info, err := os.Stat(path); {
	case strings.HasSuffix(path, "/") || err == nil && info.IsDir():
		return "", "", usageError(fmt.Sprintf("FILE must be a file, and %s is a directory", cell(path)))
	case err == nil && !info.Mode().IsRegular():
		return "", "", usageError(fmt.Sprintf("FILE must be an ordinary file, and %s is not", cell(path)))
	}
	dir, name = filepath.Split(path)
	if dir == "" {
		dir = "."
	}
	if _, err := os.Stat(dir); err != nil {
		return "", "", fmt.Errorf("create backup: %w", err)
	}
	return dir, name, nil
}

// errInterrupted is the cause that a signal ends a verb with.
var errInterrupted = errors.New("interrupted; nothing was saved")

// interruptible gives a verb that has something to clean up the time for it when a signal asks the process to end.
func (a *app) interruptible(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	signals, unnotify := a.signals()
	go func() {
		select {
		case <-signals:
			unnotify() // the next one ends the process
			cancel(errInterrupted)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { unnotify(); cancel(nil) }
}

func or(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

// staleness says what a backup may lack.
func staleness(b client.Backup) string {
	switch s := b.LeaderContactSeconds; {
	case s < 0:
		return "it never had contact with a leader"
	case s == 0:
		return "the leader"
	default:
		return fmt.Sprintf("last contact with the leader %s before", time.Duration(s*float64(time.Second)).Round(time.Millisecond))
	}
}

func (a *app) snapshotInspect() *cobra.Command {
	c := &cobra.Command{
		Use: "inspect FILE", Short: "Verify a backup file and print its contents", Args: cobra.ExactArgs(1),
		Long: `Check a backup file as a restore does, with its checksum, settings and every record, and print a summary. No gateway is needed. The command takes as much memory as the
tables, about 1 GB for 10 million devices.`,
	}
	a.outputFlag(c)
	c.RunE = a.verb(func(_ context.Context, args []string) error {
		info, err := node.InspectBackup(args[0])
		if err != nil {
			return err
		}
		if a.output == outputJSON {
			return a.printJSON(info)
		}
		return a.printBackup(info)
	})
	return c
}

func (a *app) printBackup(info node.BackupInfo) error {
	b := info.Backup
	fields := append(backupFields(b),
		field{"tables", fmt.Sprintf("index %d, checksum %s", info.Index, info.Checksum)}, field{"features", number(info.Features)},
		field{"devices", number(info.Devices)}, field{"bytes", number(info.Bytes)}, field{"sha256", info.SHA256})
	if err := a.printFields(fields); err != nil || len(info.Clusters) == 0 {
		return err
	}
	fmt.Fprintln(a.stdout)
	var rows [][]string
	for _, c := range info.Clusters {
		rows = append(rows, []string{c.Name, number(c.Nodes), number(c.Devices)})
	}
	return a.printTable("snapshot show", []string{"CLUSTER", "NODES", "DEVICES"}, rows)
}

func backupFields(b client.Backup) []field {
	return []field{
		{"cluster id", b.ClusterID}, {"gateway", or(b.Name, b.Gateway) + " (" + staleness(b) + ")"}, {"gateway id", b.Gateway}, {"release", b.Release},
		{"time", b.Time.UTC().Format(time.RFC3339)}, {"term", number(b.Term)},
	}
}

func (a *app) snapshotRestore() *cobra.Command {
	var other, resume bool
	var accept string
	c := &cobra.Command{
		Use: "restore FILE", Short: "Replace the tables of all gateways with a backup", Args: cobra.ExactArgs(1),
		Long: `Replace the tables of all gateways with a backup. All writes since the backup are lost, and writes in progress
get an unknown outcome. Without --yes, any gateway verifies the backup and prints what it would do. Only the leader
restores; the error of another gateway names it.

Routing, the identity template and its secret come from the backup. The gateways, the installation's id ("cluster id"),
its feature level and the history of changes stay, and the log index keeps growing. No connection is closed, and
pending requests to close one are dropped. --stop-closing stays on if either side has it.

Moves come back with the backup's counts and can be reverted. Open ones are cancelled, and one that the backup lacks
is listed as cancelled with no device moved. Shared topics get the backup's filters, clusters and credentials. A filter
that is shared now keeps its sessions at the brokers, and stays stopped if it is.

A backup is refused if it exceeds 16 GiB or a quarter of the free disk space, has settings that the API would reject,
or needs a newer release. If gateways or clusters change during the checks, the leader retries up to three times.
A leader that is stopped after it has read the backup finishes first, for up to a minute.

With --force-other-cluster, records get new versions and moves the next free numbers. Clusters and nodes get new ids
if this installation has used any. The policy weighted may then choose another cluster for an unknown device, and ring
algorithm 1 another node for a device without a binding.

If the other installation shared topics, the restore needs one of two flags:

  --resume-shared-topics  Its gateways are gone for good. The new gateways take over their sessions, which brokers
                          keep for a day, and copy the queued messages. Messages that the new gateways have copied
                          already come again, at every broker. If the old gateways return, both sides disconnect
                          each other.
  --force                 It still runs, as in a rehearsal. Its sessions are not touched, and the topics are stopped
                          here unless they are shared already. You can restore again later to resume them.`,
	}
	f := c.Flags()
	w := &changeFlags{writeFlags: &writeFlags{}}
	f.BoolVarP(&w.yes, "yes", "y", false, "restore, instead of only verifying")
	f.BoolVar(&w.dry, "dry-run", false,
		"only verify, even with --yes; the exit code is 1 if the restore would be refused")
	f.BoolVar(&w.force, "force", false, forceUsage)
	f.StringVar(&accept, "accept", "",
		"restore only if there is no new finding, even with --force; a run without --yes prints the `text`")
	f.BoolVar(&other, "force-other-cluster", false, "accept a backup of another installation")
	f.BoolVar(&resume, "resume-shared-topics", false,
		"fetch what brokers have queued for that installation's shared topics; its gateways must be gone for good")
	return a.clientCommand(c, func(ctx context.Context, cl *client.Client, args []string) error {
		in, err := os.Open(args[0])
		if err != nil {
			return fmt.Errorf("open backup: %w", err)
		}
		defer in.Close()
		if info, err := in.Stat(); err == nil && info.IsDir() {
			return usageError(fmt.Sprintf("FILE must be a file, and %s is a directory", cell(args[0])))
		}
		verifies := !w.yes && !w.dry
		w.dry = w.dry || verifies
		sent := false
		err = runChange(ctx, a, w, assessedChange[client.RestoreResult]{
			send: func(o client.WriteOptions) (res client.RestoreResult, err error) {
				var backup io.Reader = io.NewSectionReader(in, 0, math.MaxInt64)
				if _, err := in.Seek(0, io.SeekCurrent); err != nil { // a pipe can be read only once
					if sent {
						return res, errors.New("this gateway is too old for --force, and does not need it")
					}
					backup, sent = in, true
				}
				options := client.RestoreOptions{
					DryRun: o.DryRun, OtherCluster: other, Force: o.Force, Accept: client.Accepted(accept),
					ResumeSharedTopics: resume,
				}
				if res, err = cl.RestoreSnapshot(ctx, backup, options); err != nil {
					err = restoreError(err, !o.DryRun)
				}
				return res, err
			},
			assessment:  func(res client.RestoreResult) *client.Assessment { return res.Assessment },
			printDryRun: a.printRestore, printResult: a.printRestore,
		})
		if verifies && errors.Is(err, errWouldBlock) { // scripts verify backups this way, and the backup is sound
			fmt.Fprintf(a.stderr, "turnout: snapshot restore: %v\n", err)
			return nil
		}
		return err
	})
}

func (a *app) printRestore(res client.RestoreResult) (err error) {
	if a.output == outputJSON {
		return a.printJSON(res)
	}
	if err := a.printFields(append(backupFields(res.Backup),
		field{"backup index", number(res.Backup.Index)}, field{"devices", number(res.Devices)},
		field{"clusters", number(res.Clusters)})); err != nil {
		return err
	}
	if res.DryRun {
		flags := "--yes"
		if res.Accept != "" { // an older gateway sends none
			flags += " --accept " + cell(string(res.Accept))
		}
		_, err = fmt.Fprintf(a.stdout,
			"\nnothing was changed; to restore this backup, run the command with %s on the leader\n", flags)
		return err
	}
	_, err = fmt.Fprintf(a.stdout, "\nrestored: tables at index %d, checksum %s\n", res.Index, res.Checksum)
	return err
}

// restoreError adds what a broken connection leaves open.
func restoreError(err error, yes bool) error {
	var p *client.Problem
	if errors.As(err, &p) || !yes {
		return err
	}
	return fmt.Errorf("%w; use turnout status to see whether the backup was restored", err)
}

func (a *app) snapshotList() *cobra.Command {
	c := &cobra.Command{
		Use: "list DIRECTORY", Short: "List and verify the scheduled backups in a directory", Args: cobra.ExactArgs(1),
		Long: `List and verify the scheduled backups in a directory, oldest first. The exit code is 1 if one is damaged.
The check is that of snapshot save; snapshot inspect also loads every record.

The leader writes turnout-ID-TIME-INDEX.backup, where ID is the installation's. It reads the file back, checks it, and
then deletes the oldest beyond backup.keep, by index. It leaves other files alone, but deletes the .turnout-*.partial of
an interrupted backup after two hours. With a shared directory, a new leader neither skips nor repeats a backup.`,
	}
	a.outputFlag(c)
	limit := addLimitFlags(c, "backups", 0)
	c.RunE = a.verb(func(_ context.Context, args []string) error {
		files, err := node.ListBackups(args[0])
		if err != nil {
			return err
		}
		files = firstOf(a, "snapshot list", "backups", limit, files)
		var rows [][]string
		damaged := 0
		for _, f := range files {
			row := []string{f.Name, "", "", fmt.Sprint(f.Bytes), or(f.Damage, "ok")}
			if f.Damage == "" {
				row[1], row[2] = f.Backup.Time.UTC().Format(time.RFC3339), number(f.Backup.Index)
			} else {
				damaged++
			}
			rows = append(rows, row)
		}
		if a.output == outputJSON {
			err = a.printJSON(struct {
				Items []node.BackupFile `json:"items"`
			}{append([]node.BackupFile{}, files...)})
		} else {
			if len(files) == 0 {
				fmt.Fprintln(a.stderr, "turnout: snapshot list: the directory has no scheduled backup, turnout-….backup; snapshot inspect verifies other files")
			}
			err = a.printTable("snapshot list", []string{"NAME", "TIME", "INDEX", "BYTES", "STATE"}, rows)
		}
		if err == nil && damaged > 0 {
			err = fmt.Errorf("damaged backups: %d of %d", damaged, len(files))
		}
		return err
	})
	return c
}
