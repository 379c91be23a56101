package api

import (
	"errors"
	"io"
	"net/http"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

const (
	// maxList limits a list that is checked before anything is written. Ten million devices take half of it.
	maxList = 1 << 30
	// maxSpooled limits all such lists together.
	maxSpooled = 2 * maxList
	// spoolPiece is how many bytes have bodyTimeout to arrive.
	spoolPiece = 32 << 10
)

// spool is the body of a request in a temporary file, so that it can be read more than once.
type spool struct {
	file  *os.File
	size  int64
	total *atomic.Int64 // bytes of all spools
}

// spoolBody stores a body. The caller closes the result.
func (a *API) spoolBody(w http.ResponseWriter, body io.Reader) (*spool, *problem) {
	// In a container, the temporary directory is often small or read-only.
	file, err := os.CreateTemp(a.opts.DataDir, "turnout-import-*")
	if err != nil {
		return nil, storageProblem(err)
	}
	_ = os.Remove(file.Name()) // now, so that a crash leaves nothing behind
	s := &spool{file: file, total: &a.spooled}
	if p := s.copyBody(w, body); p != nil {
		s.close()
		return nil, p
	}
	return s, nil
}

func (s *spool) copyBody(w http.ResponseWriter, body io.Reader) *problem {
	for {
		setReadDeadline(w, deadline(bodyTimeout))
		n, err := io.CopyN(s.file, body, spoolPiece)
		s.size += n
		switch total := s.total.Add(n); {
		case s.size > maxList:
			return tooLarge("body", maxList)
		case total > maxSpooled:
			return tooManyImports()
		case errors.Is(err, io.EOF):
			setReadDeadline(w, time.Time{})
			return nil
		case errors.As(err, new(*os.PathError)):
			return storageProblem(err)
		case err != nil:
			return readProblem(err, "body", 0)
		case !s.leavesRoom(total):
			return storageProblem(syscall.ENOSPC)
		}
	}
}

// leavesRoom reports whether the disk has that many bytes free. Raft's log shares it, and must take the lists next.
func (s *spool) leavesRoom(bytes int64) bool {
	var disk syscall.Statfs_t
	return syscall.Fstatfs(int(s.file.Fd()), &disk) != nil || int64(disk.Bavail)*int64(disk.Bsize) > bytes
}

// newReader returns the body from its start.
func (s *spool) newReader() io.ReadSeeker { return io.NewSectionReader(s.file, 0, s.size) }

func (s *spool) close() {
	_ = s.file.Close()
	s.total.Add(-s.size)
}

// storageProblem gives the cause of a file's error without its path, which means nothing to a client.
func storageProblem(err error) *problem {
	var p *os.PathError
	if errors.As(err, &p) {
		err = p.Err
	}
	return newProblem(http.StatusInsufficientStorage, client.CodeInternal,
		"the gateway cannot store the list: "+err.Error())
}

func tooManyImports() *problem {
	return newProblem(http.StatusServiceUnavailable, client.CodeOverloaded,
		"too many imports at once; nothing was written").with("Retry-After", "5")
}
