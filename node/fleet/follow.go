package fleet

import (
	"context"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// farewellCall tells a gateway that another one stops and has passed on its devices.
var farewellCall = rpc.Method[farewell, rpc.None]{Name: "farewell"}

type farewell struct {
	From fsm.GatewayID `cbor:"1,keyasint"`
}

// EachSession calls each for every session of a gateway.
func (f *Fleet) EachSession(ctx context.Context, id fsm.GatewayID, each func(*connlog.Entry)) error {
	r := listRequest{}
	for {
		page, err := listCall.Ask(ctx, &f.gateways, id, r)
		if err != nil {
			return err
		}
		topo := f.tables.Topology()
		for i := range page.Sessions {
			s := &page.Sessions[i]
			e := connlog.Entry{Event: connlog.Connected, Last: time.UnixMilli(s.Since), Key: string(s.Key), ClientID: string(s.ClientID), Begun: s.Begun}
			if c := topo.ClusterByID(s.Cluster); c != nil {
				n, _ := c.Node(s.Node)
				e.Cluster, e.Node = string(c.Name), string(n.Name)
			}
			each(&e)
		}
		if page.Next <= r.After { // 0 on the last page
			return nil
		}
		r.Epoch, r.After = page.Epoch, page.Next
	}
}

// TakeFarewells sets who is told that another gateway stops. It must be called before the peer opens.
func (f *Fleet) TakeFarewells(take func(fsm.GatewayID)) { f.farewell = take }

func (f *Fleet) answerFarewell(_ context.Context, r farewell) (struct{}, error) {
	if f.farewell != nil {
		f.farewell(r.From)
	}
	return struct{}{}, nil
}

// SayFarewellTo keeps one gateway from reporting the silence of this one as a crash.
func (f *Fleet) SayFarewellTo(ctx context.Context, id, self fsm.GatewayID) {
	_, _ = farewellCall.Ask(ctx, &f.gateways, id, farewell{self})
}

// SayFarewell tells all other gateways that this one stops and has passed on its devices.
func (f *Fleet) SayFarewell(ctx context.Context, self fsm.GatewayID) {
	var told sync.WaitGroup
	defer told.Wait()
	for _, id := range f.gateways.Known() {
		if id != self {
			told.Go(func() { f.SayFarewellTo(ctx, id, self) })
		}
	}
}
