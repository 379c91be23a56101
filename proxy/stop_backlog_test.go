package proxy

import (
	"context"
	"errors"
	"testing"
	"time"
)

func TestDrainWaitsForALoopThatIsBehind(t *testing.T) {
	t.Parallel()
	w, _ := oneCluster(t, testConfig())
	c := w.connect(packet3("a"), accept3)
	eventually(t, "the session", func() bool { return w.gw.sessions.Len() == 1 })
	w.gw.stopAccepting() // it needs the loops
	for s := range w.gw.sessions.Scan(0, true) {
		blocked, release := make(chan struct{}), make(chan struct{})
		s.Loop().Post(func() { close(blocked); <-release })
		<-blocked
		for range 1000 {
			s.Loop().Post(func() {})
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if err := w.gw.Drain(ctx, 0, ""); !errors.Is(err, context.DeadlineExceeded) || s.Closing() {
			t.Errorf("error %v; ending posted: %t", err, s.Closing())
		}
		cancel()
		close(release)
	}
	if err := w.gw.Drain(t.Context(), 0, ""); err != nil {
		t.Fatal(err)
	}
	expectClosed(t, c)
}
