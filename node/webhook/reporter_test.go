package webhook

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/node/directory"
)

func TestWaitingEventsOutliveARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, dir := newReceiver(), t.TempDir()
		start := func() *Webhook {
			w, _ := newWebhook(t, r, func(o *Options) { o.DataDir = dir })
			w.Open()
			return w
		}
		r.answer(http.StatusServiceUnavailable)
		first := start()
		first.ReportDevice(false, &directory.Device{Key: "meter", Rule: "acme", At: 1000})
		run(t, first)()
		r.answer(0)
		stop := run(t, start())
		eventually(t, "the event", func() bool { _, n := r.count(); return n > 0 })
		stop()
		if e := r.last[0]; e.ID != first.epoch+"-1" || e.Type != offline || e.Data.Rule != "acme" || e.Time.Unix() != 1 {
			t.Errorf("got %+v", e)
		}
		if w := start(); len(w.queue) > 0 {
			t.Errorf("delivered events wait again: %v", w.queue)
		}
		if err := os.WriteFile(filepath.Join(dir, queueFile), []byte(`[{"id":`), 0o600); err != nil {
			t.Fatal(err)
		}
		if w := start(); len(w.queue) != 1 || w.queue[0].Type != "turnout.gateway.reset" {
			t.Errorf("after a damaged file: %v", w.queue)
		}
	})
}

func TestOverflowKeepsGatewayEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWebhook(t, newReceiver(), func(o *Options) { o.Config.Buffer = 100 })
		w.ReportGateway(directory.GatewayEvent{Change: directory.GatewayLost})
		for range 150 {
			w.ReportDevice(true, &directory.Device{Key: "meter"})
		}
		if b := w.Backlog(); len(w.queue) != 100 || w.queue[0].Type != "turnout.gateway.lost" || b.Overflows == 0 || b.Room > 0 {
			t.Errorf("%d events, first %s, backlog %+v", len(w.queue), w.queue[0].Type, b)
		}
	})
}
