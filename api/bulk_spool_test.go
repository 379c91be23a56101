package api

import (
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// deadlines counts how often the read deadline is moved.
type deadlines struct {
	*httptest.ResponseRecorder
	moved int
}

func (d *deadlines) SetReadDeadline(time.Time) error {
	d.moved++
	return nil
}

// A long list takes longer to arrive than one piece of it may.
func TestSpoolMovesItsDeadline(t *testing.T) {
	w := &deadlines{ResponseRecorder: httptest.NewRecorder()}
	s, p := (&API{opts: Options{DataDir: t.TempDir()}}).spoolBody(w, strings.NewReader(strings.Repeat("a", 5*spoolPiece)))
	if p != nil || w.moved < 6 {
		t.Fatalf("%v; the deadline was moved %d times", p, w.moved)
	}
	s.close()
}

// Lists share a limit, give their share back, and leave no file.
func TestSpoolsAreBounded(t *testing.T) {
	a := &API{opts: Options{DataDir: t.TempDir()}}
	a.spooled.Store(maxSpooled - 3)
	first, p := a.spoolBody(httptest.NewRecorder(), strings.NewReader("ab"))
	if p != nil {
		t.Fatal(p)
	}
	if _, p := a.spoolBody(httptest.NewRecorder(), strings.NewReader("cd")); p == nil || p.Code != client.CodeOverloaded {
		t.Errorf("over the limit: %v", p)
	}
	first.close()
	if files, err := os.ReadDir(a.opts.DataDir); err != nil || len(files) > 0 || a.spooled.Load() != maxSpooled-3 {
		t.Errorf("files %v, %v, %d bytes counted", files, err, a.spooled.Load())
	}
}
