package upstream

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestEvacuatingNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			none = `{"evacuations":[],"purges":[],"rebalances":[]}`
			b    = `{"evacuations":[{"node":"e@b","state":"evicting_conns","stats":{"current_connected":40}}],"purges":[],"rebalances":[]}`
		)
		var status atomic.Int32
		var body atomic.Value
		nodes := `[{"node":"e@a","node_status":"running"},{"node":"e@b","node_status":"running"},{"node":"e@c","node_status":"stopped"}]`
		url := fake(t, func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/api/v5/load_rebalance/global_status") {
				reply(int(status.Load()), body.Load().(string))(w, r)
				return
			}
			reply(200, nodes)(w, r)
		})
		answer := func(code int, text string) { status.Store(int32(code)); body.Store(text) }
		answer(200, b)
		l := newFakeLog()
		lead(t, l, newTestMetrics())
		l.put(t, "west", pollSpec(url))
		waitFor(t, "members", func() bool { return l.nodes("west") == "e@a/up e@b/up e@c/down" }) // older gateways do not know the state
		if _, err := l.Propose(t.Context(), &fsm.RaiseFeatures{Level: fsm.FeaturesSecond}); err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			name   string
			status int
			body   string
			want   string
		}{
			{"evacuation", 200, b, "e@a/up e@b/evacuating e@c/down"},
			{"the question fails", 500, "", "e@a/up e@b/evacuating e@c/down"},
			{"it is over", 200, none, "e@a/up e@b/up e@c/down"},
			{"rebalancing", 200, `{"evacuations":[],"rebalances":[{"node":"e@b","coordinator_node":"e@b","donors":["e@a"],"recipients":["e@b"]}]}`, "e@a/evacuating e@b/up e@c/down"},
			{"an edition without it", 404, `{"code":"NOT_FOUND"}`, "e@a/up e@b/up e@c/down"},
			{"purge", 200, `{"purges":[{"node":"e@b"},{"node":"e@c"}]}`, "e@a/up e@b/evacuating e@c/down"},
		} {
			answer(tt.status, tt.body)
			waitFor(t, tt.name, func() bool { return l.nodes("west") == tt.want })
		}
	})
}
