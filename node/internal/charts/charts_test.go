package charts

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/series"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// town is a fleet in memory. A gateway without calls cannot be reached.
type town struct {
	parts map[fsm.GatewayID]*Charts
	calls map[fsm.GatewayID]rpc.Mux
}

func newTown(t *testing.T, ids ...fsm.GatewayID) *town {
	w := &town{map[fsm.GatewayID]*Charts{}, map[fsm.GatewayID]rpc.Mux{}}
	state := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	state.AddCluster("one", 1)
	state.AddCluster("two", 1)
	for _, id := range ids {
		state.Write(&fsm.PutGateway{Gateway: fsm.Gateway{ID: id, Name: string(id), PeerAddress: "127.0.0.1:7400"}})
		w.parts[id], w.calls[id] = New(&rpc.Gateways{Tables: state.Tables, Asker: w}), rpc.Mux{}
		w.parts[id].Serve(w.calls[id])
	}
	return w
}

func (w *town) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error) {
	if w.calls[id] == nil {
		return nil, rpc.ErrUnreachable
	}
	return w.calls[id][call](ctx, request)
}

// words writes an answer down, one series a line. A gap is a dash.
func words(l *client.SeriesList) string {
	var b strings.Builder
	for _, s := range l.Items {
		b.WriteString(strings.Join(strings.Fields(s.Gateway+" "+s.Name+" "+s.Label), " ") + ":")
		for _, v := range s.Values {
			if v == nil {
				b.WriteString(" -")
			} else {
				fmt.Fprintf(&b, " %g", *v)
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

// TestSeriesOfAll lets three gateways remember. The second starts later, the third has a clock that is 7 s behind, and a fourth does not answer.
func TestSeriesOfAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c", "d")
		delete(w.calls, "d")
		start := time.Now()
		sample := func(step int, sessions, fast, slow float64, applied uint64) series.Sample {
			return series.Sample{
				Applied: applied, Values: map[series.Key]float64{{Name: "sessions", Label: "one"}: sessions, {Name: "sessions", Label: "gone"}: 1},
				Counts: map[series.Key]float64{
					{Name: "connects", Label: "accepted"}: 10 * float64(step), {Name: "cpu"}: 5 * float64(step),
					{Name: "connack_time", Label: "0.01"}: fast * float64(step), {Name: "connack_time", Label: "0.1"}: slow * float64(step), {Name: "connack_time", Label: "+Inf"}: 0,
				},
			}
		}
		for step := 1; step <= 4; step++ {
			time.Sleep(10 * time.Second)
			w.parts["a"].History.Add(time.Now(), sample(step, 100, 99, 0, uint64(100*step)))
			if step > 2 {
				w.parts["b"].History.Add(time.Now(), sample(step-2, 10, 0, 1, uint64(100*step-7)))
			}
			if step < 4 {
				w.parts["c"].History.Add(time.Now(), sample(step, 1, 0, 0, uint64(100*step)))
			}
		}
		q := client.SeriesQuery{Since: 40 * time.Second, Step: 10 * time.Second}
		got, err := w.parts["a"].ListSeries(t.Context(), q)
		if err != nil {
			t.Fatal(err)
		}
		if !got.Start.Equal(start.Add(-10*time.Second)) || got.StepSeconds != 10 || len(got.Missing) != 1 || got.Missing[0] != "d" {
			t.Errorf("start %s for %s, step %d, missing %s", got.Start, start, got.StepSeconds, got.Missing)
		}
		if want, have := strings.TrimLeft(`
sessions: - 2 2 3
sessions one: - 101 101 111
connects accepted: - 20 20 30
connack_time median: - 0.005 0.005 0.005051
connack_time p99: - 0.0099 0.0099 0.01
cpu: - 1 1 1.5
lag: - 0 0 7
`, "\n"), words(&got); have != want {
			t.Errorf("got\n%s want\n%s", have, want)
		}

		q.Names, q.ByGateway = []string{"sessions"}, true
		if got, err = w.parts["b"].ListSeries(t.Context(), q); err != nil {
			t.Fatal(err)
		}
		if want, have := strings.TrimLeft(`
a sessions: - 1 1 1
a sessions one: - 100 100 100
b sessions: - - - 1
b sessions one: - - - 10
c sessions: - 1 1 1
c sessions one: - 1 1 1
`, "\n"), words(&got); have != want {
			t.Errorf("by gateway: got\n%s want\n%s", have, want)
		}
	})
}

// TestSeriesSize fills a day of a gateway with as many figures as there can be. The answer fits between gateways.
func TestSeriesSize(t *testing.T) {
	w := newTown(t, "a")
	now := time.Now()
	for i := range 1440 {
		s := series.Sample{Applied: 1, Values: map[series.Key]float64{}}
		for n := range 2 * maxSeriesRows {
			s.Values[series.Key{Name: "connects", Label: fmt.Sprint(n)}] = 1
		}
		w.parts["a"].History.Add(now.Add(time.Duration(i-1440)*time.Minute).Truncate(time.Minute), s)
	}
	b, err := rpc.CBOR.Marshal(seriesRequest{Step: 60, From: now.Unix()/60 - 1443, To: now.Unix()/60 + 1})
	if err != nil {
		t.Fatal(err)
	}
	reply, err := w.calls["a"][seriesCall.Name](t.Context(), b)
	if err != nil || len(reply) > peer.MaxCallReply || len(reply) < peer.MaxCallReply/2 {
		t.Errorf("%d bytes, %v", len(reply), err)
	}
	got, err := w.parts["a"].ListSeries(t.Context(), client.SeriesQuery{Since: time.Hour, Step: time.Minute})
	if err != nil || !got.Partial {
		t.Errorf("an answer without some rows looks complete: %v", err)
	}
}

// TestSeriesOfLargestClusters has a large cluster without records, on another gateway, that loses all its sessions.
func TestSeriesOfLargestClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b")
		sample := func(cluster string, n float64) series.Sample {
			return series.Sample{Applied: 1, Values: map[series.Key]float64{{Name: "sessions", Label: cluster}: n}}
		}
		for _, n := range []float64{90, 0} {
			time.Sleep(series.Short)
			w.parts["a"].History.Add(time.Now(), sample("one", 5))
			w.parts["b"].History.Add(time.Now(), sample("two", n))
		}
		q := client.SeriesQuery{Since: 2 * series.Short, Step: series.Short, Names: []string{"sessions"}, Clusters: 1}
		got, err := w.parts["a"].ListSeries(t.Context(), q)
		if err != nil || words(&got) != "sessions: 5 5\nsessions two: 90 0\n" {
			t.Errorf("%s%v", words(&got), err)
		}
	})
}
