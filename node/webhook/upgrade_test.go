package webhook

import (
	"context"
	"iter"
	"net/http"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit/transittest"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Of three devices that left the old process, one is at the successor, and one at a gateway whose notice was lost.
func TestUpgradeWithoutTheDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, down := newReceiver(), newReceiver()
		down.answer(http.StatusServiceUnavailable)
		old, _ := newWebhook(t, down, func(o *Options) { o.DataDir = t.TempDir() })
		back, _ := proxy.HashDevice("back", "back")
		moved, _ := proxy.HashDevice("moved", "moved")
		var next *Webhook
		next, _ = newWebhook(t, r, func(o *Options) {
			o.Recheck = func(_ context.Context, asked iter.Seq[proxy.Begun]) {
				if slices.Contains(slices.Collect(asked), proxy.Begun{Device: moved}) {
					next.Elsewhere()([]proxy.Begun{{Device: moved, At: 2}})
				}
			}
		})
		next.Connect(sessions{back: true})
		stopOld := run(t, old)
		old.NoteConnections([]connlog.Entry{entry(connlog.Connected, "queued", "w1")}, 0)
		eventually(t, "a failed request", func() bool { return old.Backlog().Failing })
		pair := transittest.Start(t, old, next)
		for _, device := range []string{"back", "moved", "gone"} {
			old.NoteConnections([]connlog.Entry{entry(connlog.Ended, device, "w1")}, 0)
		}
		time.Sleep(2 * old.options.Config.OfflineAfter)
		pair.Finish()
		stopOld()
		if files, _ := os.ReadDir(old.options.DataDir); len(files) > 0 {
			t.Errorf("the old process wrote %v", files)
		}
		stopNext := run(t, next)
		eventually(t, "the events", func() bool { b := next.Backlog(); return b.Done >= 2 && b.Done == b.Last })
		stopNext()
		if got := r.last; len(got) != 2 || got[0].ID != old.epoch+"-1" || got[1].Subject != "gone" || got[1].Type != offline {
			t.Errorf("got %+v", got)
		}
	})
}
