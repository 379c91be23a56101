package fleet

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// TestRefusalsOfManyDevices needs several pages, between which all devices try again.
func TestRefusalsOfManyDevices(t *testing.T) {
	const devices = 2400
	w := newTown(t, "a", "b", "c")
	for _, h := range w.halls {
		h.connections = connlog.New(16 << 20)
	}
	refuseAll := func() {
		for i := range devices {
			id, now := fmt.Sprintf("%0250d", i), time.Now()
			for _, gateway := range []fsm.GatewayID{"a", []fsm.GatewayID{"b", "c"}[i%2]} {
				w.halls[gateway].connections.Add(connlog.Entry{Event: connlog.Refused, Key: id, ClientID: id, First: now, Last: now})
			}
		}
	}
	refuseAll()
	q := api.ConnectionQuery{Limit: 1000}
	if g := w.of("b").CountConnections(t.Context(), q, "reason").Groups; len(g) != 1 || g[0].Devices != devices || g[0].Count != 2*devices {
		t.Errorf("%+v", g)
	}
	for all, want := range map[bool]int{false: q.Limit, true: devices} {
		q.All = all
		if c := w.of("b").CountConnections(t.Context(), q, "client_id"); len(c.Groups) != want || c.More == all || c.Partial {
			t.Errorf("all=%t: %d groups, more=%t, %+v", all, len(c.Groups), c.More, c.Coverage)
		}
	}
	seen, items := map[string]bool{}, 0
	for q.All = true; ; refuseAll() {
		page := w.of("b").ListConnections(t.Context(), q)
		for _, c := range page.Items {
			seen[c.Gateway+c.Key] = true
			items++
		}
		if page.NextCursor == "" {
			break
		}
		q.From, _ = strconv.ParseUint(page.NextCursor, 10, 64)
	}
	if len(seen) != 2*devices || items != len(seen) {
		t.Errorf("%d items, %d different ones", items, len(seen))
	}
}

func TestAllDuplicates(t *testing.T) {
	const devices = maxPage + 200
	w := newTown(t, "a", "b")
	for n := range devices {
		w.halls["a"].add(strconv.Itoa(n), "x", 1, 1)
		w.halls["b"].add(strconv.Itoa(n), "x", 2, 2)
	}
	got := w.of("a").FindDuplicates(t.Context(), api.DuplicateQuery{Limit: 10 * devices, Mode: fsm.ClosePlain})
	if len(got.Pairs) != devices || got.Closed != devices || got.More || got.Partial {
		t.Errorf("%d pairs, %d closed, more=%t, %+v", len(got.Pairs), got.Closed, got.More, got.Coverage)
	}
}
