package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/node/internal/rebalance"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// buildBalancer makes the part that spreads sessions over the gateways.
func (n *Node) buildBalancer(o Options, mux rpc.Mux) error {
	n.balancer = rebalance.New(rebalance.Options{
		Tables: n.tables, Asker: n.peer, Mux: mux, Propose: n.peer.Propose, Devices: n.gateway, Ready: n.Ready,
		Upgrading: n.isAnyGatewayUpgrading, SetAlarm: n.alarmSetter(peer.AlarmRebalance), Logger: n.partLogger("rebalance"),
		MaxSessions: n.gateway.MaxSessions(), Sized: n.config.MaxSessions > 0,
	})
	return o.Registerer.Register(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "turnout_sessions_rebalanced_total",
		Help: "Connections that the gateway closed because it had more than its share.",
	}, n.balancer.CountClosed))
}
