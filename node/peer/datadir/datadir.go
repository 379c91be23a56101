// Package datadir names the files in the data directory of a gateway that say who it is, and reads and writes its ids.
package datadir

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

// Files in the data directory. They are replaced, never changed in place.
const (
	FileGatewayID = "gateway-id"        // who this gateway is, for the life of the directory
	FileClusterID = "cluster-id"        // which cluster it belongs to; missing while there is none
	FileBootstrap = "bootstrap"         // the record of its bootstrap, until all voters have it
	FilePromise   = "bootstrap-promise" // the gateway whose bootstrap this one promised to take part in
)

// NewUUID returns a random UUID, version 4 (RFC 9562 section 5.4).
func NewUUID() string {
	var b [16]byte
	rand.Read(b[:])
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	s := hex.EncodeToString(b[:])
	return s[:8] + "-" + s[8:12] + "-" + s[12:16] + "-" + s[16:20] + "-" + s[20:]
}

// RaftDir returns the directory for Raft's log and snapshots.
func RaftDir(dataDir string) string { return filepath.Join(dataDir, "raft") }

// Make creates the data directory, which only its owner can read.
func Make(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("make data directory: %w", err)
	}
	return nil
}

// LoadGatewayID returns the id in the data directory. It creates one if there is none.
func LoadGatewayID(dir string) (fsm.GatewayID, error) {
	path := filepath.Join(dir, FileGatewayID)
	id, err := ReadID(path)
	if err != nil {
		return "", err
	}
	if id == "" {
		id = NewUUID()
		if err := durable.WriteFile(path, []byte(id+"\n")); err != nil {
			return "", err
		}
	}
	return fsm.GatewayID(id), nil
}

// ReadID reads a file with one UUID. It returns the empty id if the file does not exist, and an error if it holds anything else.
func ReadID(path string) (string, error) {
	b, err := durable.ReadFile(path, 256)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	id := strings.TrimSpace(string(b))
	if !wire.IsID(id) {
		return "", fmt.Errorf("read %s: not a UUID; restore the file, or move the whole data directory aside and keep it", path)
	}
	return id, nil
}
