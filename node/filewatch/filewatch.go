// Package filewatch reads files again when they were replaced, so that renewed certificates and tokens need neither a restart nor a signal.
//
// The parts of a gateway name their files through a Source, with the function that reads them. A Watcher looks at the files from time to time
// and calls that function for those that changed. It compares what the system says about a file and never opens one, so a reference to a
// pipe or a device does not block it. It follows symbolic links: a Kubernetes Secret changes when its link ..data leads to another directory.
package filewatch

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// Interval is how often a gateway looks at its files.
const Interval = 5 * time.Second

// Source calls each for every set of files that is read together, such as a certificate and its key. what names the set in the log. reload
// reads the files; after an error, which names the file, the values from before must stay in use.
type Source func(each func(what string, reload func() error, paths ...string))

// Watcher reloads files that changed. One goroutine may use it.
type Watcher struct {
	log     *slog.Logger
	sources []Source
	sets    map[string]*set
}

// set is what is known about one set of files.
type set struct {
	loaded  State  // of the files that were read last; nil after a failure, so that the next look tries again
	failure string // of the last reload
	logged  bool   // the failure is in the log
}

// New returns a Watcher. Sources are asked at every look, so they may name other files each time.
func New(log *slog.Logger, sources ...Source) *Watcher {
	return &Watcher{log: log, sources: sources, sets: map[string]*set{}}
}

// Run looks at the files every so often, until ctx ends, and calls looked after each time.
func (w *Watcher) Run(ctx context.Context, every time.Duration, looked func()) {
	for {
		select {
		case <-time.After(sleep.UntilRound(every)):
			w.Look()
			looked()
		case <-ctx.Done():
			return
		}
	}
}

// Look reloads each set that changed since it was read. A set that it sees for the first time is reloaded too: its files may have changed
// between their first reading and now.
func (w *Watcher) Look() {
	seen := make(map[string]bool, len(w.sets))
	for _, source := range w.sources {
		source(func(what string, reload func() error, paths ...string) {
			key := what + "\x00" + strings.Join(paths, "\x00")
			seen[key] = true
			w.look(key, what, reload, paths)
		})
	}
	for key := range w.sets {
		if !seen[key] {
			delete(w.sets, key)
		}
	}
}

// Failures says of each set that cannot be read since it changed what it is and why, in order. The values from before are in use.
func (w *Watcher) Failures() (out []string) {
	for key, s := range w.sets {
		if s.logged {
			what, _, _ := strings.Cut(key, "\x00")
			out = append(out, what+": "+strings.TrimPrefix(s.failure, what+": "))
		}
	}
	slices.Sort(out)
	return out
}

func (w *Watcher) look(key, what string, reload func() error, paths []string) {
	s, known := w.sets[key]
	if !known {
		s = &set{}
		w.sets[key] = s
	}
	now := Look(paths...) // before reading: a change while reading is seen next time
	if s.loaded.Same(now) {
		return
	}
	s.loaded = nil
	if err := reload(); err != nil {
		w.failed(s, what, err)
		return
	}
	s.loaded = now
	if known {
		w.log.Info("changed files read", "what", what, "files", paths)
	}
	s.failure, s.logged = "", false
}

// failed logs a failure once, and not before it happened twice in a row: while a certificate and its key are being replaced one after the
// other, they do not fit.
func (w *Watcher) failed(s *set, what string, err error) {
	if s.failure != err.Error() {
		s.failure, s.logged = err.Error(), false
		return
	}
	if !s.logged {
		s.logged = true
		w.log.Error("changed files cannot be used; the old ones stay in use", "what", what, "error", err)
	}
}

// State is what the system says about some files. A file that is missing is nil.
type State []os.FileInfo

// Look returns the present state of files.
func Look(paths ...string) State {
	s := make(State, len(paths))
	for i, path := range paths {
		if info, err := os.Stat(path); err == nil {
			s[i] = info
		}
	}
	return s
}

// Same reports whether no file was replaced or written between two looks. Missing files are never the same.
func (s State) Same(now State) bool {
	return slices.EqualFunc(s, now, func(a, b os.FileInfo) bool {
		return a != nil && b != nil && os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
	})
}
