package moves

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/assess"
	"github.com/turnout-mqtt/turnout/proxy"
)

// maxAsked is for how many devices of a plan the gateways are asked for sessions. Records are in the order of their keyed hashes, so the first ones are a
// fair sample of all.
const maxAsked = 200_000

// plan is what the records say about a move that has not started.
type plan struct {
	spec     fsm.MoveSpec
	evenRing bool // see fsm.StartMove
	devices  int
	leftOut  map[verdict]int
	keys     []fsm.DeviceKey // those of the list that move
	targets  map[proxy.Place]bool
	tally    *assess.Tally

	asked, connected int
	missing          []fsm.GatewayID
}

// barrierWait bounds how long a refusal waits for the leader.
const barrierWait = 5 * time.Second

// plan is newPlan, but it believes a refusal only if the tables have everything. Behind a load balancer, another gateway may just have acknowledged the
// end of an earlier move or a new cluster.
func (m *Moves) plan(ctx context.Context, in *client.MoveSpec, ask bool) (*plan, error) {
	spec, err := specOf(in)
	if err != nil {
		return nil, err
	}
	p, err := m.newPlan(ctx, spec, in.Keys, ask)
	if err == nil && p.devices > 0 {
		return p, nil
	}
	bounded, cancel := context.WithTimeout(ctx, barrierWait)
	defer cancel()
	if _, behind := m.barrier(bounded); behind != nil {
		return p, err
	}
	return m.newPlan(ctx, spec, in.Keys, ask)
}

// newPlan looks at all records, or at those of the keys if the move has a list. With ask, it also asks for sessions. The error is an *fsm.Error: a refusal that holds for the start, too.
func (m *Moves) newPlan(ctx context.Context, spec fsm.MoveSpec, keys []string, ask bool) (*plan, error) {
	if len(keys) > fsm.MaxMoveKeys {
		return nil, fsm.NewError(fsm.CodeInvalid, "keys", "at most %d devices in one move; split the list, or select the devices by cluster, prefix or pattern", fsm.MaxMoveKeys)
	}
	topo := m.tables.Topology()
	evenRing := needsEvenRing(topo, &spec) && topo.Features >= fsm.FeaturesFourth
	if err := (&fsm.StartMove{Spec: spec, EvenRing: evenRing}).Check(m.tables); err != nil {
		return nil, err
	}
	s, err := newSelector(ctx, m.tables, &spec, evenRing)
	if err != nil {
		return nil, planError(err)
	}
	p := &plan{spec: spec, evenRing: evenRing, leftOut: map[verdict]int{}, targets: map[proxy.Place]bool{}}
	p.tally = m.beginTally(spec.Force, ask)
	var sample []fsm.Holding
	add := func(h *fsm.Holding) {
		if h.Slot > 0 { // a move takes only the record's own device
			return
		}
		switch v := s.judge(&h.Device); {
		case v != taken:
			p.leftOut[v]++
			if evenRing && h.Binding == 0 && h.Pin == 0 { // it follows the new ring by itself
				if n := s.balance.owner(h.Key); n != nil {
					p.tally.AddMoved(h, fsm.Place{Cluster: h.Cluster, Node: n.ID})
				}
			}
		case ask && p.asked < maxAsked, s.dependsOnSession(&h.Device):
			sample = append(sample, *h)
			if sample[len(sample)-1].Key = cloneKey(h.Key); len(sample) == fsm.MaxBatch {
				m.addBySessions(ctx, p, s, sample)
				sample = sample[:0]
			}
		default:
			p.addDevice(h, s.findDestination(&h.Device))
		}
	}
	if spec.Listed {
		err = m.eachListed(ctx, keys, p, add)
	} else {
		err = m.assessor.Scan(ctx, s.filter, add)
	}
	if err != nil {
		return nil, planError(err)
	}
	if len(sample) > 0 {
		m.addBySessions(ctx, p, s, sample)
	}
	delete(p.leftOut, unmatched)
	return p, p.refuse(m.tables, s.topo)
}

func cloneKey(key fsm.DeviceKey) fsm.DeviceKey { return fsm.DeviceKey(strings.Clone(string(key))) }

func planError(err error) error {
	var refused *fsm.Error
	if errors.As(err, &refused) {
		return err
	}
	return fsm.NewError(fsm.CodeNoLeader, "", "looking at all device records took too long; nothing was written")
}

// eachListed visits the records of a list once each.
func (m *Moves) eachListed(ctx context.Context, keys []string, p *plan, visit func(*fsm.Holding)) error {
	open := slices.DeleteFunc(slices.Clone(m.tables.Moves()), func(m *fsm.Move) bool { return !m.State.Open() || m.Spec.Listed })
	others := make([]*selector, 0, len(open))
	for _, o := range open {
		if s, err := newSelector(ctx, m.tables, &o.Spec, false); err == nil {
			s.id, s.balance = o.ID, nil
			others = append(others, s)
		}
	}
	seen := make(map[string]struct{}, len(keys))
	for i, key := range keys {
		if i%1000 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		if _, twice := seen[key]; twice {
			continue
		}
		seen[key] = struct{}{}
		if !fsm.DeviceKey(key).Valid() {
			return fsm.NewError(fsm.CodeInvalid, "keys", "item %d is no device key: must be 1 to %d bytes of UTF-8", i+1, fsm.MaxKeyBytes)
		}
		d, ok := m.tables.Device(fsm.DeviceKey(key))
		if !ok || d.Cluster == 0 {
			p.leftOut[unknown]++
			continue
		}
		for _, o := range others {
			if o.filter.Cluster == d.Cluster && o.judge(&d) == taken {
				return fsm.NewError(fsm.CodeInUse, "keys", "move %d has item %d too and has not ended; wait for its end, or cancel it", o.id, i+1)
			}
		}
		m.tables.VisitHoldings(d.Key, func(h *fsm.Holding) bool { visit(h); return false })
	}
	return nil
}

func (p *plan) addDevice(h *fsm.Holding, to proxy.Place) {
	p.tally.AddMoved(h, fsm.Place{Cluster: to.Cluster, Node: to.Node})
	p.targets[to] = true
	if p.devices++; p.spec.Listed {
		p.keys = append(p.keys, h.Key)
	}
}

// addBySessions asks for the sessions of devices, and adds those to the plan that no rule holds.
func (m *Moves) addBySessions(ctx context.Context, p *plan, s *selector, devices []fsm.Holding) {
	keys := make([]fsm.DeviceKey, len(devices))
	for i := range devices {
		keys[i] = devices[i].Key
	}
	states, missing := m.fleet.FindDevices(ctx, keys, 0)
	for i := range states {
		d := &devices[i].Device
		to := s.findDestination(d)
		if s.mustStay(d, &states[i], to) {
			p.leftOut[ruled]++
			continue
		}
		p.addDevice(&devices[i], to)
		if p.asked++; len(states[i].Places) > 0 {
			p.connected++
		}
		if !states[i].RuleKnown && s.dependsOnSession(d) {
			p.tally.AddUncertain(d.Key)
		}
	}
	if len(missing) > len(p.missing) {
		p.missing = missing
	}
}

// probePlan returns how many nodes of the target answer. It refuses a plan that sends devices where none does.
func (m *Moves) probePlan(ctx context.Context, p *plan) (int, error) {
	topo := m.tables.Topology()
	to := topo.Cluster(p.spec.To)
	if to == nil {
		return 0, fsm.NewError(fsm.CodeInvalid, "to", "no such cluster")
	}
	answering := m.probeNodes(ctx, to, 0, func() {})
	for place := range p.targets {
		if len(answering) == 0 || place.Node != 0 && !slices.Contains(answering, place.Node) {
			return len(answering), fsm.NewError(fsm.CodeConflict, "to",
				"%s does not answer on its MQTT port", describePlace(topo, place))
		}
	}
	return len(answering), nil
}

// refuse says why the move must not start.
func (p *plan) refuse(tables *fsm.Tables, topo *fsm.Topology) error {
	if n := p.leftOut[moving]; n > 0 {
		return fsm.NewError(fsm.CodeInUse, "from", "%d of the devices are on the list of another move, which has not ended; wait for its end, or cancel it", n)
	}
	if room := roomIn(tables, topo.Cluster(p.spec.To)); room != nil && *room < p.devices && !p.spec.Rebalance {
		return fsm.NewError(fsm.CodeConflict, "to", "the cluster has room for %d of the %d devices: raise its max_devices, or move fewer", *room, p.devices)
	}
	return nil
}

// roomIn returns how many more devices a cluster takes, nil for any number.
func roomIn(tables *fsm.Tables, c *fsm.Cluster) *int {
	if c == nil || c.Spec.MaxDevices == 0 {
		return nil
	}
	room := max(0, int(c.Spec.MaxDevices)-tables.DevicesIn(c.ID))
	return &room
}

// PlanMove implements api.Moves.
func (m *Moves) PlanMove(ctx context.Context, in client.MoveSpec) (client.MovePlan, error) {
	p, err := m.plan(ctx, &in, true)
	if err != nil {
		return client.MovePlan{}, err
	}
	topo := m.tables.Topology()
	to := topo.Cluster(p.spec.To)
	if to == nil {
		return client.MovePlan{}, fsm.NewError(fsm.CodeInvalid, "to", "no such cluster")
	}
	out := client.MovePlan{Devices: p.devices, Connected: p.connected, Room: roomIn(m.tables, to), NewRing: p.evenRing}
	if out.NodesUp, err = m.probePlan(ctx, p); err != nil {
		out.Refusal = messageOf(err)
	} else if silent := to.NodesTaking() - out.NodesUp; silent > 0 {
		out.Warnings = append(out.Warnings, fmt.Sprintf("%d of the nodes of cluster %s did not answer", silent, to.Name))
	}
	if p.devices == 0 && !p.evenRing {
		out.Refusal = "nothing to move"
	}
	if opens := opening(p.spec.Window, time.Now()); !opens.IsZero() {
		out.Begins = &opens
	}
	if p.asked > 0 && p.asked < p.devices {
		out.Connected = int(float64(p.connected) * float64(p.devices) / float64(p.asked))
		out.Warnings = append(out.Warnings, fmt.Sprintf("the number of connected devices is an estimate from %d of them", p.asked))
	}
	for v, n := range p.leftOut {
		if out.LeftOut == nil {
			out.LeftOut = map[string]int{}
		}
		out.LeftOut[string(v)] = n
	}
	for _, id := range p.missing {
		out.Missing, out.Partial = append(out.Missing, string(id)), true
	}
	closeRate := topo.Settings.Closing.Rate()
	if closeRate == 0 && p.spec.Close != fsm.CloseNextConnect && out.Connected > 0 {
		out.Warnings = append(out.Warnings, "closing of connections is stopped in the settings: connected devices wait until it is allowed again")
	}
	out.Seconds = roundUpSeconds(estimateDuration(&p.spec, p.devices, out.Connected, closeRate))
	out.Warnings = append(out.Warnings, p.warnings(topo, to)...)
	if after := m.tables.DevicesIn(to.ID) + p.devices; to.Spec.Capacity > 0 && after > int(to.Spec.Capacity) && !p.spec.Rebalance {
		out.Warnings = append(out.Warnings, fmt.Sprintf("cluster %s will have %d devices, above its capacity of %d", to.Name, after, to.Spec.Capacity))
	}
	out.Assessment = p.tally.Finish(ctx)
	for _, f := range out.Assessment.Findings { // for clients that know no assessments
		out.Warnings = append(out.Warnings, f.Text())
	}
	return out, nil
}

func (p *plan) warnings(topo *fsm.Topology, to *fsm.Cluster) (out []string) {
	if from := topo.Cluster(p.spec.From); from != nil && from.Spec.CarrySessions && !to.Spec.CarrySessions && p.devices > 0 {
		out = append(out, fmt.Sprintf("a revert would lose sessions: cluster %s does not have --carry-sessions", to.Name))
	}
	if p.evenRing {
		out = append(out, "the cluster gets the even hash ring: devices without a binding may get another node when they connect again")
	} else if needsEvenRing(topo, &p.spec) {
		out = append(out, "the cluster keeps its uneven hash ring; rebalance it again when all gateways are upgraded")
	}
	if from := topo.Cluster(p.spec.From); from != nil && from.OnStandby {
		switch standby := from.Spec.Standby; standby {
		case to.Name:
			out = append(out, fmt.Sprintf("no node of cluster %s answers, and its devices are at its standby %s already: they stay connected, and do not return when %s is back", from.Name, standby, from.Name))
		default:
			out = append(out, fmt.Sprintf("no node of cluster %s answers: its devices move from its standby %s, and do not return when %s is back", from.Name, standby, from.Name))
		}
	}
	for _, c := range topo.Clusters {
		if c.OnStandby && c.Spec.Standby == p.spec.From {
			out = append(out, fmt.Sprintf("cluster %s is the standby of %s at the moment; the devices of %s that are there do not move", p.spec.From, c.Name, c.Name))
		}
	}
	if per := to.Spec.ConnectsPerSecond; per > 0 && p.connected > 0 && min(p.spec.Rate, topo.Settings.Closing.Rate()) > per {
		out = append(out, fmt.Sprintf("cluster %s takes %d connects a second: if more devices than that are disconnected, it refuses some at first, and the move may stop itself", to.Name, per))
	}
	if u := topo.Settings.Unknown; !p.spec.Rebalance && u.Kind == fsm.PolicyCluster && u.Cluster == p.spec.From {
		out = append(out, fmt.Sprintf("the policy still sends new devices to cluster %s", p.spec.From))
	}
	return out
}
