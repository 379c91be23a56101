package route

import "github.com/turnout-mqtt/turnout/fsm"

// RuleAtBinding returns a rule that may match a device and that names the node of its binding, nil if there is none.
// It is the best guess for a device whose rule is not certain: such a rule may have put the device there.
func (f *Forecaster) RuleAtBinding(c *fsm.Cluster, d *fsm.Device) *fsm.Rule {
	bound := member(c, d.Binding)
	if bound == nil {
		return nil
	}
	facts, known := recordFacts(f.id, d.Key)
	last := f.sure.match(&facts) // no rule behind this one applies
	for i := range f.maybe.rules {
		r := &f.sure.of.Items[i]
		if r.Node == bound.Name && r.Cluster == c.Name && (!known || f.maybe.rules[i].matches(&facts)) {
			return r
		}
		if i == last {
			break
		}
	}
	return nil
}
