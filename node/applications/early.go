package applications

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
)

var earlyCall = rpc.Method[rpc.None, []EarlyValue]{Name: "applications-early-values"}

// EarlyValue says which brokers took a retained message for a key that had no record.
type EarlyValue struct {
	Key  fsm.DeviceKey `cbor:"1,keyasint"`
	Legs []fsm.Leg     `cbor:"2,keyasint"`
}

// answerEarlyValues returns as many as fit into an answer.
func (o *Overview) answerEarlyValues(context.Context, rpc.None) ([]EarlyValue, error) {
	if o.ListEarlyValues == nil {
		return nil, nil
	}
	const itemBytes = 16 // more than the encoding of a leg, or of a value without its key and legs
	list, size := o.ListEarlyValues(), 0
	for i, v := range list {
		if size += len(v.Key) + itemBytes*(1+len(v.Legs)); size > peer.MaxCallReply {
			return list[:i], nil
		}
	}
	return list, nil
}

// GatherEarlyValues returns the brokers of each early value, by key, from the gateways that answer before ctx ends.
func (o *Overview) GatherEarlyValues(ctx context.Context) map[fsm.DeviceKey][][]fsm.Leg {
	found := map[fsm.DeviceKey][][]fsm.Leg{}
	for _, answer := range earlyCall.Broadcast(ctx, o.Peer, rpc.None{}) {
		for _, v := range answer.Reply {
			found[v.Key] = append(found[v.Key], v.Legs)
		}
	}
	return found
}
