package fleet

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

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
