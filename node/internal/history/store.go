package history

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

const (
	savePause = 5 * time.Second
	// refreshAge is how far a file or a copy may lag while no problem begins or ends.
	refreshAge = minute
	flushWait  = time.Second
)

// isNewerThan reports whether a file or copy that was updated at that time should be replaced.
func (j *journal) isNewerThan(updated int64) bool {
	return j.Changed > updated || j.Updated-updated >= refreshAge || j.Updated < updated // the clock may have been set back
}

// locateFile returns the path of a journal. Number 0 is the own one, and the others are copies.
func (r *Recorder) locateFile(number int) string {
	return filepath.Join(r.opts.DataDir, "alarm-history", fmt.Sprintf("%d.cbor", number))
}

func (r *Recorder) loadJournals() {
	var all [1 + maxCopies]*journal
	for i := range all {
		data, err := durable.ReadFile(r.locateFile(i), peer.MaxCallReply)
		if err == nil {
			err = rpc.CBOR.Unmarshal(data, &all[i])
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			all[i] = nil
			r.opts.Logger.Warn("a file of the alarm history cannot be read; going on without it", "file", r.locateFile(i), "error", err)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if copy(r.copies[:], all[1:]); all[0] != nil {
		r.own = *all[0]
	}
}

// KeepSaved writes the journals to the data directory until ctx ends, and once more then. Run must be called too.
func (r *Recorder) KeepSaved(ctx context.Context) {
	<-r.loaded
	saved := map[int]int64{}
	for {
		select {
		case <-time.After(sleep.UntilRound(savePause)):
			r.saveJournals(saved, false)
		case done := <-r.flushes:
			r.saveJournals(saved, true)
			close(done)
		case <-ctx.Done():
			r.saveJournals(saved, true)
			return
		}
	}
}

// Flush saves the journals for the next process of an upgrade. It waits for the disk for a second at most.
func (r *Recorder) Flush() {
	done, timeout := make(chan struct{}), time.After(flushWait)
	select {
	case r.flushes <- done:
		select {
		case <-done:
		case <-timeout:
		}
	case <-timeout:
	}
}

// saveJournals writes the files that are due, or with force all that differ. saved has the Updated of each file.
func (r *Recorder) saveJournals(saved map[int]int64, force bool) {
	r.mu.Lock()
	all, stalled := append([]*journal{r.own.clone()}, r.copies[:]...), r.stalled
	r.mu.Unlock()
	if stalled { // a write that hangs would keep the process from ending
		return
	}
	var failure error
	for i, j := range all {
		if j == nil || j.Updated == saved[i] || !force && !j.isNewerThan(saved[i]) || !r.opts.Active() {
			continue
		}
		if failure = writeJournal(r.locateFile(i), j); failure != nil {
			break
		}
		saved[i] = j.Updated
	}
	r.mu.Lock()
	known := r.unsaved
	r.unsaved = failure != nil
	r.mu.Unlock()
	if failure != nil && !known {
		r.opts.Logger.Warn("the alarm history cannot be saved; retrying", "error", failure)
	}
}

func writeJournal(path string, j *journal) error {
	data, err := rpc.CBOR.Marshal(j)
	if err != nil {
		return fmt.Errorf("encode journal: %w", err)
	}
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err = durable.WriteFile(path, data); err != nil {
		_ = os.Remove(path + ".new") // on a full disk, Raft needs the space
	}
	return err
}
