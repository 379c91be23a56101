package assess

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// An early value is a retained message that an application published for a key without a record. Only the gateway that
// routed it knows of it. That gateway also flags the value when the device misses it, so a silent one is no finding.

// newcomer is a device that gets its first record.
type newcomer struct {
	key fsm.DeviceKey
	to  fsm.Place
}

type earlyCache struct {
	mu     sync.Mutex
	values map[fsm.DeviceKey][][]fsm.Leg
	at     time.Time
}

func (a *Assessor) gatherEarlyValues(ctx context.Context, shared bool) map[fsm.DeviceKey][][]fsm.Leg {
	c := &a.early
	if !shared {
		c = &earlyCache{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > sharedAge {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), sharedWait)
		defer cancel()
		c.values, c.at = a.o.GatherEarlyValues(ctx), time.Now()
	}
	return c.values
}

// reportEarlyValues counts the keys that the change leads away from their early values.
func (t *Tally) reportEarlyValues(ctx context.Context) {
	reroutes := t.before != t.after
	if t.assessor.o.GatherEarlyValues == nil || !reroutes && len(t.newcomers) == 0 {
		return
	}
	values := t.assessor.gatherEarlyValues(ctx, t.single && !t.DryRun)
	var missing group
	for _, n := range t.newcomers {
		if n.to.Cluster != 0 && t.lacksValue(n.to, values[n.key]) {
			missing.add(string(n.key))
		}
	}
	if reroutes {
		for key, brokers := range values {
			if _, recorded := t.assessor.o.Tables.Device(key); !recorded && t.leadsAway(key, brokers) {
				missing.add(string(key))
			}
		}
	}
	t.report.add(ofDevices(retainedEarly, "without a record may miss retained messages that applications have published "+
		"for them at another broker", "publish those messages again after the change"), missing)
}

// leadsAway reports whether a key gets a new possible home that lacks one of its values.
func (t *Tally) leadsAway(key fsm.DeviceKey, values [][]fsm.Leg) bool {
	was := slices.Concat(t.before.view().PredictHomes(key)...)
	return slices.ContainsFunc(slices.Concat(t.after.view().PredictHomes(key)...), func(home fsm.Place) bool {
		return !slices.Contains(was, home) && t.lacksValue(home, values)
	})
}

// lacksValue reports whether one of the values did not go to a place of the later topology.
func (t *Tally) lacksValue(home fsm.Place, values [][]fsm.Leg) bool {
	isHome := func(l fsm.Leg) bool { return t.after.isSameBroker(home, t.before, fsm.Place(l)) }
	return slices.ContainsFunc(values, func(legs []fsm.Leg) bool { return !slices.ContainsFunc(legs, isHome) })
}
