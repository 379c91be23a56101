package retained

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

var pump = fsm.SessionOwner{Key: "pump"}

// finishCopy runs a copy while a broker is down, and notes its outcomes as a gateway does. 0 is no broker.
func (w *world) finishCopy(from, to, down int) Report {
	c := w.newCopy("pump", from, to)
	if !c.arriving {
		c.NoteSwitch()
	}
	r := c.Run(w.t.Context(), unreachable{w.store, down})
	changes := []fsm.SessionChange{{Owner: pump, At: placeOf(to), Connect: true}}
	for i, outcome := range r.Outcomes {
		changes = append(changes, fsm.SessionChange{Owner: pump, Left: c.Sources[i], Retained: outcome})
		if outcome == fsm.RetainedFailed {
			changes[i+1].Outdated = r.Outdated
		}
	}
	w.Write(&fsm.NoteSessions{Changes: changes})
	return r
}

func (w *world) wantOutcome(want fsm.RetainedOutcome) {
	w.t.Helper()
	s := w.StoredSession(pump.Key, pump.Tenant)
	if _, got := s.Outcome(); got != want {
		w.t.Fatalf("the move reports %v, want %v", got, want)
	}
}

func TestSecondMoveRemembersAFailedCopy(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"changed": "1", "kept": "1"})
		w.finishCopy(west, east, west)
		w.setValues(east, values{"changed": "2"})
		w.Assign("pump", "north")
		w.finishCopy(east, north, west)
		w.wantValues(north, values{"changed": "2"})
		w.wantOutcome(fsm.RetainedFailed)
		w.finishCopy(west, north, 0)
		w.wantValues(north, values{"changed": "2", "kept": "1"})
		w.wantOutcome(fsm.RetainedCopied)
	})
}

// A move out of a cluster that does not carry sessions makes no copy, so the new broker has no record of the arrival.
func TestValueFromAnUnrecordedStayIsTheLatest(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(east, values{"config": "1", "state": "1"})
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{Owner: pump, At: placeOf(east), Connect: true}}})
		w.finishCopy(east, west, 0)
		w.setValues(west, values{"state": "2"})
		time.Sleep(time.Second)
		w.Write(&fsm.RemoveDevices{Keys: []fsm.DeviceKey{pump.Key}}) // the tables forget the session
		w.Bind(pump.Key, "east", "n")
		w.setValues(east, values{"state": "3"})
		w.finishCopy(east, west, 0)
		w.wantValues(west, values{"config": "1", "state": "3"})
	})
}

// The device gave up its first CONNECT, so two gateways copied at once. Each broker kept the record of another one.
func TestChangeAfterOverlappingCopiesIsTheLatest(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"config": "1"})
		w.newCopy("pump", west, east).Run(w.t.Context(), w.store)
		first := w.brokers[east].listValues(nameRecord(pump.Key))
		for _, b := range []*fakeBroker{w.brokers[west], w.brokers[east]} {
			b.change(func() { delete(b.values, nameRecord(pump.Key)) }) // the second copy read before the first wrote
		}
		w.brokers[east].change(func() { delete(w.brokers[east].values, "devices/pump/config") })
		time.Sleep(time.Millisecond)
		w.finishCopy(west, east, 0)
		w.brokers[east].change(func() { maps.Copy(w.brokers[east].values, first) })

		w.setValues(east, values{"config": "2"})
		w.finishCopy(east, west, 0)
		w.wantValues(west, values{"config": "2"})
	})
}

// A device wanders between three brokers, of which one is often down. One broker with the same publishes is the judge.
func TestRandomMovesEndWithTheValuesOfOneBroker(t *testing.T) {
	for seed := range uint64(50) {
		simulate(t, quirks{}, func(w *world) { w.playRandomMoves(seed) })
	}
}

func (w *world) playRandomMoves(seed uint64) {
	random, at, want := rand.New(rand.NewPCG(seed, 0)), west, values{}
	// The tables do not know of a connection that was given up, so only the broker can tell of its copies.
	visited, givenUp := map[int]bool{west: true}, map[int]bool{}
	var history []string
	var unread bool
	defer func() {
		if w.t.Failed() {
			w.t.Logf("seed %d: %s", seed, strings.Join(history, "; "))
		}
	}()
	findFailed := func() (broker int, outdated fsm.OutdatedValues) {
		s := w.StoredSession(pump.Key, pump.Tenant)
		if i := w.Topology().FindFailedCopy(&s); i >= 0 {
			return int(s.Left[i].Node), fsm.OutdatedValues(s.Left[i].Outdated)
		}
		return 0, ""
	}
	for range 25 {
		time.Sleep(time.Second)
		failed, outdated := findFailed()
		to, down := 1+random.IntN(3), random.IntN(5)
		switch step := random.IntN(5); {
		case step < 3 && unread: // a gateway reaches the device's own broker long before the next move
			history, unread = append(history, fmt.Sprintf("record without %d", down)), down == at
			w.finishCopy(failed, at, down)
		case step < 2 && to != at && (down != to || failed == 0 && (visited[to] || !givenUp[to])):
			history = append(history, fmt.Sprintf("move to %d without %d", to, down))
			w.finishCopy(at, to, down)
			at, visited[to], unread = to, true, down == to
		case step == 2 && failed != 0:
			history = append(history, fmt.Sprintf("repeat without %d", down))
			w.finishCopy(failed, at, down)
		case step == 2 && to != at && down != to:
			history = append(history, fmt.Sprintf("give up at %d without %d", to, down))
			givenUp[to] = true
			w.newCopy("pump", at, to).Run(w.t.Context(), unreachable{w.store, down})
		default:
			topic, payload := fmt.Sprint(random.IntN(2)), []string{"", "a", "b", "c"}[random.IntN(4)]
			history = append(history, topic+"="+payload)
			if want[topic] = payload; payload == "" {
				delete(want, topic)
			}
			w.setValues(at, values{topic: payload})
			if topic = "devices/pump/" + topic; failed != 0 && (payload == "" || outdated.Hides(topic, payload)) {
				if err := MarkChange(w.t.Context(), w.store, placeOf(at), pump.Key, topic); err != nil {
					w.t.Fatal(err)
				}
			}
		}
		_, outdated = findFailed()
		for topic, payload := range w.brokers[at].listValues("devices/pump/") {
			if payload != want[strings.TrimPrefix(topic, "devices/pump/")] && !outdated.Hides(topic, payload) {
				w.t.Fatalf("subscribers get the outdated %s = %s", topic, payload)
			}
		}
	}
	if failed, _ := findFailed(); failed != 0 {
		w.finishCopy(failed, at, 0)
	}
	w.wantValues(at, want)
}

func TestHiddenValuesAreNotCalledCopied(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"state": "on"})
		w.brokers[west].hidden = "devices/"
		w.movePump(west, east, fsm.RetainedUnlisted, values{})
		for broker, want := range map[int][]string{west: {"devices/" + testLevel + "/#"}, east: nil} {
			got, err := testReading(w.t.Context(), w.store, placeOf(broker), listFilters(w.Topology(), testLevel))
			if err != nil || !slices.Equal(got, want) {
				w.t.Errorf("broker %d hides %v, %v", broker, got, err)
			}
		}
	})
}

func (w *world) copySubscribed(cache *Cache, b Brokers, key fsm.DeviceKey, filters ...string) Report {
	var subscriptions []fsm.Subscription
	for _, filter := range filters {
		subscriptions = append(subscriptions, fsm.Subscription{Filter: filter})
	}
	c := NewCopy(w.Tables.Tables, fsm.SessionOwner{Key: key}, placeOf(west), placeOf(east), subscriptions)
	c.Cache = cache
	return c.Run(w.t.Context(), b)
}

func TestSharedTopicsAreNotReplacedWithoutProof(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.Bind("other", "west", "n")
		w.brokers[west].values = values{
			"garden/config": "1", "garden/limit": "1", "house/a": "1",
			"devices/all/config": "1", "devices/other/config": "1",
		}
		w.brokers[east].values["garden/limit"] = "2"
		r := w.copySubscribed(nil, w.store, "pump", "garden/#", "devices/all/config", "devices/other/config", "#")
		if r.Outcome != fsm.RetainedConflict || !slices.Equal(r.Conflicts, []string{"garden/limit", "#"}) {
			w.t.Errorf("%+v", r)
		}
		want := func(prefix, want string) {
			w.t.Helper()
			if got := fmt.Sprint(w.brokers[east].listValues(prefix)); got != want {
				w.t.Errorf("the new broker has %s, want %s", got, want)
			}
		}
		want("garden/", "map[garden/config:1 garden/limit:2]")
		want("devices/", "map[devices/all/config:1]")
		want("house/", "map[]")

		w.brokers[east].change(func() { delete(w.brokers[east].values, "garden/config") })
		w.copySubscribed(nil, w.store, "next", "garden/config")
		want("garden/", "map[garden/limit:2]")
	})
}

func TestHiddenSharedTopicsAreReportedAndKept(t *testing.T) {
	for _, broker := range []int{west, east} {
		simulate(t, quirks{}, func(w *world) {
			w.brokers[west].values["t/config"], w.brokers[east].values["t/config"] = "1", "2"
			w.brokers[broker].allowed = []string{"devices/", ownTopics}
			r := w.copySubscribed(nil, w.store, "pump", "t/config")
			if got := w.brokers[east].listValues("t/"); r.Outcome != fsm.RetainedConflict || got["t/config"] != "2" {
				w.t.Errorf("%+v, and the new broker has %v", r, got)
			}
		})
	}
}

type counting struct {
	*Store
	exchanges atomic.Int32
}

func (c *counting) Exchange(ctx context.Context, at fsm.Place, r Request) (Listing, error) {
	c.exchanges.Add(1)
	return c.Store.Exchange(ctx, at, r)
}

func TestDevicesShareTheQuestionsThatAreTheSame(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.brokers[west].values["garden/config"] = "1"
		cache, b := &Cache{}, &counting{Store: w.store}
		w.copySubscribed(cache, b, "first", "garden/config")
		b.exchanges.Store(0)
		if r := w.copySubscribed(cache, b, "second", "garden/config"); r.Outcome != fsm.RetainedCopied {
			w.t.Errorf("%+v", r)
		}
		if n := b.exchanges.Load(); n != 2 {
			w.t.Errorf("a device without values costs %d round trips, want one for each broker", n)
		}
	})
}

func TestWideSharedFilterIsListedOnce(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		for i := range MaxMessages + 1 {
			w.brokers[west].values[fmt.Sprint("garden/", i)] = "1"
		}
		cache, b := &Cache{}, &counting{Store: w.store}
		for _, key := range []fsm.DeviceKey{"first", "second"} {
			b.exchanges.Store(0)
			if r := w.copySubscribed(cache, b, key, "garden/#"); !slices.Equal(r.Conflicts, []string{"garden/#"}) {
				w.t.Errorf("%+v", r)
			}
			time.Sleep(time.Minute)
		}
		if n, got := b.exchanges.Load(), w.brokers[east].listValues("garden/"); n != 2 || len(got) > 0 {
			w.t.Errorf("the second device costs %d round trips, and the new broker has %d values", n, len(got))
		}
	})
}

func TestSharedTopicFollowsWhileOneBrokerChangesIt(t *testing.T) {
	for _, filter := range []string{"serials/7", "serials/#"} {
		simulate(t, quirks{}, func(w *world) {
			set := func(broker int, payload string) {
				w.brokers[broker].change(func() { w.brokers[broker].values["serials/7"] = payload })
			}
			move := func(from, to int, outcome fsm.RetainedOutcome, want string) {
				w.t.Helper()
				c := NewCopy(w.Tables.Tables, pump, placeOf(from), placeOf(to), []fsm.Subscription{{Filter: filter}})
				r := c.Run(w.t.Context(), w.store)
				if got := w.brokers[to].listValues("serials/")["serials/7"]; r.Outcome != outcome || got != want {
					w.t.Fatalf("%s: %+v with %q, want %v with %q", filter, r, got, outcome, want)
				}
			}
			set(west, "1")
			move(west, east, fsm.RetainedCopied, "1")
			set(east, "2")
			move(west, east, fsm.RetainedCopied, "2") // another device
			move(east, north, fsm.RetainedCopied, "2")
			move(north, west, fsm.RetainedCopied, "2")
			set(west, "")
			move(west, east, fsm.RetainedCopied, "")
			set(east, "3")
			move(east, west, fsm.RetainedCopied, "3")
			w.brokers[west].restartEmpty()
			move(west, east, fsm.RetainedCopied, "3")
			set(east, "4")
			set(north, "5")
			move(east, north, fsm.RetainedConflict, "5")
		})
	}
}

// failing answers the requests for a topic prefix with an error.
type failing struct {
	*Store
	prefix string
	err    error
}

func (f failing) Exchange(ctx context.Context, at fsm.Place, r Request) (Listing, error) {
	if slices.ContainsFunc(r.Filters, func(filter string) bool { return strings.HasPrefix(filter, f.prefix) }) {
		return Listing{}, f.err
	}
	return f.Store.Exchange(ctx, at, r)
}

// The broker falls silent after the device's own values were copied.
func TestSharedCopyWithoutAnAnswerIsRepeated(t *testing.T) {
	for _, tc := range []struct {
		filter, prefix string
		err            error
	}{
		{"garden/config", "garden/", context.DeadlineExceeded},
		{"garden/config", "garden/", context.Canceled}, // the device that asked first has left
		{"garden/#", "garden/", os.ErrDeadlineExceeded},
		{"garden/#", "garden/", io.EOF},
		{"garden/#", testLevel, os.ErrDeadlineExceeded}, // the test of the access rules
	} {
		simulate(t, quirks{}, func(w *world) {
			w.brokers[west].values["garden/config"] = "1"
			cache := &Cache{}
			r := w.copySubscribed(cache, failing{w.store, tc.prefix, tc.err}, "pump", tc.filter)
			if r.Outcome != fsm.RetainedFailed || !errors.Is(r.Err, tc.err) || r.Failed != placeOf(west) {
				w.t.Errorf("%v: %+v", tc, r)
			}
			r = w.copySubscribed(cache, w.store, "pump", tc.filter)
			if r.Outcome != fsm.RetainedCopied || len(w.brokers[east].listValues("garden/")) != 1 {
				w.t.Errorf("%v: the repetition has %+v", tc, r)
			}
		})
	}
}

// A full queue drops the end marker, and some brokers close the connection instead of refusing a topic.
func TestSharedFilterThatKeepsFailingStaysBehind(t *testing.T) {
	for _, tc := range []struct {
		filter string
		err    error
		want   fsm.RetainedOutcome
	}{
		{"garden/#", os.ErrDeadlineExceeded, fsm.RetainedConflict},
		{"garden/config", io.EOF, fsm.RetainedConflict},
		{"garden/config", os.ErrDeadlineExceeded, fsm.RetainedFailed},
	} {
		simulate(t, quirks{}, func(w *world) {
			cache, r := &Cache{}, Report{}
			for range 3 {
				time.Sleep(5 * time.Second)
				r = w.copySubscribed(cache, failing{w.store, "garden/", tc.err}, "pump", tc.filter)
			}
			if r.Outcome != tc.want {
				w.t.Errorf("%v: %+v", tc, r)
			}
		})
	}
}

func TestRefusedSharedTopicIsAConflict(t *testing.T) {
	simulate(t, quirks{refused: "garden/"}, func(w *world) {
		w.brokers[west].values["garden/config"] = "1"
		if r := w.copySubscribed(&Cache{}, w.store, "pump", "garden/config"); r.Outcome != fsm.RetainedConflict {
			w.t.Errorf("%+v", r)
		}
	})
}
