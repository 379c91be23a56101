package fleet

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

func TestListConnected(t *testing.T) {
	w := newTown(t, "a", "b", "old")
	w.dead["old"] = fsm.ErrUnsupported
	for key, cluster := range map[fsm.DeviceKey]fsm.ClusterName{"d1": "one", "d2": "two", "d3": "one", "off": "one"} {
		w.apply(t, &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: key, Cluster: &cluster}}})
	}
	w.halls["a"].add("d3", "d3", 2, 0) // away from home
	w.halls["a"].add("d1", "x", 1, 0)
	w.halls["a"].add("d1", "y", 1, 0)
	w.halls["b"].add("d2", "d2", 2, 0)
	w.halls["b"].add("no record", "z", 2, 0)
	for want, q := range map[string]api.KeyQuery{
		"{[d1 d2] true 3 [old]}":  {Range: fsm.KeyRange{Limit: 2}},
		"{[d2 d1] false 3 [old]}": {Range: fsm.KeyRange{Limit: 2, After: "d3", Descending: true}},
		"{[d1] true 2 [old]}":     {Range: fsm.KeyRange{Limit: 1}, Place: fsm.Place{Cluster: 1}},
		"{[d1] false 1 [old]}":    {Range: fsm.KeyRange{Limit: 9}, Scope: []fsm.ClusterName{"one"}},
		"{[d2] false 1 [old]}":    {Range: fsm.KeyRange{Limit: 9}, Scope: []fsm.ClusterName{"two"}},
	} {
		if got := fmt.Sprint(w.of("a").ListConnected(t.Context(), q)); got != want {
			t.Errorf("%+v: %s, want %s", q, got, want)
		}
	}
}

func TestRankConnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "nolog")
		w.halls["a"].connections, w.halls["b"].connections = connlog.New(1<<20), connlog.New(1<<20)
		note := func(at fsm.GatewayID, key string, event connlog.Event, n uint32) {
			w.halls[at].connections.Add(connlog.Entry{Key: key, Event: event, Count: n, First: time.Now(), Last: time.Now()})
		}
		note("a", "earlier", connlog.Connected, 100)
		time.AfterFunc(time.Second, func() {
			note("a", "earlier", connlog.Connected, 6)
			note("a", "loop", connlog.Connected, 4)
			note("a", "loop", connlog.Ended, 4)
			note("b", "loop", connlog.Refused, 4)
		})
		r := w.of("a").RankSessions(t.Context(), api.RankingQuery{Count: "connects", Window: 2 * time.Second, Limit: 1})
		got := fmt.Sprintln(r.Items[0].Key, r.Items[0].Traffic, r.Items[0].Refused, r.Sessions, r.Traffic, r.Missing)
		if got != "loop 4 2 2 7 [nolog]\n" {
			t.Error(got)
		}
	})
}
