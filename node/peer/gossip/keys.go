package gossip

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// SetKeys replaces the keys, the first of which encrypts, while gossip goes on. Gossip that began without encryption stays so.
func (g *Gossip) SetKeys(keys [][]byte) error {
	if g.ring == nil || len(keys) == 0 {
		return errors.New("set gossip keys: encryption cannot be switched on or off while the gateway runs")
	}
	return install(g.ring, keys)
}

// install makes the ring hold exactly the keys, the first of which encrypts. memberlist decrypts with a slice that the ring handed out, and RemoveKey
// moves keys in that slice unless it removes the last one. So the keys to remove are moved to the end first.
func install(ring *memberlist.Keyring, keys [][]byte) error {
	for _, key := range keys {
		if err := ring.AddKey(key); err != nil {
			return fmt.Errorf("add gossip key: %w", err)
		}
	}
	last := 0
	if len(ring.GetKeys()) > len(keys) {
		last = len(keys) - 1
	}
	for _, key := range slices.Backward(keys[:last+1]) {
		if err := ring.UseKey(key); err != nil {
			return fmt.Errorf("use gossip key: %w", err)
		}
	}
	have := ring.GetKeys()
	for _, key := range slices.Backward(have[len(keys):]) {
		if err := ring.RemoveKey(key); err != nil {
			return fmt.Errorf("remove gossip key: %w", err)
		}
	}
	return nil
}

// mismatches are what memberlist logs when no key of the ring decrypts a message. It reports that in no other way.
var mismatches = [][]byte{
	[]byte("no installed keys could decrypt the message"),
	[]byte("remote state is not encrypted"),
	[]byte("remote state is encrypted and encryption is not configured"),
}

// mismatchFilter reads the lines that memberlist logs on their way to the log.
type mismatchFilter struct {
	io.Writer
	found func()
}

// Write implements io.Writer.
func (f mismatchFilter) Write(b []byte) (int, error) {
	if slices.ContainsFunc(mismatches, func(text []byte) bool { return bytes.Contains(b, text) }) {
		f.found()
	}
	return f.Writer.Write(b)
}

func (g *Gossip) noteMismatch() {
	g.undecrypted.Add(1)
	g.mu.Lock()
	g.mismatch = time.Now()
	g.mu.Unlock()
}

// Undecrypted returns how many messages no key has decrypted.
func (g *Gossip) Undecrypted() uint64 { return g.undecrypted.Load() }

// KeyMismatch reports whether such a message came within the last d.
func (g *Gossip) KeyMismatch(d time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.mismatch.IsZero() && time.Since(g.mismatch) <= d
}

// Keys returns the keys in use, in the order of Config.Keys.
func (g *Gossip) Keys() [][]byte {
	if g.ring == nil {
		return nil
	}
	return g.ring.GetKeys()
}
