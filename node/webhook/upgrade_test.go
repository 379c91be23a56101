package webhook

import (
	"context"
	"iter"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit/transittest"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Of three devices that left the old process, one is at the successor, and one at a gateway whose notice was lost.
func TestUpgradeWithoutTheDirectory(t *testing.T) {
	r, down := newReceiver(t), newReceiver(t)
	down.answer(http.StatusServiceUnavailable)
	old, _ := newWebhook(t, down.URL, nil)
	next, _ := newWebhook(t, r.URL, nil)
	old.dataDir = t.TempDir()
	back, _ := proxy.HashDevice("back", "back")
	moved, _ := proxy.HashDevice("moved", "moved")
	next.Connect(sessions{back: true})
	next.recheck = func(_ context.Context, asked iter.Seq[proxy.Begun]) {
		if slices.Contains(slices.Collect(asked), proxy.Begun{Device: moved}) {
			next.Elsewhere()([]proxy.Begun{{Device: moved, At: 2}})
		}
	}
	stopOld := run(t, old)
	old.NoteConnections([]connlog.Entry{entry(connlog.Connected, "queued", "w1")}, 0)
	eventually(t, "a failed request", func() bool { return old.Backlog().Failing })
	pair := transittest.Start(t, old, next)
	for _, device := range []string{"back", "moved", "gone"} {
		old.NoteConnections([]connlog.Entry{entry(connlog.Ended, device, "w1")}, 0)
	}
	old.settle(time.Now().Add(time.Hour))
	pair.Finish()
	stopOld()
	if files, _ := os.ReadDir(old.dataDir); len(files) > 0 {
		t.Errorf("the old process wrote %v", files)
	}
	stopNext := run(t, next)
	eventually(t, "the events", func() bool { b := next.Backlog(); return b.Done >= 2 && b.Done == b.Last })
	stopNext()
	if got := r.last; len(got) != 2 || got[0].ID != old.epoch+"-1" || got[1].Subject != "gone" || got[1].Type != offline {
		t.Errorf("got %+v", got)
	}
}
