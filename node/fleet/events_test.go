package fleet

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// reader follows the events of a town and writes them down in a few words.
type reader struct {
	words []string
	ids   []string // after each of words
	last  string   // position
	wait  time.Duration
	end   context.CancelFunc
}

func follow(t *testing.T, f *Fleet, q api.EventQuery, wait time.Duration) *reader {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	r := &reader{wait: wait}
	r.end = func() { cancel(); <-ended }
	go func() {
		defer close(ended)
		f.FollowEvents(ctx, q, r.take)
	}()
	return r
}

func (r *reader) take(events []client.Event, position string) error {
	time.Sleep(r.wait) // on the clock of the test
	for _, e := range events {
		r.words = append(r.words, strings.TrimSpace(fmt.Sprintln(e.Type, e.State, e.Key, e.Reason, e.Gateway, e.Node, e.Count)))
		r.ids = append(r.ids, e.ID)
	}
	r.last = position
	return nil
}

// expect compares the events of the last seconds, in any order: those of different gateways may overtake each other.
func (r *reader) expect(t *testing.T, want ...string) {
	t.Helper()
	time.Sleep(3 * time.Second) // on the clock of the test
	synctest.Wait()
	slices.Sort(want)
	slices.Sort(r.words)
	if d := cmp.Diff(want, r.words); d != "" {
		t.Error(d)
	}
	r.words, r.ids = nil, nil
}

func refused(keys ...string) (batch []connlog.Entry) {
	for _, key := range keys {
		batch = append(batch, connlog.Entry{Event: connlog.Refused, Key: key, Reason: "blocked", Cluster: "one", Source: netip.MustParseAddrPort("192.0.2.1:5000"), Last: time.Now()})
	}
	return batch
}

// TestEventsOfAll follows three gateways through one of them, loses the connection, and goes on at another one.
func TestEventsOfAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c")
		w.setDead("c", peer.ErrUnreachable)
		w.apply(t, &fsm.RaiseFeatures{Level: fsm.FeaturesSecond})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var full atomic.Bool
		w.of("b").TellAlarms(func() (on []peer.Alarm) {
			if full.Load() {
				on = append(on, peer.Alarm{Name: "disk_full", Text: "no space"})
			}
			return on
		})
		for _, f := range w.parts {
			go f.RunEvents(ctx)
		}
		synctest.Wait()
		w.of("b").NoteConnections(refused("before"), 0) // nobody asked yet
		r := follow(t, w.of("a"), api.EventQuery{}, 0)
		r.expect(t, "gateway missing   c  0")
		if r.last == "" {
			t.Fatal("no position before the first event")
		}
		w.setDead("c", nil)
		w.of("a").NoteConnections(refused("m1"), 0)
		full.Store(true)
		r.expect(t, "refused  m1 blocked a  0", "gateway back   c  0", "alarm on  disk_full b  0")
		r.end()
		position, err := api.ParseEventPosition(r.last)
		if err != nil {
			t.Fatal(err)
		}
		w.of("b").NoteConnections(refused("m2", "m3"), 0)
		w.apply(t, &fsm.UpdateNodes{Cluster: "one", Upsert: []fsm.NodeChange{{Name: "n", Address: "127.0.0.1:1883", State: fsm.NodeDown}}})
		west := fsm.ClusterName("one")
		w.apply(t, &fsm.Recorded{Author: fsm.Author{Token: "ops", Millis: 1}, Command: &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "m9", Cluster: &west}}}})
		w.apply(t, &fsm.RemoveGateway{ID: "a"})
		synctest.Wait()
		r = follow(t, w.of("c"), api.EventQuery{After: position}, 0)
		defer r.end()
		time.Sleep(3 * time.Second)
		synctest.Wait()
		got := strings.Join(r.words, "\n")
		for _, want := range []string{"refused  m2 blocked b  0", "refused  m3 blocked b  0", "gateway left   a  0", "change", "n 0"} {
			if strings.Count(got, want) != 1 {
				t.Errorf("no %q in\n%s", want, got)
			}
		}
		if len(r.words) != 5 {
			t.Errorf("got\n%s", got)
		}
		if id, err := api.ParseEventPosition(r.ids[0]); err != nil || id.String() != r.ids[0] {
			t.Errorf("id %q: %v", r.ids[0], err)
		}
	})
}

// TestEventsFiltered has the gateways choose.
func TestEventsFiltered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b")
		r := follow(t, w.of("a"), api.EventQuery{Types: []string{"refused"}, ConnectionQuery: api.ConnectionQuery{Device: "m2", Cluster: "one"}}, 0)
		defer r.end()
		r.expect(t)
		w.of("b").NoteConnections(append(refused("m1", "m2"), connlog.Entry{Event: connlog.Connected, Key: "m2", Cluster: "one"}), 0)
		r.expect(t, "refused  m2 blocked b  0")
	})
}

// TestSlowReader takes a second for each page, and learns how many events it has missed.
func TestSlowReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a")
		got, missed := 0, uint64(0)
		r := follow(t, w.of("a"), api.EventQuery{}, time.Second)
		r.expect(t)
		const batches, each = 400, 256
		keys := make([]string, each)
		for range batches {
			w.of("a").NoteConnections(refused(keys...), 0)
		}
		w.of("a").NoteConnections(refused("last"), 7)
		time.Sleep(5 * time.Minute)
		r.end()
		for _, word := range r.words {
			var n uint64
			if count, ok := strings.CutPrefix(word, "missed"); ok {
				if _, err := fmt.Sscan(count[strings.LastIndexByte(count, ' '):], &n); err != nil {
					t.Fatal(err)
				}
				missed += n
				continue
			}
			got++
		}
		if got == 0 || missed <= 7 || got+int(missed) != batches*each+1+7 {
			t.Errorf("%d events and %d missed, want %d", got, missed, batches*each+1+7)
		}
	})
}

func TestEventPositions(t *testing.T) {
	p := api.EventPosition{api.EventsOfTables: 7, api.EventsOf("a"): 1 << 60}
	got, err := api.ParseEventPosition(p.String())
	if d := cmp.Diff(p, got); d != "" || err != nil {
		t.Errorf("%v\n%s", err, d)
	}
	for _, wrong := range []string{"!", "AAAA", "AAAAAA", p.String()[:9]} {
		if p, err := api.ParseEventPosition(wrong); err == nil {
			t.Errorf("%q is %v", wrong, p)
		}
	}
}
