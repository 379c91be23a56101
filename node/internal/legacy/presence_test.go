package legacy

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

const offlineAfter = 10 * time.Second

// queue keeps all that is reported.
type queue struct {
	mu     sync.Mutex
	events []report
}

// report is an event. Its kind is "online", "offline", or "gateway." and a change.
type report struct {
	directory.Device
	kind    string
	devices *int
}

func (*queue) On() bool                   { return true }
func (*queue) Attach(*Presence)           {}
func (*queue) IsUpgrading() bool          { return false }
func (*queue) MakeRoom(int) int           { return 0 }
func (*queue) CountDropped(int)           {}
func (*queue) Backlog() directory.Backlog { return directory.Backlog{Room: 100_000} }

func (q *queue) ReportDevice(online bool, d *directory.Device) uint64 {
	return q.add(report{Device: *d, kind: map[bool]string{true: "online", false: "offline"}[online]})
}

func (q *queue) ReportGateway(e directory.GatewayEvent) {
	q.add(report{kind: "gateway." + string(e.Change), devices: e.Devices})
}

func (q *queue) add(r report) uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.events = append(q.events, r)
	return uint64(len(q.events))
}

// sessions are the devices that have one.
type sessions map[proxy.DeviceHash]bool

func (s sessions) HasSession(d proxy.DeviceHash) bool { return s[d] }

// newPresence returns the Presence of gateway 1-1, and its queue.
func newPresence() (*Presence, *queue) {
	q := &queue{}
	return NewPresence(PresenceOptions{
		Self: func() string { return "1-1" }, Name: "gw-1", OfflineAfter: offlineAfter, Queue: q, Sessions: sessions{}, Fleet: &fleet{},
		Pass: func(context.Context, []byte) error { return nil }, SayFarewell: func(context.Context) {}, Logger: slog.New(slog.DiscardHandler),
	}), q
}

func entry(what connlog.Event, device, node string) connlog.Entry {
	return connlog.Entry{Event: what, Key: device, ClientID: device, Cluster: "west", Node: node, Reason: "accepted", Last: time.Unix(1000, 0), Begun: 1}
}

// TestPresence goes through the ways in which a device leaves and comes back.
func TestPresence(t *testing.T) {
	here, _ := proxy.HashDevice("stays", "stays")
	moved, _ := proxy.HashDevice("moves", "moves")
	for name, c := range map[string]struct {
		device string
		then   func(p *Presence)
		want   []string
	}{
		"leaves":                {"goes", func(*Presence) {}, []string{"online w1", "offline w1"}},
		"returns":               {"back", func(p *Presence) { p.NoteConnections([]connlog.Entry{entry(connlog.Connected, "back", "w1")}, 0) }, []string{"online w1"}},
		"returns to a new node": {"back", func(p *Presence) { p.NoteConnections([]connlog.Entry{entry(connlog.Connected, "back", "w2")}, 0) }, []string{"online w1", "online w2"}},
		"was back before":       {"stays", func(*Presence) {}, []string{"online w1"}},
		"moves away":            {"moves", func(p *Presence) { p.Elsewhere()([]proxy.Begun{{Device: moved, At: 2}}) }, []string{"online w1"}},
		"came from elsewhere":   {"moves", func(p *Presence) { p.Elsewhere()([]proxy.Begun{{Device: moved}}) }, []string{"online w1", "offline w1"}},
		"moves to and fro": {"moves", func(p *Presence) {
			p.Elsewhere()([]proxy.Begun{{Device: moved, At: 2}})
			back, gone := entry(connlog.Connected, "moves", "w1"), entry(connlog.Ended, "moves", "w1")
			back.Begun, gone.Begun = 3, 3
			p.NoteConnections([]connlog.Entry{back, gone}, 0)
		}, []string{"online w1", "offline w1"}},
		"leaves twice": {"goes", func(p *Presence) {
			p.NoteConnections([]connlog.Entry{entry(connlog.Connected, "goes", "w1"), entry(connlog.Ended, "goes", "w1")}, 0)
		}, []string{"online w1", "offline w1"}},
	} {
		t.Run(name, func(t *testing.T) {
			p, q := newPresence()
			p.options.Sessions = sessions{here: true}
			p.NoteConnections([]connlog.Entry{entry(connlog.Connected, c.device, "w1"), entry(connlog.Refused, c.device, ""), entry(connlog.Ended, c.device, "w1")}, 0)
			c.then(p)
			p.reportOffline(time.Now().Add(offlineAfter / 2))
			p.reportOffline(time.Now().Add(offlineAfter + time.Second))
			var got []string
			for _, e := range q.events {
				got = append(got, e.kind+" "+string(e.Node))
			}
			if d := cmp.Diff(c.want, got); d != "" {
				t.Error(d)
			}
		})
	}
}

// TestStoppingGatewayPassesDepartures: another gateway reports the devices that left a gateway before it stopped.
func TestStoppingGatewayPassesDepartures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next, q := newPresence()
		next.options.Name = "gw-2"
		last, _ := proxy.HashDevice("d0", "d0") // its session on gw-1 began just now
		moved, _ := proxy.HashDevice("moved", "moved")
		next.Elsewhere()([]proxy.Begun{{Device: last, At: 1}, {Device: moved, At: 2}})
		p, _ := newPresence()
		p.options.Pass = func(_ context.Context, list []byte) error { return next.TakeOver(list) }
		ctx, stop := context.WithCancel(t.Context())
		go p.Run(ctx)
		const devices = 2500
		for i := range devices {
			p.NoteConnections([]connlog.Entry{entry(connlog.Ended, fmt.Sprint("d", i), "w1")}, 0)
		}
		p.NoteConnections([]connlog.Entry{entry(connlog.Ended, "moved", "w1")}, 0)
		stop()
		synctest.Wait()
		next.reportOffline(time.Now().Add(time.Minute))
		if len(q.events) != devices || q.events[0].GatewayName != "gw-1" || q.events[0].Key != "d0" {
			t.Errorf("%d devices, the first %+v", len(q.events), q.events[:min(1, len(q.events))])
		}
	})
}

// TestGatewaysStopTogether: a gateway that has passed on its own devices takes no others, so that they are passed to a gateway that goes on. Meanwhile a
// device comes back.
func TestGatewaysStopTogether(t *testing.T) {
	p, _ := newPresence()
	var list []byte
	back := make(chan struct{})
	p.options.Pass = func(_ context.Context, part []byte) error {
		if list == nil {
			go func() {
				p.NoteConnections([]connlog.Entry{entry(connlog.Connected, "last", "w1")}, 0)
				back <- struct{}{}
			}()
		}
		list = part
		return nil
	}
	for i := range maxPassed {
		p.NoteConnections([]connlog.Entry{entry(connlog.Ended, fmt.Sprint("d", i), "w1")}, 0)
	}
	p.NoteConnections([]connlog.Entry{entry(connlog.Ended, "last", "w1")}, 0)
	p.passDepartures(t.Context())
	<-back
	if err := p.TakeOver(list); err == nil {
		t.Error("devices are handed to a gateway that has stopped")
	}
}

// TestDirectoryTakesOver is the end of an upgrade, with notes that were still on their way.
func TestDirectoryTakesOver(t *testing.T) {
	p, q := newPresence()
	p.NoteConnections([]connlog.Entry{entry(connlog.Ended, "before", "w1")}, 0)
	var adopted []directory.Departure
	p.UseDirectory(func(list []directory.Departure) bool { adopted = append(adopted, list...); return true })
	after := entry(connlog.Connected, "after", "w1")
	after.Last = time.Now().Add(time.Second)
	p.NoteConnections([]connlog.Entry{entry(connlog.Ended, "on-its-way", "w1"), after}, 0)
	p.reportOffline(time.Now().Add(time.Hour))
	if len(adopted) != 2 || len(q.events) > 0 {
		t.Errorf("adopted %v, queued %v", adopted, q.events)
	}
}
