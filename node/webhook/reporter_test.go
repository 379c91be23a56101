package webhook

import (
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

func TestWaitingEventsOutliveARestart(t *testing.T) {
	t.Parallel()
	r, dir := newReceiver(t), t.TempDir()
	start := func() *Webhook {
		w, _ := newWebhook(t, r.URL, nil)
		w.dataDir = dir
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
	if w := start(); len(w.queue) != 1 || w.queue[0].kind != "turnout.gateway.reset" {
		t.Errorf("after a damaged file: %v", w.queue)
	}
}

func TestOverflowKeepsGatewayEvents(t *testing.T) {
	w, _ := newWebhook(t, newReceiver(t).URL, func(c *Config) { c.Buffer = 100 })
	w.ReportGateway(directory.GatewayEvent{Change: directory.GatewayLost})
	for range 150 {
		w.ReportDevice(true, &directory.Device{Key: "meter"})
	}
	if b := w.Backlog(); len(w.queue) != 100 || w.queue[0].kind != gatewayLost || b.Overflows == 0 || b.Room > 0 {
		t.Errorf("%d events, first %s, backlog %+v", len(w.queue), w.queue[0].kind, b)
	}
}

// TestDirectoryTakesOver is the end of an upgrade, with notes that were still on their way.
func TestDirectoryTakesOver(t *testing.T) {
	w, _ := newWebhook(t, newReceiver(t).URL, nil)
	w.NoteConnections([]connlog.Entry{entry(connlog.Ended, "before", "w1")}, 0)
	var adopted []directory.Departure
	w.UseDirectory(func(list []directory.Departure) bool { adopted = append(adopted, list...); return true })
	after := entry(connlog.Connected, "after", "w1")
	after.Last = time.Now().Add(time.Second)
	w.NoteConnections([]connlog.Entry{entry(connlog.Ended, "on-its-way", "w1"), after}, 0)
	w.settle(time.Now().Add(time.Hour))
	if len(adopted) != 2 || len(w.queue) > 0 {
		t.Errorf("adopted %v, queued %v", adopted, w.queue)
	}
}
