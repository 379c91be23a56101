package fleet

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/application"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// gossiping is a street on which gossip shows all gateways as running.
type gossiping struct{ street }

func (gossiping) Alive(fsm.GatewayID) bool { return true }

func newGossipingTown(t *testing.T) *town {
	w := newTown(t, "a", "b")
	w.of("a").Connect(gossiping{street{w}}, w.halls["a"])
	return w
}

func TestSilentRunningGatewayIsNotEmpty(t *testing.T) {
	w := newGossipingTown(t)
	w.setDead("b", fsm.ErrUnknown)
	if _, counted := w.of("a").ClusterSessions(t.Context()); counted != 0 {
		t.Error("the loads count as known")
	}
	if reports := w.of("a").GatherEvidence(t.Context(), health.Question{}); len(reports) != 2 || !reports[1].Silent {
		t.Errorf("the evidence counts as complete: %+v", reports)
	}
}

func TestEvidenceBeyondOneCall(t *testing.T) {
	w := newTown(t, "a")
	evidenceCall.Serve(w.calls["a"], func(_ context.Context, request []byte) ([]byte, error) {
		var q health.Question
		if err := cbor.Unmarshal(request, &q); err != nil {
			return nil, err
		}
		r := health.Report{Votes: map[fsm.NodeID]health.Vote{}}
		for _, id := range q.Nodes {
			r.Votes[id] = health.Answers
		}
		return rpc.CBOR.Marshal(r)
	})
	var q health.Question
	for i := range 30_000 {
		q.Nodes = append(q.Nodes, fsm.NodeID(i))
	}
	if reports := w.of("a").GatherEvidence(t.Context(), q); len(reports) != 1 || len(reports[0].Votes) != len(q.Nodes) {
		t.Errorf("%d reports, or votes are missing", len(reports))
	}
}

func TestClaimIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newGossipingTown(t)
		for _, calls := range w.calls {
			maps.Copy(calls, ServeClaims(func(c application.Claim) []application.Claim { return []application.Claim{c} }))
		}
		w.setDead("b", fsm.ErrUnknown)
		time.AfterFunc(claimPause/2, func() { w.setDead("b", nil) })
		if claims := w.of("a").ExchangeClaims(t.Context(), application.Claim{Epoch: 1}); len(claims) != 2 {
			t.Errorf("%+v", claims)
		}
	})
}

func TestRankingOfLongClientIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a")
		for i := range 30 {
			w.halls["a"].add(fmt.Sprint(i), strings.Repeat("x", 60_000), 1, 0)
		}
		w.sendSteadily("a", 10)
		got := w.of("a").RankSessions(t.Context(), api.RankingQuery{Limit: 30, Window: time.Second})
		if len(got.Items) == 0 || got.Items[0].Key != "29" || got.Sessions != 30 || !got.Partial {
			t.Errorf("%d items of %d sessions, partial %t", len(got.Items), got.Sessions, got.Partial)
		}
	})
}
