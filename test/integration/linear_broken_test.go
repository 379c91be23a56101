//go:build integration

package integration

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/linear"
)

// brokenBuilds are mistakes that would break a promise.
var brokenBuilds = []struct {
	name string
	harness.Mistake
}{
	{"strong reads do not ask the leader", harness.Mistake{Dir: "node/peer", Receiver: "Peer", Function: "Barrier", Body: `
	return p.tables.Index(), nil`}},
	{"conditions are not checked", harness.Mistake{Dir: "fsm", Function: "stale", Body: `
	return false`}},
	// An index of 0 is waited for by nobody.
	{"acknowledged before a quorum has it", harness.Mistake{Dir: "node/peer", Receiver: "proposer", Function: "applyHere", Body: `
	f := c.Apply(entry, enqueueWait)
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		res, ok := f.Response().(fsm.Result)
		if err != nil || !ok {
			return fsm.Result{}, errNotProposed
		}
		return res, nil
	case <-time.After(100 * time.Millisecond):
		return fsm.Result{Version: f.Index()}, nil
	}`}},
}

// cutOffs is how often the leader is cut off before a broken build passes for one that nobody would notice.
const cutOffs = 8

// TestBrokenBuildsAreCaught runs builds with a mistake in them through a fault that TestLinearizableProcesses has as well: clients must be able to tell.
func TestBrokenBuildsAreCaught(t *testing.T) {
	t.Parallel()
	for _, b := range brokenBuilds {
		t.Run(b.name, func(t *testing.T) {
			s := newStand(t, standOptions{binary: build(t, b.Mistake)})
			// Many clients, and short of patience: what is wrongly acknowledged is so in the moment before a leader without a quorum gives up.
			s.load.Clients, s.load.Timeout, s.load.Pause = 24, time.Second, 5*time.Millisecond
			s.clusters(s.load.Clusters)
			var v *linear.Violation
			for round := range cutOffs {
				s.anew(round)
				stop := s.work(s.load)
				s.progress(100)
				old := s.leads()
				s.must(s.network.Split([]string{old.name}, harness.LinkBehaviour{Mode: harness.LinkBlackhole}))
				s.leads(old)
				s.progress(20)
				s.recover()
				stop()
				s.must(s.load.ReadAll(s.ctx, s.history))
				err := s.history.Check(judge)
				if errors.As(err, &v) {
					t.Logf("noticed in round %d: %s: %s", round+1, v.Key, v.What)
					return
				}
				t.Logf("round %d: %v; %s", round+1, err, s.history.Summary())
			}
			t.Fatal("not noticed")
		})
	}
}

// build compiles the product with the mistake laid over its file.
func build(t *testing.T, m harness.Mistake) string {
	t.Helper()
	root, dir := filepath.Join("..", ".."), t.TempDir()
	file, err := m.Overlay(root, dir)
	if err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(dir, "turnout")
	begin := time.Now()
	cmd := exec.Command("go", "build", "-trimpath", "-overlay", file, "-o", out, "./cmd/turnout")
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, text)
	}
	t.Logf("built in %s", time.Since(begin).Round(100*time.Millisecond))
	return out
}
