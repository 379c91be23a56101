package proxy

import (
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// attachCarrier has the device's subscriptions noted, and its session fetched from an old place. It returns the part of
// the node's answer that the relay has to send.
func (p *pendingConn) attachCarrier(info *session.Info, pair *relay.Pair) []byte {
	return p.g.carrier.Attach(carry.Arrival{
		Owner:       fsm.SessionOwner{Key: info.Key, Tenant: info.Tenant, ClientID: info.ClientID},
		At:          fsm.Place{Cluster: info.Place.Cluster, Node: info.Place.Node},
		StandbyOf:   info.StandbyOf,
		Connect:     p.packet,
		ProxyHeader: proxyheader.Append(nil, p.deviceAddr(), p.listener.destination(), p.tls),
		Dial:        p.ls.dial,
	}, pair, p.attempt.answer)
}
