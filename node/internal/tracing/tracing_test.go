package tracing

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

// scriptedGateway answers polls with a function.
type scriptedGateway func(context.Context, proxy.TraceRequest) (pollReply, error)

func (g scriptedGateway) Ask(ctx context.Context, _ fsm.GatewayID, _ string, body []byte) ([]byte, error) {
	return pollCall.Handle(ctx, body, g)
}

func (scriptedGateway) Poll(context.Context, proxy.TraceRequest) (b proxy.TraceBatch, _ error) {
	return b, nil
}

// runTrace traces for a minute, and begins to read after delay.
func runTrace(t *testing.T, delay time.Duration, g scriptedGateway) (got []string) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		tracer := New(&rpc.Gateways{Tables: fsm.New(), Asker: g}, g, rpc.Mux{})
		batches, _ := tracer.Trace(ctx, api.TraceQuery{Key: "pump", Clusters: []fsm.ClusterName{}})
		time.Sleep(delay)
		for lines := range batches {
			for _, l := range lines {
				if l.Gateway != "" {
					got = append(got, fmt.Sprint(l.Kind, " ", l.Count, " ", l.Text))
				}
			}
		}
	})
	return got
}

func TestEveryLossIsReported(t *testing.T) {
	polls := 0
	got := runTrace(t, 0, func(_ context.Context, r proxy.TraceRequest) (reply pollReply, err error) {
		if !r.Limited {
			t.Error("an empty list of clusters has become no limit")
		}
		switch polls++; polls {
		case 1, 2:
			err = fsm.ErrUnsupported
		case 3:
			reply.Full = true
		case 4:
			reply.Batch.Epoch = 1
		case 5:
			err = context.DeadlineExceeded
		case 6:
			reply.Batch = proxy.TraceBatch{Epoch: 1, From: 7, To: 7}
		default:
			reply.Batch.Epoch = 3
		}
		return reply, err
	})
	want := []string{"cannot trace", "too many", "shown again", "does not answer", "shown again", "dropped 7", "restarted"}
	if !slices.EqualFunc(got, want, strings.Contains) {
		t.Errorf("%q", got)
	}
}

func TestSlowReaderRenewsTheLeaseAndGetsTheLastLines(t *testing.T) {
	renewals := 0
	got := runTrace(t, time.Hour, func(_ context.Context, r proxy.TraceRequest) (reply pollReply, _ error) {
		if r.Hold {
			renewals++
		} else {
			reply.Batch.Lines = []proxy.TraceLine{{Text: fmt.Sprint("stop=", r.Stop)}}
		}
		return reply, nil
	})
	if renewals < 60 || !slices.EqualFunc(got, []string{"stop=false", "stop=true"}, strings.Contains) {
		t.Errorf("%d renewals, %q", renewals, got)
	}
}
