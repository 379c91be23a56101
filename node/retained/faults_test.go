package retained

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// unreachable is a Store that cannot reach one broker.
type unreachable struct {
	*Store
	broker int
}

func (u unreachable) Exchange(ctx context.Context, at fsm.Place, r Request) (Listing, error) {
	if at == placeOf(u.broker) {
		return Listing{}, errors.New("connection refused")
	}
	return u.Store.Exchange(ctx, at, r)
}

func TestChangesAfterTheSwitchWin(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"changed": "2", "added": "2", "deleted": "2", "untouched": "2"})
		w.setValues(east, values{"changed": "1", "deleted": "1", "untouched": "1"})
		c := w.newCopy("pump", west, east)
		c.TargetRead = func() {
			c.NoteSwitch()
			w.setValues(east, values{"changed": "3", "added": "3", "deleted": ""})
		}
		if r := c.Run(w.t.Context(), w.store); r.Outcome != fsm.RetainedConflict {
			w.t.Errorf("%+v", r)
		}
		w.wantValues(east, values{"changed": "3", "added": "3", "untouched": "2"})
	})
}

func TestValueThatOvertakesAWriteStays(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"config": "1"})
		b := w.brokers[east]
		b.afterPublish = func(topic string) {
			if topic == "devices/pump/config" {
				b.values[topic], b.afterPublish = "2", nil
			}
		}
		w.movePump(west, east, fsm.RetainedConflict, values{"config": "2"})
	})
}

func TestNextConnectionFinishesAFailedCopy(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.setValues(west, values{"config": "2", "status": "2"})
		w.setValues(east, values{"config": "1", "status": "1"})
		r := w.newCopy("pump", west, east).Run(w.t.Context(), unreachable{w.store, west})
		if r.Outcome != fsm.RetainedFailed {
			w.t.Fatalf("without the old broker: %+v", r)
		}
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{
			Owner: fsm.SessionOwner{Key: "pump"}, At: placeOf(east), Connect: true,
			Left: placeOf(west), Retained: r.Outcome, Outdated: r.Outdated,
		}}})
		w.setValues(east, values{"status": "3"})
		c := w.newCopy("pump", west, east)
		c.NoteSwitch()
		w.runCopy(c)
		w.wantValues(east, values{"config": "2", "status": "3"})
	})
}

func TestValueOfADeviceWithALongerKeyStays(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		w.Assign("pump/2", "east")
		w.setValues(west, values{"2/config": "old"})
		w.setValues(east, values{"2/config": "new"})
		w.movePump(west, east, fsm.RetainedConflict, values{"2/config": "new"})
	})
}

func TestSubscribedTopicsAreCopiedWithoutWildcards(t *testing.T) {
	simulate(t, quirks{exactOnly: true}, func(w *world) {
		w.setValues(west, values{"config": "1", "unknown": "1"})
		subscribed := []fsm.Subscription{{Filter: "devices/pump/config"}}
		c := NewCopy(w.Tables.Tables, fsm.SessionOwner{Key: "pump"}, placeOf(west), placeOf(east), subscribed)
		if r := w.runCopy(c); r.Outcome != fsm.RetainedUnlisted {
			w.t.Errorf("%+v", r)
		}
		w.wantValues(east, values{"config": "1"})
	})
}

// The first connection to east hears nothing while it probes the markers, as if the broker or the gateway were frozen.
func TestFreezeIsNoDenialOfMarkers(t *testing.T) {
	for _, freeze := range []time.Duration{answerWait * 3 / 2, answerWait * 5 / 2} {
		simulate(t, quirks{}, func(w *world) {
			w.brokers[west].values["serials/1"] = "1"
			b := w.brokers[east]
			b.afterPublish = func(string) { b.silentUntil, b.afterPublish = time.Now().Add(freeze), nil }
			_ = Ping(w.t.Context(), w.store, placeOf(east)) // it may fail
			time.Sleep(freeze)
			r := w.copySubscribed(nil, w.store, "pump", "serials/1")
			if got := b.listValues("serials/"); r.Outcome != fsm.RetainedCopied || got["serials/1"] != "1" {
				w.t.Errorf("after %v: %+v, and the new broker has %v", freeze, r, got)
			}
		})
	}
}

func TestBrokerThatWithholdsMarkersIsStillListed(t *testing.T) {
	simulate(t, quirks{hidden: ownTopics}, func(w *world) {
		w.setValues(west, values{"config": "1"})
		l, err := w.store.Exchange(w.t.Context(), placeOf(west), Request{Filters: []string{"devices/pump/config"}})
		if err != nil || len(l.Messages) != 1 || len(l.Unlisted) != 1 {
			w.t.Errorf("%+v, %v", l, err)
		}
	})
}

func TestRefusedWriteIsAnError(t *testing.T) {
	simulate(t, quirks{refused: "devices/"}, func(w *world) {
		write := Request{Publish: []Message{{Topic: "devices/pump/config", Payload: "1", QoS: 1}}}
		_, err := w.store.Exchange(w.t.Context(), placeOf(east), write)
		if !strings.Contains(fmt.Sprint(err), "code 0x87") {
			w.t.Errorf("error %v, want the broker's code", err)
		}
	})
}

func TestAbandonedRequestWritesNothing(t *testing.T) {
	simulate(t, quirks{}, func(w *world) {
		ctx, cancel := context.WithTimeout(w.t.Context(), batchPause/2)
		defer cancel()
		late := Request{Publish: []Message{{Topic: "devices/pump/config", Payload: "1", QoS: 1}}}
		if _, err := w.store.Exchange(ctx, placeOf(east), late); err == nil {
			w.t.Fatal("the request did not wait for its batch")
		}
		time.Sleep(time.Second)
		w.wantValues(east, values{})
	})
}

func TestLimitOfMessages(t *testing.T) {
	for count, want := range map[int]fsm.RetainedOutcome{
		MaxMessages: fsm.RetainedCopied, MaxMessages + 1: fsm.RetainedTooLarge,
	} {
		simulate(t, quirks{}, func(w *world) {
			for i := range count {
				w.setValues(west, values{fmt.Sprint(i): "1"})
			}
			if r := w.runCopy(w.newCopy("pump", west, east)); r.Outcome != want {
				w.t.Errorf("%d messages: %+v, want %v", count, r, want)
			}
		})
	}
}
