package route

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Effect counts the recorded devices that match one rule, or may match it.
type Effect struct {
	Affected  int // the rule decides about them
	Moved     int // those of Affected that are recorded in another cluster than the rule's
	Assigned  int // an operator assigned, pinned or blocked them
	Earlier   int // an earlier rule decides about them
	Uncertain int // it depends on facts that a record does not have
}

// CountEffect looks at all device records for the effect of list[at].
func CountEffect(ctx context.Context, tables *fsm.Tables, id *Identity, list []fsm.Rule, at int) (e Effect, err error) {
	earlier, own := NewForecaster(id, list[:at]), NewForecaster(id, list[at:at+1])
	target := tables.Topology().Cluster(list[at].Cluster)
	err = eachRecord(ctx, tables, func(d *fsm.Device) { e.countDevice(d, earlier, own, target) })
	return e, err
}

func (e *Effect) countDevice(d *fsm.Device, earlier, own *Forecaster, target *fsm.Cluster) {
	facts, known := recordFacts(own.id, d.Key)
	switch {
	case known && own.maybe.match(&facts) == noRule:
	case fixed(d):
		e.Assigned++
	case known && earlier.sure.match(&facts) != noRule:
		e.Earlier++
	case !known || own.sure.match(&facts) == noRule || earlier.maybe.match(&facts) != noRule:
		e.Uncertain++
	default:
		if e.Affected++; target != nil && d.Cluster != 0 && d.Cluster != target.ID {
			e.Moved++
		}
	}
}
