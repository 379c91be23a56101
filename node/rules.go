package node

import (
	"context"
	"net/netip"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// rules judges lists of routing rules for the admin API, with the matcher that devices meet. It implements api.Rules.
type rules struct{ tables *fsm.Tables }

// HiddenRules implements api.Rules.
func (r rules) HiddenRules(list []fsm.Rule) (hidden []client.HiddenRule) {
	compiled, _ := route.CompileRules(&fsm.Rules{Items: list})
	for _, h := range compiled.Hidden() {
		hidden = append(hidden, client.HiddenRule{Name: string(h.Name), By: string(h.By)})
	}
	return hidden
}

// ForecastRules implements api.Rules.
func (r rules) ForecastRules(ctx context.Context, list []fsm.Rule) (out client.RuleForecast, err error) {
	id, err := route.ParseIdentity(r.tables.Topology().Settings.Identity)
	if err != nil {
		return out, err
	}
	f, err := route.ForecastOf(ctx, r.tables, id, list)
	if err != nil {
		return out, err
	}
	out = client.RuleForecast{Records: f.Records, Refused: f.Refused, Fixed: f.Fixed, Uncertain: f.Uncertain}
	for cluster, n := range f.MovedTo {
		if out.MovedTo == nil {
			out.MovedTo = map[string]int{}
		}
		out.MovedTo[string(cluster)] = n
		out.Moved += n
	}
	return out, nil
}

// JudgeRefusals returns a function that says why a device that is not blocked will be refused, or "".
func (r rules) JudgeRefusals() func(*fsm.Device) string {
	const noCluster = "it has no cluster, and the policy refuses unknown devices"
	topo := r.tables.Topology()
	id, _ := route.ParseIdentity(topo.Settings.Identity) // without it, the forecaster is never certain
	forecaster := route.NewForecaster(id, topo.Rules.List())
	return func(d *fsm.Device) string {
		switch rule, certain := forecaster.Rule(d); {
		case rule != nil && rule.Action == fsm.RuleRefuse:
			return "a routing rule refuses it"
		case rule != nil && rule.Action == fsm.RuleCluster, d.Cluster != 0, topo.Settings.Unknown.Kind != fsm.PolicyRefuse:
			return ""
		case !certain:
			return noCluster + ", unless a routing rule matches its connection"
		}
		return noCluster + "; name a cluster for it"
	}
}

// CountRuleEffect implements api.RuleEffects.
func (r rules) CountRuleEffect(ctx context.Context, list []fsm.Rule, at int) (client.RuleEffect, error) {
	id, err := route.ParseIdentity(r.tables.Topology().Settings.Identity)
	if err != nil {
		return client.RuleEffect{}, err
	}
	effect, err := route.CountEffect(ctx, r.tables, id, list, at)
	return client.RuleEffect(effect), err
}

// originIn returns what a question says about the connection of a device.
func originIn(q *client.ExplainQuery) route.KnownOrigin {
	from := route.KnownOrigin{Listener: q.Listener, ServerName: q.ServerName}
	if q.Source != nil {
		from.Source, _ = netip.ParseAddr(*q.Source)
	}
	if q.Protocol != nil {
		from.Protocol = route.ProtocolNamed(*q.Protocol)
	}
	return from
}
