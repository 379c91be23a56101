package moves

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

const (
	// firstLook is how long a device that was refused may try again before it is missing.
	firstLook = 5 * time.Second
	// unsureTime is how much longer a device may take while a gateway does not answer.
	unsureTime = 15 * time.Second
	// quickLook is the pause between looks at devices that have just moved.
	quickLook = 50 * time.Millisecond
	// askPause is the pause between questions to the gateways, for each device in flight. Every gateway looks each of
	// them up, so this bounds the cost of a fast move.
	askPause = 100 * time.Microsecond
)

// arrival is a device that was connected when its record changed.
type arrival struct {
	key     fsm.DeviceKey
	to      *target
	since   time.Time
	refused bool
	marked  bool // its record has its stage; false in a revert below fsm.FeaturesFourth
}

// arrivals are the devices that a worker expects. A new leader finds them in the records.
type arrivals struct {
	inFlight  []arrival      // the move waits for these; the oldest first
	overdue   []arrival      // it does not wait for these, but counts them if they come
	asked     time.Time      // when the gateways were last asked for inFlight
	causes    map[string]int // why devices are missing, in words
	throttled int            // devices that were refused because too many connected
	rejected  int            // devices that connected again and were refused or led elsewhere
}

// arrivalCounts are the connected devices of a move, or of its revert once that has begun.
type arrivalCounts struct{ pending, arrived, missing, diverted int }

func countArrivals(m *fsm.Move, p *fsm.MoveProgress) arrivalCounts {
	if m.Reverting {
		pending := p.BackLive - p.BackArrived - p.BackMissing - p.BackDiverted
		return arrivalCounts{int(pending), int(p.BackArrived), int(p.BackMissing), int(p.BackDiverted)}
	}
	return arrivalCounts{int(p.Live - p.Arrived - p.Missing), int(p.Arrived), int(p.Missing), int(p.Diverted)}
}

// countSinceResume returns how many devices have arrived, and how many have not, since an operator let the move go on.
func countSinceResume(m *fsm.Move) (arrived, failed int) {
	now, then := countArrivals(m, &m.Progress), countArrivals(m, &m.Judged)
	return max(0, now.arrived-then.arrived), max(0, now.missing+now.diverted-then.missing-then.diverted)
}

func awaitedStages(m *fsm.Move) (live, missing fsm.MoveStage) {
	if m.Reverting {
		return fsm.StageBackLive, fsm.StageBackMissing
	}
	return fsm.StageLive, fsm.StageMissing
}

func collectKeys(list []arrival) []fsm.DeviceKey {
	keys := make([]fsm.DeviceKey, len(list))
	for i := range list {
		keys[i] = list[i].key
	}
	return keys
}

func (a *arrivals) expectDevice(device arrival, wait bool) {
	if !wait {
		a.overdue = append(a.overdue, device)
		return
	}
	a.inFlight = append(a.inFlight, device)
	device.to.inFlight++
	device.to.peak = max(device.to.peak, device.to.inFlight)
}

// describeCause returns a sentence with the most frequent cause, empty if none is known.
func (a *arrivals) describeCause() string {
	cause, most := "", 0
	for c, n := range a.causes {
		if n > most || n == most && c < cause {
			cause, most = c, n
		}
	}
	if cause == "" {
		return ""
	}
	return fmt.Sprintf(" The most frequent cause: %s.", cause)
}

// recallArrivals finds the devices that the records still expect.
func (w *worker) recallArrivals(ctx context.Context, m *fsm.Move) {
	if c := countArrivals(m, &m.Progress); c.pending+c.missing == 0 {
		return
	}
	var owner func(fsm.DeviceKey) *fsm.Node
	if c := w.tables.Topology().Cluster(m.Spec.To); c != nil && m.Spec.Rebalance {
		owner, _ = route.Owners(c) // without a ring, no device can connect either
	}
	now := time.Now()
	live, missing := awaitedStages(m)
	_ = eachDevice(ctx, w.tables, "", fsm.DeviceFilter{Moved: w.id}, func(d *fsm.Device) {
		if d.Moved.Stage != live && d.Moved.Stage != missing {
			return
		}
		to := proxy.Place{Cluster: d.Cluster}
		if owner != nil {
			to.Node = cmp.Or(d.Binding, cmp.Or(owner(d.Key), &fsm.Node{}).ID)
		}
		wait := d.Moved.Stage == live && m.Spec.Close != fsm.CloseNextConnect
		w.arrivals.expectDevice(arrival{key: d.Key, to: w.findTarget(to), since: now, marked: true}, wait)
	})
}

// outcome is what a look at an expected device finds.
type outcome uint8

const (
	onItsWay outcome = iota
	seenAtTarget
	boundAtTarget // its binding has counted it already
	atStandby
	timedOut
	ledElsewhere
	changedByOperator
)

// checkArrivals finds out what became of the expected devices, when that is due. The longer nothing has moved, the less
// often it looks.
func (w *worker) checkArrivals(ctx context.Context, m *fsm.Move) {
	a, now := &w.arrivals, time.Now()
	quiet := now.Sub(w.lastBatch)
	if !now.Before(w.lookAt) {
		w.settleBound(m)
		if list := a.inFlight; now.Sub(a.asked) >= min(askPause*time.Duration(len(list)), glance) {
			a.inFlight, a.asked = nil, now
			for len(list) > 0 {
				list = w.settleBatch(ctx, m, list, true)
			}
		}
		w.lookAt = time.Now().Add(min(max(quiet/5, quickLook), glance))
	}
	if list := a.overdue; !now.Before(w.overdueAt) && len(list) > 0 {
		a.overdue = nil
		rest := w.settleBatch(ctx, m, list, false)
		a.overdue = append(rest, a.overdue...)
		w.overdueAt = now.Add(min(max(quiet/100, glance), time.Minute))
	}
}

// settleBound counts the devices in flight whose binding shows their arrival. That needs no question to the gateways.
func (w *worker) settleBound(m *fsm.Move) {
	w.arrivals.inFlight = slices.DeleteFunc(w.arrivals.inFlight, func(a arrival) bool {
		if d, _ := w.tables.Device(a.key); d.Moved.By != w.id || d.Moved.Stage != fsm.StageArrived {
			return false
		}
		w.countArrival(m, &a)
		a.to.inFlight--
		return true
	})
}

func (w *worker) countArrival(m *fsm.Move, a *arrival) {
	a.to.noteArrival(a.since, min(m.Spec.Rate, w.tables.Topology().Settings.Closing.Rate()))
	w.tested, w.inherited = true, 0
}

// settleBatch looks for the first devices of a list, writes what became of them, and queues again those that are still
// expected. It returns the rest of the list.
func (w *worker) settleBatch(ctx context.Context, m *fsm.Move, list []arrival, inFlight bool) []arrival {
	keys := collectKeys(list[:min(len(list), fsm.MaxBatch)])
	keys = keys[:fitting(keys)]
	states, silent := w.fleet.FindDevices(ctx, keys, time.Since(list[0].since)+quickLook)
	outcomes, marks := make([]outcome, len(keys)), map[outcome][]fsm.DeviceKey{}
	for i := range keys {
		o := w.judgeArrival(m, &list[i], &states[i], len(silent) > 0)
		if inFlight && o == onItsWay && states[i].Unsure && states[i].Refused == "" {
			w.noteOpenQuestion(keys)
		}
		if outcomes[i] = o; list[i].marked && (o == seenAtTarget || o == timedOut && inFlight) {
			marks[o] = append(marks[o], keys[i])
		}
	}
	if !w.markDevices(ctx, fsm.StageArrived, marks[seenAtTarget]) || !w.markDevices(ctx, fsm.StageMissing, marks[timedOut]) {
		clear(outcomes) // the next look tries again
	}
	for i, o := range outcomes {
		if o == seenAtTarget || o == boundAtTarget {
			w.countArrival(m, &list[i])
		}
	}
	for i, o := range outcomes {
		if inFlight {
			list[i].to.inFlight--
			w.countFailure(&list[i], o, &states[i])
		}
		if o == onItsWay || o == timedOut || o == atStandby {
			w.arrivals.expectDevice(list[i], inFlight && o == onItsWay)
		}
	}
	return list[len(keys):]
}

// judgeArrival says what became of a device. unsure is whether a gateway did not answer.
func (w *worker) judgeArrival(m *fsm.Move, a *arrival, s *fleet.DeviceState, unsure bool) outcome {
	d, known := w.tables.Device(a.key)
	to := a.to.place
	atTarget := func(p proxy.Place) bool { return p.Cluster == to.Cluster && (to.Node == 0 || p.Node == to.Node) }
	switch {
	case d.Moved.By == w.id && d.Moved.Stage == fsm.StageArrived:
		return boundAtTarget
	case slices.ContainsFunc(s.Places, atTarget):
		return seenAtTarget
	case known && d.Cluster != to.Cluster && d.Origin == fsm.OriginPlaced:
		return ledElsewhere
	case d.Cluster != to.Cluster, a.marked && d.Moved.By != w.id:
		return changedByOperator
	case slices.ContainsFunc(s.Places, func(p proxy.Place) bool { return w.isAtStandby(p.Cluster, &d) }):
		return atStandby
	}
	topo, limit := w.tables.Topology(), time.Duration(m.Spec.Arrive)*time.Second
	switch c := topo.ClusterByID(to.Cluster); {
	case len(s.Places) > 0 && (topo.Settings.Closing.Rate() == 0 || c != nil && c.OnStandby):
		a.since = time.Now() // nobody closes its session for now
	case s.Unsure && s.Refused == "":
		return onItsWay // it may be at a gateway that is being upgraded
	case len(s.Places) == 0 && s.Refused != "":
		limit = min(firstLook, limit/2)
	case unsure:
		limit += unsureTime
	}
	if time.Since(a.since) < limit {
		return onItsWay
	}
	return timedOut
}

// countFailure notes if a device in flight was refused or has failed to arrive.
func (w *worker) countFailure(a *arrival, o outcome, s *fleet.DeviceState) {
	if s.Refused != "" && !a.refused {
		a.refused = true
		a.to.noteRefusal(a.since)
	}
	switch o {
	case timedOut, atStandby:
		w.arrivals.causes[cmp.Or(w.explainAbsence(s), "the device did not connect again")]++
	case ledElsewhere:
		w.arrivals.causes["a routing rule led the device elsewhere"]++
	default:
		return
	}
	a.to.noteFailure(a.since)
	if a.refused || o == ledElsewhere {
		w.arrivals.rejected++
	}
	if limit := budget.Limit(s.Refused); limit == budget.ClusterRate || limit == budget.NodeRate {
		w.arrivals.throttled++
	}
}

// explainAbsence says why a device is not at its target. It is empty if no gateway has heard of the device.
func (m *Moves) explainAbsence(s *fleet.DeviceState) string {
	if len(s.Places) > 0 {
		return "the device is connected to " + describePlace(m.tables.Topology(), s.Places[0])
	}
	return s.Cause
}

// isAtStandby reports whether a device is at the standby of its cluster, which it returns from without the move. A device that came from that very cluster may
// just not have been disconnected yet.
func (w *worker) isAtStandby(at fsm.ClusterID, d *fsm.Device) bool {
	topo := w.tables.Topology()
	home, standby := topo.ClusterByID(d.Cluster), topo.ClusterByID(at)
	return home != nil && standby != nil && home.Spec.Standby == standby.Name && d.Moved.Cluster != at
}

// markDevices writes what became of devices, and reports whether it could.
func (w *worker) markDevices(ctx context.Context, stage fsm.MoveStage, keys []fsm.DeviceKey) bool {
	if len(keys) == 0 {
		return true
	}
	_, err := w.propose(ctx, &fsm.MarkMoveDevices{Move: w.id, Stage: stage, Keys: keys})
	return err == nil
}
