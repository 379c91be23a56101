package fleet

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
)

var alarmsCall = rpc.Method[alarmsRequest, alarmsReply]{Name: "alarms"}

type alarmsRequest struct {
	Failures bool `cbor:"1,keyasint,omitempty"` // older releases ignore it
}

type alarmsReply struct {
	Alarms   []alarm       `cbor:"1,keyasint,omitempty"`
	Failures []nodeFailure `cbor:"2,keyasint,omitempty"` // at most maxPage
}

// alarm is a peer.Alarm as gateways send it to each other.
type alarm struct {
	Name string `cbor:"1,keyasint"`
	Text string `cbor:"2,keyasint"`
}

func (f *Fleet) answerAlarms(_ context.Context, r alarmsRequest) (out alarmsReply, _ error) {
	for _, a := range f.alarms() {
		out.Alarms = append(out.Alarms, alarm(a))
	}
	if r.Failures {
		failures := f.listOwnFailures()
		for _, x := range failures[:min(len(failures), maxPage)] {
			out.Failures = append(out.Failures, newNodeFailure(x))
		}
	}
	return out, nil
}

// ListAlarms implements api.Alarms.
func (f *Fleet) ListAlarms(ctx context.Context) client.AlarmList {
	answers, missing := alarmsCall.AskAll(ctx, &f.gateways, alarmsRequest{})
	topo, out := f.tables.Topology(), client.AlarmList{Items: []client.GatewayAlarm{}, Coverage: rpc.Coverage(missing)}
	for _, a := range answers {
		for _, x := range a.Reply.Alarms {
			j := client.GatewayAlarm{Gateway: string(a.Gateway), Alarm: client.Alarm{Name: x.Name, Text: x.Text, Remedy: peer.Alarm(x).Remedy()}}
			if g, ok := topo.Gateway(a.Gateway); ok {
				j.GatewayName = g.Name
			}
			out.Items = append(out.Items, j)
		}
	}
	return out
}
