package test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestLargeMoveToRefusingBroker moves more devices than one request between gateways can name. The target refuses
// everybody, so the move must stop before it has disconnected the others.
func TestLargeMoveToRefusingBroker(t *testing.T) {
	t.Parallel()
	for keyBytes, records := range map[int]int{36: 2500, 256: 600} {
		t.Run(fmt.Sprint(keyBytes), func(t *testing.T) {
			t.Parallel()
			const connected, canaries = 60, 20
			w := newWorld(t, 2, nil)
			w.raised()
			west, east := w.addSite("west", 1, nil), w.addSite("east", 1, nil)
			east.cluster.Nodes()[0].RefuseSome(0x87, func(string) bool { return true })
			key := func(i int) string { return fmt.Sprintf("pump-%0*d", keyBytes-len("pump-"), i) }
			var lines strings.Builder
			for i := range records {
				fmt.Fprintf(&lines, "{\"key\":%q,\"cluster\":\"west\"}\n", key(i))
			}
			w.importDevices(lines.String())
			for i := range connected {
				w.restless(key(i), 5, w.fleet.Gateways()[i%2])
			}
			spec := client.MoveSpec{From: "west", To: "east", Rate: 20_000, Arrive: 4}
			if plan := w.plan(w.operator(), spec); plan.Connected != connected {
				t.Errorf("plan: %+v", plan)
			}
			res, err := w.operator().StartMove(w.ctx, spec, client.WriteOptions{})
			if err != nil {
				t.Fatal(err)
			}
			m := w.moveEnds(res.Move.ID, "stopped")
			closed := len(west.events(harness.EventDisconnect, ""))
			if closed > canaries || m.Progress.Moved > 0 || m.Progress.Missing == 0 {
				t.Errorf("%d devices were disconnected: %+v", closed, m)
			}
		})
	}
}
