package duty

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/backup"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// DescribeBackup converts the header of a backup for the admin API.
func DescribeBackup(h backup.Header) client.Backup {
	return client.Backup{
		ClusterID: h.ClusterID, Gateway: string(h.Gateway), Name: h.Name, Release: h.Release, Index: h.Index, Term: h.Term, Time: h.Time(),
		LeaderContactSeconds: float64(h.ContactMillis) / 1000,
	}
}

// BackupInfo describes the content of a backup file.
type BackupInfo struct {
	Backup   client.Backup  `json:"backup"`
	Index    uint64         `json:"index"`    // of the tables
	Checksum string         `json:"checksum"` // of the tables, as status shows it
	Features uint32         `json:"features"` // level in force
	Devices  int            `json:"devices"`
	Clusters []ClusterCount `json:"clusters"`
	Bytes    uint64         `json:"bytes"` // of the tables, compressed
	SHA256   string         `json:"sha256"`
}

// ClusterCount is how many devices of a backup name a broker cluster.
type ClusterCount struct {
	Name    string `json:"name"`
	Nodes   int    `json:"nodes"`
	Devices int    `json:"devices"`
}

// InspectBackup verifies a backup file and describes its content. It needs as much memory as the tables in it.
func InspectBackup(path string) (BackupInfo, error) {
	f, err := os.Open(path)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("open backup: %w", err)
	}
	defer f.Close()
	b, err := backup.Inspector{CheckIdentity: checkIdentity}.Inspect(f)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("%s: %w", path, simplifyError(err))
	}
	info := BackupInfo{
		Backup: DescribeBackup(b.Header), Index: b.Tables.Checksum.Index, Checksum: b.Tables.Checksum.String(), Features: uint32(b.Tables.Features),
		Devices: b.Tables.Devices, Clusters: []ClusterCount{}, Bytes: b.Bytes, SHA256: b.SHA256,
	}
	for _, c := range b.Tables.ByCluster {
		info.Clusters = append(info.Clusters, ClusterCount{Name: string(c.Cluster), Nodes: c.Nodes, Devices: c.Devices})
	}
	return info, nil
}

// checkIdentity rejects an identity template that a restore would reject.
func checkIdentity(template string) error {
	_, err := route.ParseIdentity(template)
	return err
}

// verifyBackup makes the checks of a restore with little memory. Of tables from a later release it can compare only the
// checksum, so that this release's command line still saves the backups of newer gateways.
func verifyBackup(f io.ReadSeeker) (backup.Header, error) {
	info, err := backup.Inspector{CheckIdentity: checkIdentity, Streaming: true}.Inspect(f)
	if fsm.CodeOf(err) != fsm.CodeUnsupported {
		return info.Header, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return info.Header, err
	}
	return backup.Verify(f)
}

// simplifyError reduces an error of the tables to its message.
func simplifyError(err error) error {
	if e, ok := errors.AsType[*fsm.Error](err); ok {
		return errors.New(e.Message)
	}
	return err
}

// A backup has such a name while it is being written.
const (
	partialPrefix = ".turnout-"
	partialSuffix = ".partial"
)

// WriteBackup stores the output of write in dir. It syncs and verifies a temporary file, and only then gives it the
// name that nameOf returns. So a file with that name is always complete.
func WriteBackup(dir string, write func(io.Writer) error, nameOf func(client.Backup) string) (path string, b client.Backup, err error) {
	f, err := os.CreateTemp(dir, partialPrefix+"*"+partialSuffix)
	if err != nil {
		return "", b, fmt.Errorf("create backup: %w", err)
	}
	defer func() {
		f.Close()
		os.Remove(f.Name()) // after a success, the file has another name
	}()
	if err := write(f); err != nil {
		return "", b, err
	}
	if err := f.Sync(); err != nil {
		return "", b, fmt.Errorf("write backup: %w", err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return "", b, fmt.Errorf("read backup: %w", err)
	}
	h, err := verifyBackup(f)
	if err != nil {
		return "", b, fmt.Errorf("verify backup: %w", simplifyError(err))
	}
	b = DescribeBackup(h)
	path = filepath.Join(dir, nameOf(b))
	if err := os.Rename(f.Name(), path); err != nil {
		return "", b, fmt.Errorf("rename backup: %w", err)
	}
	return path, b, durable.SyncDir(dir)
}

// BackupFile is one scheduled backup in a directory.
type BackupFile struct {
	Name   string        `json:"name"`
	Bytes  int64         `json:"bytes"`
	Backup client.Backup `json:"backup,omitzero"`
	Damage string        `json:"damage,omitempty"` // why the verification failed
}

// ListBackups reads every scheduled backup in a directory and verifies it, oldest first by name.
func ListBackups(dir string) ([]BackupFile, error) {
	names, err := ListBackupNames(dir)
	if err != nil {
		return nil, err
	}
	out := make([]BackupFile, len(names))
	for i, name := range names {
		out[i] = verifyBackupFile(dir, name)
	}
	return out, nil
}

func verifyBackupFile(dir, name string) BackupFile {
	b := BackupFile{Name: name}
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		b.Damage = err.Error()
		return b
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil {
		b.Bytes = info.Size()
	}
	h, err := verifyBackup(f)
	b.Backup = DescribeBackup(h)
	if err != nil {
		b.Damage = simplifyError(err).Error()
	}
	return b
}
