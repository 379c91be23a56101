package legacy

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

// fleet has gateways 0-1 to 3-1. The Presence of the tests is that of 1-1, so it watches 0-1.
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
		then func(f *fleet, p *Presence, look func())
		want []string
	}{
		"nobody returns": {func(f *fleet, _ *Presence, _ func()) { f.alive = all[1:] }, []string{lost, "offline a", "offline b", "offline c", "offline d"}},
		"some return elsewhere": {func(f *fleet, p *Presence, look func()) {
			p.Elsewhere()([]proxy.Begun{{Device: hash("a"), At: 2}, {Device: hash("b")}}) // b was elsewhere before
			f.alive = all[1:]
			look()
			p.Elsewhere()([]proxy.Begun{{Device: hash("c"), At: 2}})
			back := entry(connlog.Connected, "d", "w1")
			back.Begun = 2
			p.NoteConnections([]connlog.Entry{back}, 0)
		}, []string{"gateway.lost 3", "online d", "offline b"}},
		"some had left, and one had come": {func(f *fleet, _ *Presence, look func()) {
			f.news = []connlog.Entry{entry(connlog.Ended, "a", "w1"), entry(connlog.Ended, "b", "w1"), entry(connlog.Connected, "e", "w1")}
			look()
			f.alive = all[1:]
		}, []string{"gateway.lost 3", "offline c", "offline d", "offline e"}},
		"starts again at once": {func(f *fleet, _ *Presence, _ func()) { f.sessions = f.sessions[:0]; f.restarts++ }, []string{lost, "offline a", "offline b", "offline c", "offline d"}},
		"had said that it stops": {func(f *fleet, p *Presence, look func()) {
			p.Farewell("0-1")
			look()
			f.alive = all[1:]
		}, nil},
		"stops and starts at once": {func(f *fleet, p *Presence, _ func()) { p.Farewell("0-1"); f.restarts++ }, nil},
		"was only cut off": {func(f *fleet, _ *Presence, look func()) {
			f.alive = all[1:]
			look()
			f.alive = all
			look()
		}, []string{lost, "gateway.back"}},
		"another gateway crashes":               {func(f *fleet, _ *Presence, _ func()) { f.alive = []string{"0-1", "1-1", "2-1"} }, nil},
		"fails together with the one before it": {func(f *fleet, _ *Presence, _ func()) { f.alive = []string{"1-1", "2-1"} }, []string{"gateway.lost", lost, "offline a", "offline b", "offline c", "offline d"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, q := newPresence()
			f := &fleet{alive: all}
			for _, d := range []string{"a", "b", "c", "d"} {
				f.sessions = append(f.sessions, entry(connlog.Connected, d, "w1"))
			}
			p.options.Fleet = f
			look := func() { p.watchNeighbour(t.Context()) }
			look()
			c.then(f, p, look)
			look()
			p.reportOffline(time.Now().Add(offlineAfter / 2))
			p.reportOffline(time.Now().Add(offlineAfter + time.Second))
			var got []string
			for _, e := range q.events {
				text := e.kind
				if e.Key != "" {
					text += " " + string(e.Key)
				} else if e.devices != nil {
					text += fmt.Sprint(" ", *e.devices)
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

// TestLostNews has the sessions listed again.
func TestLostNews(t *testing.T) {
	p, _ := newPresence()
	f := &fleet{alive: []string{"0-1", "1-1"}, sessions: []connlog.Entry{entry(connlog.Connected, "a", "w1")}}
	p.options.Fleet = f
	p.watchNeighbour(t.Context())
	f.sessions = []connlog.Entry{entry(connlog.Connected, "b", "w2")}
	f.missed = true
	p.watched.listed = time.Time{}
	p.watchNeighbour(t.Context())
	if len(p.watched.sessions) != 1 || f.listed != 2 || p.watched.places[0].node != "w2" {
		t.Errorf("%d listings, sessions %v", f.listed, p.watched.sessions)
	}
}
