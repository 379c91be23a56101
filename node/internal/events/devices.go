package events

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// DeviceNews is what happened to the devices of one gateway.
type DeviceNews struct {
	Entries   []connlog.Entry // sessions that began and ended, without the texts for people
	Last      uint64          // position to go on after
	Gap       bool            // something before these entries is not known any more
	Restarted bool            // the gateway began anew since the position
	More      bool            // ask again at once
}

// FollowDevices asks a gateway for the sessions that began and ended there after a position. Position 0 is the present.
func (h *Hub) FollowDevices(ctx context.Context, id fsm.GatewayID, after uint64) (DeviceNews, error) {
	r, err := Call.Ask(ctx, h.gateways, id, eventsRequest{After: after, Types: []string{connlog.Connected.String(), connlog.Ended.String()}})
	if err != nil {
		return DeviceNews{}, err
	}
	out := DeviceNews{Last: r.Last, Gap: r.Missed > 0, Restarted: r.Restarted, More: r.More, Entries: make([]connlog.Entry, 0, len(r.Events))}
	for i := range r.Events {
		if r.Events[i].Type == eventMissed {
			out.Gap = true
			continue
		}
		c := &r.Events[i].About
		out.Entries = append(out.Entries, connlog.Entry{
			Event: connlog.Event(c.Event), Last: time.UnixMilli(c.Last), Reason: c.Reason, Key: string(c.Key), ClientID: string(c.ClientID), Cluster: c.Cluster, Node: c.Node,
			Begun: c.Begun,
		})
	}
	return out, nil
}
