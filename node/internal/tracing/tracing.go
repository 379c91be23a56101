// Package tracing runs one trace on all gateways, because its device may connect to any of them.
//
// The gateway that serves the reader polls every gateway, itself included. Each poll repeats the whole request, so a
// gateway that has joined, restarted or been upgraded takes part from its next poll. Nothing is stored in Raft, and a
// trace needs no leader. The reader is told of each period in which a gateway's packets may be missing.
package tracing

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy"
)

// pollPause is the time between two polls of a gateway. Each poll allows the gateway another 100 lines.
const pollPause = 200 * time.Millisecond

// Above floodRate packets a second, a trace is a sample anyway. Fewer polls then leave the processors to other devices.
const (
	floodRate  = 2000
	floodPause = time.Second
)

var pollCall = rpc.Method[proxy.TraceRequest, pollReply]{Name: "trace-poll"}

type pollReply struct {
	Batch proxy.TraceBatch `cbor:"1,keyasint"`
	Full  bool             `cbor:"2,keyasint,omitempty"` // the gateway runs too many traces
}

// Hub has the traces of this gateway.
type Hub interface {
	// Poll fails only if too many traces are running.
	Poll(context.Context, proxy.TraceRequest) (proxy.TraceBatch, error)
}

// Tracer implements api.Tracer.
type Tracer struct {
	gateways *rpc.Gateways
	hub      Hub
}

// New adds the poll to mux.
func New(gateways *rpc.Gateways, hub Hub, mux rpc.Mux) *Tracer {
	pollCall.Serve(mux, func(ctx context.Context, r proxy.TraceRequest) (pollReply, error) {
		batch, err := hub.Poll(ctx, r)
		return pollReply{batch, err != nil}, nil
	})
	return &Tracer{gateways, hub}
}

// Trace implements api.Tracer.
func (t *Tracer) Trace(ctx context.Context, q api.TraceQuery) (<-chan []client.TraceLine, error) {
	r := proxy.TraceRequest{
		ID: rand.Uint64(), Key: q.Key, Payloads: q.Payloads, Limited: q.Clusters != nil, Clusters: q.Clusters, Hold: true,
	}
	if _, err := t.hub.Poll(ctx, r); err != nil { // every trace runs here too, so this limit is the fleet's
		return nil, err
	}
	out := make(chan []client.TraceLine)
	go t.followFleet(ctx, r, out)
	return out, nil
}

// followFleet gives each gateway a poller of its own, so that a silent one delays no other.
func (t *Tracer) followFleet(ctx context.Context, r proxy.TraceRequest, out chan<- []client.TraceLine) {
	defer close(out)
	var running sync.WaitGroup
	defer running.Wait()
	known := map[fsm.GatewayID]bool{}
	for first := true; first || sleep.For(ctx, pollPause); first = false {
		var asked sync.WaitGroup
		for _, id := range t.gateways.Roster() {
			if known[id] {
				continue
			}
			known[id] = true
			p := &poller{gateways: t.gateways, id: id, request: r, heard: time.Now()}
			if !first {
				p.addRemark(client.TraceGap, "the gateway has joined; its earlier packets are not shown")
			}
			asked.Add(1)
			running.Go(func() {
				p.pollOnce(ctx)
				asked.Done()
				p.followGateway(ctx, out)
			})
		}
		if asked.Wait(); first {
			out <- []client.TraceLine{{Time: time.Now().UTC(), Kind: client.TraceStarted, Text: "waiting for packets"}}
		}
	}
}
