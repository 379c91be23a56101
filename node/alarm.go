package node

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
)

// identityAlarm is 1 while the identity template of this gateway's file is not the replicated one. Only the replicated one
// is used; a different one in the file misleads its readers.
type identityAlarm struct {
	gauge prometheus.Gauge
}

func newIdentityAlarm(r prometheus.Registerer) (*identityAlarm, error) {
	a := &identityAlarm{gauge: prometheus.NewGauge(prometheus.GaugeOpts{
		Namespace: "turnout", Name: "identity_differs",
		Help: "1 if bootstrap.identity of this gateway differs from the replicated identity template.",
	})}
	return a, r.Register(a.gauge)
}

// watchIdentity follows the replicated settings until ctx ends.
func (n *Node) watchIdentity(ctx context.Context) {
	var topo *fsm.Topology
	differs := false
	for {
		next, err := n.tables.WaitTopology(ctx, topo)
		if err != nil {
			return
		}
		topo = next
		have := topo.Settings.Identity
		was := differs
		differs = have != "" && have != n.config.Bootstrap.Identity
		n.identity.gauge.Set(0)
		if differs {
			n.identity.gauge.Set(1)
		}
		if differs && !was {
			n.log.Warn("bootstrap.identity of the configuration is ignored, because the replicated identity template differs",
				"configured", n.config.Bootstrap.Identity, "replicated", have)
		}
	}
}
