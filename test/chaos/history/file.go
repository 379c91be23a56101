package history

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

const (
	extension = ".jsonl"
	// maxLine bounds one event.
	maxLine = 1 << 20
)

// Recorder appends events to the file of one writer. Its methods may be called from any goroutine.
type Recorder struct {
	// Observe, unless nil, sees each event, one at a time. Set it before the first Add.
	Observe func(Event)

	writer string

	mu   sync.Mutex
	file *os.File
	err  error // the first one
}

// NewRecorder opens the file of a writer in dir. A writer that comes back goes on where it ended, behind an empty line.
func NewRecorder(dir, writer string) (*Recorder, error) {
	f, err := os.OpenFile(filepath.Join(dir, writer+extension), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o666)
	if err != nil {
		return nil, fmt.Errorf("open recording: %w", err)
	}
	if at, err := f.Seek(0, io.SeekEnd); err == nil && at > 0 {
		if _, err := f.WriteString("\n\n"); err != nil { // the line before may be half written
			_ = f.Close()
			return nil, fmt.Errorf("begin recording: %w", err)
		}
	}
	return &Recorder{writer: writer, file: f}, nil
}

// Add stamps the event, unless it has a time, and writes it with one call, so that it is in the file when Add returns whatever becomes of the process.
func (r *Recorder) Add(e Event) {
	e.Writer = r.writer
	r.mu.Lock()
	defer r.mu.Unlock()
	if e.At == 0 {
		e.At = Now() // under the lock: the lines of a file are in order
	}
	if r.Observe != nil {
		r.Observe(e)
	}
	line, err := json.Marshal(e)
	if err == nil {
		_, err = r.file.Write(append(line, '\n'))
	}
	if r.err == nil {
		r.err = err
	}
}

// Close closes the file and returns the first error that Add met.
func (r *Recorder) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Join(r.err, r.file.Close())
}

// Read returns the events of every recording in dir, by time.
func Read(dir string) ([]Event, error) {
	names, err := filepath.Glob(filepath.Join(dir, "*"+extension))
	if err != nil {
		return nil, fmt.Errorf("list recordings: %w", err)
	}
	var all []Event
	for _, name := range names {
		events, err := readFile(name)
		if err != nil {
			return nil, err
		}
		all = append(all, events...)
	}
	slices.SortStableFunc(all, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
	return all, nil
}

// readFile reads one recording. A line that is no event is an error, unless an empty line follows it or nothing does: then its writer
// was killed in the middle of it.
func readFile(name string) ([]Event, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("open recording: %w", err)
	}
	defer f.Close()
	var events []Event
	scanner := bufio.NewScanner(f)
	scanner.Buffer(nil, maxLine)
	var broken error
	for n := 1; scanner.Scan(); n++ {
		line := strings.TrimSpace(scanner.Text())
		if line == "" {
			broken = nil
			continue
		}
		if broken != nil {
			return nil, broken
		}
		var e Event
		if err := json.Unmarshal([]byte(line), &e); err != nil {
			broken = fmt.Errorf("read %s, line %d: %w", filepath.Base(name), n, err)
			continue
		}
		events = append(events, e)
	}
	if err := scanner.Err(); err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Base(name), err)
	}
	return events, nil
}
