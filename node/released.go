package node

import (
	"io"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/duty"
)

// These types configure scheduled backups and describe backup files.
type (
	BackupConfig = duty.BackupConfig
	BackupInfo   = duty.BackupInfo
	BackupFile   = duty.BackupFile
	ClusterCount = duty.ClusterCount
)

// InspectBackup verifies a backup file and describes its content.
func InspectBackup(path string) (BackupInfo, error) { return duty.InspectBackup(path) }

// ListBackups verifies every scheduled backup in a directory.
func ListBackups(dir string) ([]BackupFile, error) { return duty.ListBackups(dir) }

// WriteBackup stores the output of write in dir. The file gets its name from nameOf once it is synced and verified.
func WriteBackup(dir string, write func(io.Writer) error, nameOf func(client.Backup) string) (string, client.Backup, error) {
	return duty.WriteBackup(dir, write, nameOf)
}
