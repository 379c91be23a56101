package proxy

import (
	"cmp"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// noteVisit records that a clean session is away from home, so that applications get the retained messages which the
// device leaves there. The carrier notes all other sessions, and the next one of this device.
func (g *Gateway) noteVisit(info *session.Info) {
	topo, at := g.tables.Topology(), fsm.Place(info.Place)
	if g.ledger == nil || topo.Features < fsm.Level7 || topo.CarriesFrom(at.Cluster, cmp.Or(info.StandbyOf, at.Cluster)) {
		return
	}
	_, recorded := g.tables.Device(info.Key)
	if stored := g.tables.StoredSession(info.Key, info.Tenant); recorded && stored.At.Cluster == 0 && len(stored.Left) == 0 {
		owner := fsm.SessionOwner{Key: info.Key, Tenant: info.Tenant, ClientID: info.ClientID}
		g.ledger.Note(fsm.SessionChange{Owner: owner, At: at, Connect: true, Clean: true}, nil)
	}
}

// noteKeyless records that a node has a persistent session which no device record can show.
func (g *Gateway) noteKeyless(node fsm.NodeID) {
	if l, ok := g.ledger.(interface{ NoteKeyless(fsm.NodeID) }); ok {
		l.NoteKeyless(node)
	}
}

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
