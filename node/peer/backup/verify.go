package backup

import (
	"bufio"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/turnout-mqtt/turnout/fsm"
)

const bufferBytes = 256 << 10

// Verify reads a backup to its end and compares its checksum. It needs little memory and does not look at the tables inside.
func Verify(r io.Reader) (Header, error) {
	b, err := newReader(bufio.NewReaderSize(r, bufferBytes))
	if err != nil {
		return Header{}, err
	}
	return b.Header, b.verify()
}

// Info describes a backup.
type Info struct {
	Header Header
	Tables fsm.SnapshotInfo
	Bytes  uint64 // of the snapshot in it
	SHA256 string // of the container up to the sum, in hexadecimal
}

// Inspector makes the checks of a restore, except those that depend on the cluster of gateways that restores.
type Inspector struct {
	CheckIdentity func(string) error // as in RestoreOptions
	// Streaming checks the device records without keeping them, and leaves Info.Tables.ByCluster empty. Otherwise an
	// inspection needs as much memory as the tables do.
	Streaming bool
}

// Inspect verifies a backup with the zero [Inspector].
func Inspect(r io.Reader) (Info, error) { return Inspector{}.Inspect(r) }

// Inspect reads a whole backup and describes it. With an error, the result still has the header if that was readable.
func (i Inspector) Inspect(r io.Reader) (Info, error) {
	b, err := newReader(bufio.NewReaderSize(r, bufferBytes))
	if err != nil {
		return Info{}, err
	}
	info := Info{Header: b.Header}
	readTables := fsm.InspectBackup
	if i.Streaming {
		readTables = fsm.CheckBackup
	}
	if info.Tables, err = readTables(b, i.CheckIdentity); err != nil {
		return info, tablesError(b, err)
	}
	if err := b.verify(); err != nil {
		return info, err
	}
	if info.Tables.ClusterID != b.Header.ClusterID || info.Tables.Checksum.Index < b.Header.Index {
		return info, invalid("its header does not match its tables")
	}
	info.Bytes, info.SHA256 = b.length, hex.EncodeToString(b.digest[:])
	return info, nil
}

// tablesError says what is wrong with a backup whose tables cannot be read. If the container is damaged, that is the reason, whatever the tables say.
func tablesError(b *reader, err error) error {
	var refused *fsm.Error
	var file *fs.PathError
	switch broken := b.verify(); {
	case broken != nil:
		return broken
	case errors.As(err, &refused), errors.As(err, &file):
		return err
	}
	return fmt.Errorf("%w (%w)", invalid("the tables in it cannot be read"), err)
}
