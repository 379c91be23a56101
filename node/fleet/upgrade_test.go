package fleet

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/transit/transittest"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// startSuccessor lets a new process answer for a gateway.
func (w *town) startSuccessor(t *testing.T, id fsm.GatewayID) (*Fleet, *hall, *transittest.Pair) {
	next, h := New(w.tables, nil), newHall()
	next.Connect(street{w}, h)
	w.calls[id] = next.Calls()
	return next, h, transittest.Start(t, w.of(id), next)
}

func TestAnswersCoverBothProcesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ctx := newTown(t, "a", "b"), t.Context()
		from, asker := w.halls["a"], w.of("b")
		var keys []fsm.DeviceKey
		for i := range 8 {
			from.add(fmt.Sprint("d", i), "c", 1, i)
			keys = append(keys, from.sessions[i].Key)
		}
		list := func() (ids []string) {
			for q := (api.SessionQuery{Limit: 3}); ; {
				page, _ := asker.ListSessions(ctx, q)
				for _, s := range page.Items {
					ids = append(ids, s.ID)
				}
				if q.Cursor = page.NextCursor; q.Cursor == "" {
					return ids
				}
			}
		}
		before := list()
		next, to, pair := w.startSuccessor(t, "a")
		defer pair.Finish()
		for i := range 4 {
			moving := from.sessions[i]
			w.of("a").NoteMoved()
			from.sessions = slices.Delete(from.sessions, i, i+1)
			if at, complete := asker.Locate(ctx, moving.Key); complete {
				t.Errorf("a session between the processes is certainly at %v", at)
			}
			to.sessions = append(to.sessions, moving)
			next.NoteMoved()
			if now, count := list(), asker.CountSessions(ctx); !slices.Equal(now, before) || count.Sessions != len(keys) {
				t.Errorf("listed %v, counted %+v", now, count)
			}
			states, _ := asker.FindDevices(ctx, keys, 0)
			for k, found := range asker.LocateMany(ctx, keys) {
				if len(found.At) != 1 || len(states[k].Places) != 1 {
					t.Errorf("%s: %+v, %+v", keys[k], found, states[k])
				}
			}
		}
		for _, id := range before {
			if closed, err := asker.CloseSessions(ctx, api.CloseSessions{ID: id, Mode: fsm.ClosePlain}); closed.Closed != 1 {
				t.Errorf("close %s: %v", id, err)
			}
		}
	})
}

func TestEventsAndLogOutliveAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b")
		start, _ := w.of("b").FollowDevices(t.Context(), "a", 0)
		w.halls["a"].connections = connlog.New(1 << 20)
		time.Sleep(time.Second)
		next, to, pair := w.startSuccessor(t, "a")
		to.connections = connlog.New(1 << 20)
		for i, f := range []*Fleet{w.of("a"), next} {
			time.Sleep(time.Second)
			e := connlog.Entry{Event: connlog.Connected + connlog.Event(i), Key: "pump", Last: time.Now()}
			f.NoteConnections([]connlog.Entry{e}, 0)
			f.entrance.Connections().Add(e)
		}
		if news, err := w.of("b").FollowDevices(t.Context(), "a", start.Last); err == nil {
			t.Errorf("one process answered alone: %+v", news)
		}
		pair.Finish()
		news, _ := w.of("b").FollowDevices(t.Context(), "a", start.Last)
		for _, list := range [][]connlog.Entry{news.Entries, to.connections.ListSessionEntries()} {
			if news.Gap || news.Restarted || len(list) != 2 || list[0].Event != connlog.Connected {
				t.Errorf("%+v in %+v", list, news)
			}
		}
	})
}

func TestMovesWaitForAGatewayThatHandsOver(t *testing.T) {
	w := newTown(t, "a", "b")
	w.setDead("a", peer.ErrUnreachable)
	for _, excused := range []bool{true, false} {
		w.of("b").TellUpgrades(func(fsm.GatewayID) bool { return excused })
		if states, _ := w.of("b").FindDevices(t.Context(), []fsm.DeviceKey{"pump"}, 0); states[0].Unsure != excused {
			t.Errorf("excused %v: %+v", excused, states[0])
		}
	}
}
