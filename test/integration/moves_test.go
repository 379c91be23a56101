//go:build integration

package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// moveStarted is what "turnout move start" prints.
var moveStarted = regexp.MustCompile(`move (\d+) started: `)

// startMove starts a move by the CLI and returns its number and what was printed.
func (w *world) startMove(args ...string) (id, out string) {
	w.t.Helper()
	out = w.turnout(append([]string{"move", "start"}, args...)...)
	found := moveStarted.FindStringSubmatch(out)
	if found == nil {
		w.t.Fatalf("move start printed %q", out)
	}
	return found[1], out
}

// shows waits until "turnout move show" has all of these texts.
func (w *world) shows(id string, texts ...string) {
	w.t.Helper()
	w.eventually(fmt.Sprintf("move %s to show %q", id, texts), func() (bool, string) {
		out := w.turnout("move", "show", id)
		words := strings.Join(strings.Fields(out), " ")
		for _, text := range texts {
			if !strings.Contains(words, text) {
				return false, out
			}
		}
		return true, ""
	})
}

// TestMoveInWaves is an operator who moves some pumps first, looks after them, and lets the rest follow; some pumps are mosquitto_sub.
func TestMoveInWaves(t *testing.T) {
	t.Parallel()
	const pumps = 20
	w := newWorld(t)
	var list strings.Builder
	list.WriteString("Key;Cluster\r\n") // a spreadsheet wrote it
	for i := range pumps {
		fmt.Fprintf(&list, "pump-%02d;west\r\n", i)
	}
	file := filepath.Join(w.dir, "pumps.csv")
	if err := os.WriteFile(file, []byte(list.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	w.turnout("device", "import", file, "--wait", "all")
	var subs []*listener
	for i := range 4 {
		s := w.listen("-i", fmt.Sprintf("pump-%02d", i), "-t", "news", "-q", "1")
		s.waitFor(w, "SUBACK")
		subs = append(subs, s)
	}

	if out := w.turnout("move", "start", "--from", "west", "--to", "east", "--wave", "10%:1h", "--wave", "50%:2s", "--dry-run"); !strings.Contains(out, "1h0m2s of waits") {
		t.Errorf("the dry run says nothing of the waits:\n%s", out)
	}
	id, _ := w.startMove("--from", "west", "--to", "east", "--wave", "10%:1h", "--wave", "50%:2s")
	w.shows(id, "state waiting", "wave 1 of 2 is over; it goes on at", "progress 2 of 20 moved")
	w.turnout("move", "resume", id) // all is well: no need to wait for an hour
	w.shows(id, "state done", "progress 20 of 20 moved", "connected 4", "arrived 4")
	for _, s := range subs {
		w.eventually("a subscriber to be told in east", func() (bool, string) {
			for _, b := range w.brokers["east"] { // they do not share messages
				if out, err := w.run("mosquitto_pub", "-h", "127.0.0.1", "-p", fmt.Sprint(b.opts.Port), "-t", "news", "-m", "welcome", "-q", "1"); err != nil {
					t.Fatalf("publish: %v %s", err, out)
				}
			}
			return strings.Contains(s.out.String(), "welcome"), s.out.String()
		})
	}
}

// TestMoveInItsWindow has a window that is closed, and one over midnight or not that is open.
func TestMoveInItsWindow(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, id := range []string{"pump-1", "pump-2"} {
		w.turnout("device", "assign", id, "west", "--wait", "all")
	}
	clock := func(from time.Time, hours int) string {
		return from.Add(time.Duration(hours) * time.Hour).UTC().Format("15:00")
	}
	now := time.Now()
	id, out := w.startMove("--from", "west", "--to", "east", "--window", clock(now, 2)+"-"+clock(now, 3))
	opens := "outside its window, which opens at " + clock(now, 2) + " UTC"
	if !strings.Contains(out, opens) {
		t.Errorf("move start does not say when it begins: %s", out)
	}
	w.shows(id, "state waiting", opens, "progress 0 of 2 moved")
	w.turnout("move", "cancel", id)

	id, _ = w.startMove("--from", "west", "--to", "east", "--window", clock(now, -10)+" - "+clock(now, 12))
	w.shows(id, "state done", "progress 2 of 2 moved")
}
