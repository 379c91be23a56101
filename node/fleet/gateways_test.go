package fleet

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// TestAskAllEnds: a query ends in time however many gateways do not answer, and covers those that do.
func TestAskAllEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ids []fsm.GatewayID
		for n := range 10 * rpc.MaxAtOnce {
			ids = append(ids, fsm.GatewayID(fmt.Sprintf("gw-%03d", n)))
		}
		w := newTown(t, ids...)
		for _, id := range ids[2:] {
			w.dead[id] = nil
		}
		begin := time.Now()
		answers, missing := listCall.AskAll(t.Context(), &w.of(ids[0]).gateways, listRequest{})
		if len(answers) != 2 || answers[0].Gateway != ids[0] || answers[1].Gateway != ids[1] || !slices.Equal(missing, ids[2:]) {
			t.Errorf("%d answers, %d missing", len(answers), len(missing))
		}
		if took := time.Since(begin); took > rpc.QueryTimeout { // by the clock of the bubble
			t.Errorf("took %v", took)
		}
	})
}
