package ledger

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

func (w *world) beginSession(o fsm.SessionOwner, subs ...fsm.Subscription) {
	w.Note(fsm.SessionChange{Owner: o, At: west, Connect: true, Reset: true}, nil)
	w.Note(fsm.SessionChange{Owner: o, At: west, Subscribe: subs}, nil)
}

func TestSwitchWaitsForPublishesToTheOldPlace(t *testing.T) {
	simulate(t, func(w *world) {
		ctx := w.t.Context()
		w.Assign(pump.Key, "east")
		before, done, _ := w.fence.BeginPublish(ctx, pump.Key, false)
		if err := w.Switch(ctx, connectAt(east)); !errors.Is(err, errUnconfirmed) {
			w.t.Fatalf("with a publish in flight: %v", err)
		}
		after, doneAfter, _ := w.fence.BeginPublish(ctx, pump.Key, false)
		doneAfter()
		time.AfterFunc(publishWait/2, done)
		if err := w.Switch(ctx, connectAt(east)); err != nil || before != west || after != east {
			w.t.Fatalf("%v; publishes went to %v and %v", err, before, after)
		}
		w.cutOff.Store(true)
		if err := w.Switch(ctx, connectAt(east)); !errors.Is(err, errUnconfirmed) {
			w.t.Fatalf("with a silent gateway: %v", err)
		}
	})
}

func TestSwitchesAreBatched(t *testing.T) {
	simulate(t, func(w *world) {
		const devices = 1000
		for i := range devices {
			w.Bind(fsm.DeviceKey(fmt.Sprint(i)), "west", "n")
		}
		index := w.Index()
		var switching sync.WaitGroup
		for i := range devices {
			switching.Go(func() {
				c := connectAt(east)
				c.Owner.Key = fsm.DeviceKey(fmt.Sprint(i))
				if err := w.Switch(w.t.Context(), c); err != nil {
					w.t.Error(err)
				}
			})
		}
		switching.Wait()
		if writes := w.Index() - index; writes != 1 || w.calls.Load() > devices/maxOrders+1 {
			w.t.Fatalf("%d writes and %d calls", writes, w.calls.Load())
		}
	})
}

func TestNotesWaitForBindingAndLeader(t *testing.T) {
	simulate(t, func(w *world) {
		meter := fsm.SessionOwner{Key: "meter"}
		w.Refuse(fsm.ErrNoLeader)
		w.beginSession(meter, fsm.Subscription{Filter: "a"}, fsm.Subscription{Filter: "b"})
		w.Note(fsm.SessionChange{Owner: meter, At: west, Unsubscribe: []string{"a"}}, nil)
		time.Sleep(time.Second)
		w.Bind(meter.Key, "west", "n")
		w.settle()
		w.Refuse(nil)
		w.settle()
		list, complete := w.Subscriptions(meter)
		if !complete || !slices.Equal(list, []fsm.Subscription{{Filter: "b"}}) {
			w.t.Fatalf("%v, complete %v", list, complete)
		}
		index := w.Index()
		w.beginSession(meter, list...)
		if w.settle(); w.Index() != index {
			w.t.Fatal("an unchanged set was written")
		}
	})
}

func TestLateSwitchNeedsItsConnection(t *testing.T) {
	for gone, want := range map[bool]fsm.Place{false: east, true: west} {
		simulate(t, func(w *world) {
			w.Refuse(fsm.ErrNoLeader)
			w.Note(connectAt(east), nil)
			w.gone.Store(gone)
			w.settle()
			if w.Refuse(nil); w.settle().At != want {
				w.t.Fatalf("gone %v: the session is not at %v", gone, want)
			}
		})
	}
}

func TestLateFirstSessionNeedsNoConnection(t *testing.T) {
	for first, want := range map[bool]fsm.Place{true: east, false: west} {
		simulate(t, func(w *world) {
			if !first {
				w.beginSession(pump, fsm.Subscription{Filter: "a"})
				w.settle()
			}
			w.Refuse(fsm.ErrNoLeader)
			w.Note(fsm.SessionChange{Owner: pump, At: east, Connect: true, Reset: true}, nil)
			w.gone.Store(true)
			w.settle()
			if w.Refuse(nil); w.settle().At != want {
				w.t.Fatalf("first %v: the session is not at %v", first, want)
			}
		})
	}
}

func TestLostFiltersMakeTheSetIncomplete(t *testing.T) {
	for _, filters := range [][]string{{"\xff"}, slices.Repeat([]string{"a"}, 2*maxPerDevice)} {
		simulate(t, func(w *world) {
			w.beginSession(pump)
			for _, filter := range filters {
				w.Note(fsm.SessionChange{Owner: pump, At: west, Subscribe: []fsm.Subscription{{Filter: filter}}}, nil)
			}
			if w.settle().Complete {
				w.t.Fatalf("complete after %d filters", len(filters))
			}
		})
	}
}

func TestSubscriptionsComeFromBrokerAndNotes(t *testing.T) {
	type list = []fsm.Subscription
	noted, listed := list{{Filter: "a", ID: 7}, {Filter: "b.1"}}, list{{Filter: "a", Options: 1}, {Filter: "c"}}
	for name, c := range map[string]struct {
		api                  *driver.Subscribed
		incomplete, complete bool
		want                 list
	}{
		"no API":              {nil, false, true, noted},
		"no API, gaps":        {nil, true, false, noted},
		"inexact API":         {&driver.Subscribed{List: listed}, false, true, noted},
		"inexact API, gaps":   {&driver.Subscribed{List: listed}, true, false, list{noted[0], noted[1], listed[1]}},
		"inexact API, a dot":  {&driver.Subscribed{List: list{{Filter: "b/1"}}}, true, false, noted},
		"empty session":       {&driver.Subscribed{Exact: true}, false, false, nil},
		"empty session, gaps": {&driver.Subscribed{Exact: true}, true, false, nil},
		"exact API": {
			&driver.Subscribed{List: listed, Exact: true}, true, true, list{{Filter: "a", Options: 1, ID: 7}, listed[1]},
		},
	} {
		simulate(t, func(w *world) {
			w.listed = c.api
			w.beginSession(pump, noted...)
			w.Note(fsm.SessionChange{Owner: pump, At: west, Incomplete: c.incomplete}, nil)
			if got, complete := w.Prepare(w.t.Context(), pump, east); complete != c.complete || !slices.Equal(got, c.want) {
				w.t.Errorf("%s: %v, complete %v", name, got, complete)
			}
		})
	}
}
