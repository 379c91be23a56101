package fleet

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

var pulsesCall = rpc.Method[rpc.None, pulsesReply]{Name: "pulses"}

type pulsesReply struct {
	Pulses []pulse `cbor:"1,keyasint,omitempty"` // at most maxPage
}

// pulse is a proxy.Pulse as gateways send it to each other.
type pulse struct {
	Cluster fsm.ClusterID `cbor:"1,keyasint"`
	Answers bool          `cbor:"2,keyasint,omitempty"`
	Millis  int64         `cbor:"3,keyasint"`
	Changed bool          `cbor:"4,keyasint,omitempty"`
}

func (f *Fleet) answerPulses(context.Context, struct{}) (out pulsesReply, _ error) {
	if f.pulses == nil {
		return out, nil
	}
	for _, p := range f.pulses() {
		if len(out.Pulses) < maxPage {
			out.Pulses = append(out.Pulses, pulse{p.Cluster, p.Answers, p.For.Milliseconds(), p.Changed})
		}
	}
	return out, nil
}

// Pulses returns what each gateway that answers has seen of the clusters with a standby.
func (f *Fleet) Pulses(ctx context.Context) map[fsm.ClusterID][]proxy.Pulse {
	answers, _ := pulsesCall.AskAll(ctx, &f.gateways, struct{}{})
	out := map[fsm.ClusterID][]proxy.Pulse{}
	for _, a := range answers {
		for _, p := range a.Reply.Pulses {
			out[p.Cluster] = append(out[p.Cluster], proxy.Pulse{Cluster: p.Cluster, Answers: p.Answers, For: time.Duration(p.Millis) * time.Millisecond, Changed: p.Changed})
		}
	}
	return out
}
