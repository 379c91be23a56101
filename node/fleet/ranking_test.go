package fleet

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/traffic"
	"github.com/turnout-mqtt/turnout/proxy"
)

// sendSteadily has each session of a gateway send rate bytes a second, times its id.
func (w *town) sendSteadily(id fsm.GatewayID, rate uint64) {
	start := time.Now()
	w.of(id).UseMeter(traffic.NewMeter(func(yield func(traffic.Reading) bool) {
		for _, s := range w.halls[id].sessions {
			sent := s.FromDevice + s.ID*rate*uint64(time.Since(start).Seconds())
			messages := [2]uint64{7 + 6/s.ID*rate*uint64(time.Since(start).Seconds())}
			if !yield(traffic.Reading{ID: s.ID, Place: proxy.Place{Cluster: s.Cluster}, FromDevice: sent, Messages: messages}) {
				return
			}
		}
	}))
}

func TestRankSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "frozen", "old")
		for id, rate := range map[fsm.GatewayID]uint64{"a": 10, "b": 12} {
			for n := 1; n <= 3; n++ {
				w.halls[id].add(fmt.Sprint(id, n), "", fsm.ClusterID(1+n%2), 0)
			}
			w.sendSteadily(id, rate)
		}
		w.halls["a"].sessions[0].FromDevice = 5000 // busy long ago
		w.dead["frozen"], w.dead["old"] = nil, fsm.NewError(fsm.CodeUnsupported, "", "unknown call")
		const window, incomplete = 20 * time.Second, " true [frozen old] [old]"
		for _, tc := range []struct {
			q    api.RankingQuery
			want string
		}{
			{api.RankingQuery{Limit: 1}, "[a1=5000] of 6=5005" + incomplete},
			{api.RankingQuery{Limit: 3, Window: window}, "[b3=36 a3=30 b2=24] of 6=132" + incomplete},
			{api.RankingQuery{Limit: 3, Window: window, Cluster: 1}, "[b2=24 a2=20] of 2=44" + incomplete},
			{api.RankingQuery{Limit: 3, Window: window, By: "to_device"}, "[] of 6=0" + incomplete},
			{api.RankingQuery{Limit: 2, Window: window, Gateway: "a"}, "[a3=30 a2=20] of 3=60 false [] []"},
			{api.RankingQuery{Limit: 2, Window: window, Count: "messages"}, "[b1=72 a1=60] of 6=242" + incomplete},
		} {
			r := w.of("b").RankSessions(t.Context(), tc.q)
			var top []string
			for _, s := range r.Items {
				top = append(top, fmt.Sprint(s.Key, "=", s.Traffic))
			}
			got := fmt.Sprintf("%v of %d=%v %t %v %v", top, r.Sessions, r.Traffic, r.Partial, r.Missing, r.Outdated)
			if got != tc.want {
				t.Errorf("%+v: %s, want %s", tc.q, got, tc.want)
			}
		}
	})
}

func TestLongestRankingFitsIntoReply(t *testing.T) {
	w, long := newTown(t, "a"), strings.Repeat("k", fsm.MaxKeyBytes)
	for range maxPage + 1 {
		w.halls["a"].add(long, long, 1, 0)
	}
	w.sendSteadily("a", 0)
	if r := w.of("a").RankSessions(t.Context(), api.RankingQuery{Limit: maxPage}); r.Partial || len(r.Items) != maxPage {
		t.Errorf("%d sessions, %+v", len(r.Items), r.Coverage)
	}
}

func TestFindPresence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c")
		w.halls["b"].add("d1", "d1", 2, 0)
		w.halls["c"].add("d2", "d2", 1, 0)
		for _, want := range [][]string{{"connected two", "connected one", "offline "}, {"connected two", "unknown ", "unknown "}} {
			var got []string
			for _, p := range w.of("a").FindPresence(t.Context(), []fsm.DeviceKey{"d1", "d2", "d3"}).Items {
				got = append(got, p.State+" "+p.Cluster)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%q, want %q", got, want)
			}
			w.dead["c"] = nil
		}
	})
}
