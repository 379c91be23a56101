package webhook

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// fleet has gateways 0-1 to 3-1. The webhook of the tests is that of 1-1, so it watches 0-1.
type fleet struct {
	alive    []string
	sessions []connlog.Entry // of 0-1
	news     []connlog.Entry // since they were listed
	missed   bool            // others were before these
	restarts uint64
	listed   int
}

func (f *fleet) Gateways() (list []Neighbour, ok bool) {
	for i := range 4 {
		id := fmt.Sprint(i, "-1")
		list = append(list, Neighbour{ID: id, Name: "gw-" + id, Alive: slices.Contains(f.alive, id)})
	}
	return list, true
}

func (f *fleet) FollowDevices(_ context.Context, _ string, after uint64) (News, error) {
	position := 1 + f.restarts
	n := News{Last: position, Restarted: after != 0 && after != position, Gap: f.missed, Entries: f.news}
	f.news, f.missed = nil, false
	return n, nil
}

func (f *fleet) EachSession(_ context.Context, _ string, each func(*connlog.Entry)) error {
	f.listed++
	for i := range f.sessions {
		each(&f.sessions[i])
	}
	return nil
}

// TestCrash ends the gateway 0-1 in several ways. Four devices have a session there.
func TestCrash(t *testing.T) {
	hash := func(device string) proxy.DeviceHash { d, _ := proxy.HashDevice(device, device); return d }
	all := []string{"0-1", "1-1", "2-1", "3-1"}
	const lost = "gateway.lost 4"
	for name, c := range map[string]struct {
		then func(f *fleet, w *Webhook, look func())
		want []string
	}{
		"nobody returns": {func(f *fleet, _ *Webhook, _ func()) { f.alive = all[1:] }, []string{lost, "offline a", "offline b", "offline c", "offline d"}},
		"some return elsewhere": {func(f *fleet, w *Webhook, look func()) {
			w.Elsewhere()([]proxy.Begun{{Device: hash("a"), At: 2}, {Device: hash("b")}}) // b was elsewhere before
			f.alive = all[1:]
			look()
			w.Elsewhere()([]proxy.Begun{{Device: hash("c"), At: 2}})
			back := entry(connlog.Connected, "d", "w1")
			back.Begun = 2
			w.NoteConnections([]connlog.Entry{back}, 0)
		}, []string{"gateway.lost 3", "online d", "offline b"}},
		"some had left, and one had come": {func(f *fleet, _ *Webhook, look func()) {
			f.news = []connlog.Entry{entry(connlog.Ended, "a", "w1"), entry(connlog.Ended, "b", "w1"), entry(connlog.Connected, "e", "w1")}
			look()
			f.alive = all[1:]
		}, []string{"gateway.lost 3", "offline c", "offline d", "offline e"}},
		"starts again at once": {func(f *fleet, _ *Webhook, _ func()) { f.sessions = f.sessions[:0]; f.restarts++ }, []string{lost, "offline a", "offline b", "offline c", "offline d"}},
		"had said that it stops": {func(f *fleet, w *Webhook, look func()) {
			w.Farewell("0-1")
			look()
			f.alive = all[1:]
		}, nil},
		"stops and starts at once": {func(f *fleet, w *Webhook, _ func()) { w.Farewell("0-1"); f.restarts++ }, nil},
		"was only cut off": {func(f *fleet, _ *Webhook, look func()) {
			f.alive = all[1:]
			look()
			f.alive = all
			look()
		}, []string{lost, "gateway.back"}},
		"another gateway crashes":               {func(f *fleet, _ *Webhook, _ func()) { f.alive = []string{"0-1", "1-1", "2-1"} }, nil},
		"fails together with the one before it": {func(f *fleet, _ *Webhook, _ func()) { f.alive = []string{"1-1", "2-1"} }, []string{"gateway.lost", lost, "offline a", "offline b", "offline c", "offline d"}},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := newWebhook(t, "http://127.0.0.1:1", nil)
			f := &fleet{alive: all}
			for _, d := range []string{"a", "b", "c", "d"} {
				f.sessions = append(f.sessions, entry(connlog.Connected, d, "w1"))
			}
			w.fleet = f
			look := func() { w.lookAround(t.Context(), time.Now()) }
			look()
			c.then(f, w, look)
			look()
			w.settle(time.Now().Add(w.config.OfflineAfter / 2))
			w.settle(time.Now().Add(w.config.OfflineAfter + time.Second))
			var got []string
			for _, e := range w.queue {
				text := strings.TrimPrefix(strings.TrimPrefix(e.kind, "turnout."), "device.")
				if e.about == nil {
					text += " " + e.key
				} else if e.about.Devices != nil {
					text += fmt.Sprint(" ", *e.about.Devices)
				}
				got = append(got, text)
			}
			slices.SortStableFunc(got, func(a, b string) int { // devices come in any order
				if strings.HasPrefix(a, "offline") && strings.HasPrefix(b, "offline") {
					return strings.Compare(a, b)
				}
				return 0
			})
			if name == "fails together with the one before it" {
				slices.Sort(got[:2])
			}
			if d := cmp.Diff(c.want, got); d != "" {
				t.Error(d)
			}
		})
	}
}

// TestManyDevicesOfACrash are reported as the receiver takes them, and none is dropped.
func TestManyDevicesOfACrash(t *testing.T) {
	w, _ := newWebhook(t, "http://127.0.0.1:1", func(c *Config) { c.Buffer = 1000 })
	f := &fleet{alive: []string{"0-1", "1-1"}}
	const devices = 3000
	for i := range devices {
		f.sessions = append(f.sessions, entry(connlog.Connected, fmt.Sprint("d", i), "w1"))
	}
	w.fleet = f
	w.lookAround(t.Context(), time.Now())
	f.alive = f.alive[1:]
	w.lookAround(t.Context(), time.Now())
	reported := map[string]bool{}
	for i := 0; len(w.watched.crashed) > 0 && i < devices; i++ {
		w.settle(time.Now().Add(time.Minute))
		for batch := w.takeBatch(100); len(batch) > 0; batch = w.takeBatch(100) {
			for _, e := range batch {
				reported[e.key] = true
			}
			w.sending = 0
		}
	}
	delete(reported, "") // about the gateway
	if len(reported) != devices || w.dropped > 0 {
		t.Errorf("%d devices were reported, and %d events dropped", len(reported), w.dropped)
	}
}

// TestLostNews has the sessions listed again.
func TestLostNews(t *testing.T) {
	w, _ := newWebhook(t, "http://127.0.0.1:1", nil)
	f := &fleet{alive: []string{"0-1", "1-1"}, sessions: []connlog.Entry{entry(connlog.Connected, "a", "w1")}}
	w.fleet = f
	w.lookAround(t.Context(), time.Now())
	f.sessions = []connlog.Entry{entry(connlog.Connected, "b", "w2")}
	f.missed = true
	w.watched.ward.listed = time.Time{}
	w.lookAround(t.Context(), time.Now())
	if len(w.watched.ward.sessions) != 1 || f.listed != 2 || w.watched.ward.places[0].node != "w2" {
		t.Errorf("%d listings, sessions %v", f.listed, w.watched.ward.sessions)
	}
}
