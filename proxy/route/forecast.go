package route

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Forecast says what rules would do with the devices that have a record, when they connect next.
type Forecast struct {
	Records   int
	MovedTo   map[fsm.ClusterName]int // devices that would go to another cluster than the recorded one
	Refused   int                     // by a rule
	Fixed     int                     // an operator assigned, pinned or blocked them, so no rule concerns them
	Uncertain int                     // their way depends on facts that a record does not have
}

// ForecastOf looks at all device records. A record has the device key, and the client ID, user name and common name if the identity template puts them
// there.
func ForecastOf(ctx context.Context, tables *fsm.Tables, id *Identity, list []fsm.Rule) (f Forecast, err error) {
	f.MovedTo = map[fsm.ClusterName]int{}
	rules, topo := NewForecaster(id, list), tables.Topology()
	err = eachRecord(ctx, tables, func(d *fsm.Device) { f.add(topo, rules, d) })
	return f, err
}

// eachRecord visits all device records until ctx ends. A record is valid until visit returns.
func eachRecord(ctx context.Context, tables *fsm.Tables, visit func(*fsm.Device)) error {
	seen := 0
	tables.EachHolding(fsm.DeviceFilter{}, func(h *fsm.Holding) bool {
		if seen++; h.Slot == 0 {
			visit(&h.Device)
		}
		return seen%fsm.MaxBatch != 0 || ctx.Err() == nil
	})
	return ctx.Err()
}

// Forecaster says where routing rules lead devices of which only the record is known. It has the rules twice: as they are, and without the conditions that a
// record says nothing about. What the second finds ahead of the first may match.
type Forecaster struct {
	id          *Identity
	sure, maybe *Rules // they are the same if records tell every condition
}

// NewForecaster compiles rules for the devices of an identity template, which may be nil.
func NewForecaster(id *Identity, list []fsm.Rule) *Forecaster {
	sure, _ := CompileRules(&fsm.Rules{Items: list})
	maybe := &Rules{of: sure.of, rules: make([]rule, len(sure.rules))}
	differs := false
	for i := range sure.rules {
		r := &maybe.rules[i]
		r.broken = sure.rules[i].broken
		for _, p := range sure.rules[i].patterns {
			if id != nil && id.tells(p.what) {
				r.patterns = append(r.patterns, p)
			}
		}
		full := &sure.rules[i]
		differs = differs || len(r.patterns) < len(full.patterns) || full.network.IsValid() || full.protocol != 0
	}
	if !differs {
		return &Forecaster{id: id, sure: sure, maybe: sure}
	}
	maybe.file()
	return &Forecaster{id: id, sure: sure, maybe: maybe}
}

// Rule returns the rule that decides about a device; nil: none does. certain is false if that depends on facts that a record does not have, such as the
// listener.
func (f *Forecaster) Rule(d *fsm.Device) (r *fsm.Rule, certain bool) {
	if len(f.sure.rules) == 0 || fixed(d) {
		return nil, true
	}
	facts, ok := recordFacts(f.id, d.Key)
	at := f.sure.match(&facts)
	if !ok || f.maybe != f.sure && f.maybe.match(&facts) != at {
		return nil, false
	}
	if at == noRule {
		return nil, true
	}
	return &f.sure.of.Items[at], true
}

// fixed reports whether an operator decided about the device itself, so that no rule concerns it.
func fixed(d *fsm.Device) bool {
	return d.Blocked || d.Cluster != 0 && (d.Origin == fsm.OriginAssigned || d.Pin != 0)
}

func (f *Forecast) add(topo *fsm.Topology, rules *Forecaster, d *fsm.Device) {
	f.Records++
	if fixed(d) {
		f.Fixed++
		return
	}
	switch r, certain := rules.Rule(d); {
	case !certain:
		f.Uncertain++
	case r == nil:
	case r.Action == fsm.RuleRefuse:
		f.Refused++
	case r.Action == fsm.RuleCluster:
		if c := topo.Cluster(r.Cluster); c != nil && d.Cluster != 0 && c.ID != d.Cluster {
			f.MovedTo[r.Cluster]++
		}
	}
}
