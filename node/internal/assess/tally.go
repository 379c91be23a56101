package assess

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Tally counts the devices of one change, and makes its assessment. It is for one goroutine.
type Tally struct {
	// DryRun also tries the channels, which takes seconds if a broker is down.
	DryRun bool
	// AwaitsApplications is for a move, which waits until its target has the subscriptions of all applications.
	AwaitsApplications bool

	assessor      *Assessor
	before, after *routing
	report        report
	predicted     []client.Finding // worded by the part that will carry the change out
	paths         map[path]*pathCount
	abandoned     map[fsm.Place]*abandonedCount
	standbys      map[fsm.ClusterID]*pathCount // the devices of clusters that get a standby
	arrivals      map[fsm.Leg]bool             // legs of the later topology that get devices
	filters       map[filterKey]foreignFilters
	pins          struct{ locked, lost, holding group }
	opened        []fsm.ClusterName      // that the policy or a rule begins to send new devices to
	held          map[fsm.ClusterID]bool // removed clusters in which the tables themselves know of something to fetch
	uncertain     group                  // a rule may lead them elsewhere
	unblocked     group                  // by a restore
	newcomers     []newcomer
	// single marks the write of one device, which must not wait for slow gateways.
	single bool
}

// path is what a change does to a device.
type path struct {
	session fsm.Place   // where its session is; zero if it has not connected
	was, to destination // without the change, and with it
	// untracked says that the change deletes what the tables know about the session.
	untracked bool
	// passedOn says that a move brought the device to its cluster, and it has not connected there.
	passedOn bool
}

// fate is what becomes of a session.
type fate uint8

const (
	fateUnchanged fate = iota
	fateCarried
	fateLeft      // it stays at a broker that does not carry sessions
	fateAbandoned // it would have been carried, and the tables forget its broker
)

// pathCount has the devices of one path.
type pathCount struct {
	fate       fate
	wasDue     bool // the session had yet to follow an earlier change
	mayBeLeft  bool // it would stay behind if it followed that change first
	relocates  bool
	changes    bool // it goes to another broker than without the change
	losesTrack bool // it stays where the device goes, but the tables forget that
	endsLater  bool // it is on a node that the tables forget, and ends when that node stops
	seesTopics bool // other topics may reach the devices differently

	devices              group
	unknownSubscriptions group
	persistent           group // with losesTrack or endsLater
	topics               topicCount
}

// Begin starts the assessment of a change of device records.
func (a *Assessor) Begin() *Tally {
	r := a.findRouting(a.o.Tables.Topology())
	return a.begin(r, r)
}

func (a *Assessor) begin(before, after *routing) *Tally {
	return &Tally{
		assessor: a, before: before, after: after, report: report{}, paths: map[path]*pathCount{},
		abandoned: map[fsm.Place]*abandonedCount{}, arrivals: map[fsm.Leg]bool{}, filters: map[filterKey]foreignFilters{},
		held: map[fsm.ClusterID]bool{}, standbys: map[fsm.ClusterID]*pathCount{},
	}
}

// AddMoved counts a device that a move takes to a cluster. With node 0, the hash ring chooses the node.
func (t *Tally) AddMoved(h *fsm.Holding, to fsm.Place) {
	c := t.after.topo.ClusterByID(to.Cluster)
	if c == nil {
		return
	}
	t.addPath(h, path{
		was: t.before.findDestination(&h.Device),
		to:  t.after.findNode(c, &fsm.Device{Key: h.Key, Binding: to.Node}, ""),
	})
}

// AddUncertain counts a moved device that a routing rule may lead elsewhere.
func (t *Tally) AddUncertain(key fsm.DeviceKey) { t.uncertain.add(string(key)) }

// AddChanged counts a device whose record is replaced. after is nil if the record is deleted.
func (t *Tally) AddChanged(key fsm.DeviceKey, after *fsm.Device) {
	recorded := t.assessor.o.Tables.VisitHoldings(key, func(h *fsm.Holding) bool {
		t.addDevice(h, after, after == nil)
		return after == nil // only a deletion concerns the other tenants of the key
	})
	if !recorded && after != nil && after.Cluster != 0 {
		to := t.after.findDestination(after).Place
		t.noteArrival(to)
		t.newcomers = append(t.newcomers, newcomer{key, to})
	}
}

// addDevice counts a device by its record before and after. after is nil if it has none then. It reports whether that
// record tells which rule will decide.
func (t *Tally) addDevice(h *fsm.Holding, after *fsm.Device, untracked bool) (certain bool) {
	if after == nil {
		after = &fsm.Device{Key: h.Key, Origin: fsm.OriginPlaced, Tenant: h.Tenant}
	}
	rule, certain := t.after.findDecidingRule(after)
	if after.Blocked && after.Cluster == 0 && t.isOnlyABlock(h) {
		return certain
	}
	p := path{was: t.before.findDestination(&h.Device), to: t.after.followRule(after, rule), untracked: untracked}
	if h.Pin != 0 || after.Pin != 0 {
		t.countPin(h, after, &p)
	}
	t.addPath(h, p)
	return certain
}

// isOnlyABlock reports whether a record does nothing but refuse its key: it names no home and no session.
func (t *Tally) isOnlyABlock(h *fsm.Holding) bool {
	return h.Blocked && h.Cluster == 0 && len(h.Session.Left) == 0 && locateSession(t.before.topo, h).Cluster == 0
}

// losesBlock reports whether a device can connect sooner with the record after, which is nil if it has none.
func losesBlock(before, after *fsm.Device) bool {
	if !before.Blocked || after == nil || !after.Blocked {
		return before.Blocked
	}
	return after.BlockedUntil != 0 && (before.BlockedUntil == 0 || after.BlockedUntil < before.BlockedUntil)
}

func (t *Tally) countPin(h *fsm.Holding, after *fsm.Device, p *path) {
	held := h.Pin != 0 && p.was.Node == h.Pin
	switch {
	case p.to.obstacle == refusedByPin:
		if p.was.obstacle != refusedByPin && !after.Blocked {
			t.pins.locked.add(string(h.Key))
		}
	case !held, after.Cluster == 0:
	case p.to.Node == after.Pin:
		if isDraining(t.after.topo, p.to.Place) && !isDraining(t.before.topo, p.to.Place) {
			t.pins.holding.add(string(h.Key))
		}
	case after.Pin != 0, after.Cluster != h.Cluster: // otherwise the operator takes the pin away
		t.pins.lost.add(string(h.Key))
	}
}

func isDraining(topo *fsm.Topology, p fsm.Place) bool {
	if c := topo.ClusterByID(p.Cluster); c != nil {
		n, _ := c.Node(p.Node)
		return n.Draining
	}
	return false
}

func (t *Tally) addPath(h *fsm.Holding, p path) {
	if p.session = locateSession(t.before.topo, h); t.losesPresumption(h) {
		p.session = fsm.Place{}
	}
	p.passedOn = p.session.Cluster == 0 && h.Moved.By != 0 && h.Moved.Stage != fsm.StageListed
	for _, left := range h.Session.Left {
		if left.Outcome.Waiting() {
			t.countWaiting(h, left.Place, &p)
		} else if hasUncopied(left) {
			t.countUncopied(h, left.Place, &p)
		}
	}
	n := t.findPath(&p)
	n.devices.add(string(h.Key))
	switch n.fate {
	case fateCarried:
		if !h.Session.Clean && !t.before.topo.HasAllFilters(h) {
			n.unknownSubscriptions.add(string(h.Key))
		}
	case fateAbandoned:
		t.findAbandoned(p.session).add(h, n.wasDue && (h.IsPersistent() || t.held[p.session.Cluster]))
	}
	if (n.losesTrack || n.endsLater) && h.IsPersistent() {
		n.persistent.add(string(h.Key))
	}
	t.countTopics(h, &p, n)
}

// losesPresumption reports whether an imported device's cluster gets a second broker. Its session is then no longer
// looked for at the first one.
func (t *Tally) losesPresumption(h *fsm.Holding) bool {
	if !h.Session.Presumed || h.Binding != 0 || h.Pin != 0 || h.Noted.Cluster != 0 {
		return false
	}
	c := t.after.topo.ClusterByID(h.Session.At.Cluster)
	return c != nil && len(c.Nodes) > 1 && !sharesSessions(c)
}

func (t *Tally) findPath(p *path) *pathCount {
	n := t.paths[*p]
	if n == nil {
		n = t.judgePath(p)
		t.paths[*p] = n
	}
	return n
}

// locateSession returns the broker that has a device's session and retained messages, zero if it has not connected.
func locateSession(topo *fsm.Topology, h *fsm.Holding) fsm.Place {
	home := fsm.Place{Cluster: h.Cluster, Node: cmp.Or(h.Pin, h.Binding)}
	switch c := topo.ClusterByID(h.Cluster); {
	case h.Noted.Cluster != 0 && topo.ClusterByID(h.Noted.Cluster) != nil:
		return h.Noted
	case h.Session.At.Cluster != 0:
		return h.Session.At
	case c != nil && (home.Node != 0 || c.Spec.NotSticky):
		return home
	}
	return fsm.Place{}
}

// judgePath decides what follows from a path, whichever device takes it.
func (t *Tally) judgePath(p *path) *pathCount {
	n := &pathCount{}
	connected := p.session.Cluster != 0
	changes := p.was != p.to && !t.after.isSameBroker(p.to.Place, t.before, p.was.Place)
	arrives := connected && t.after.isSameBroker(p.to.Place, t.before, p.session)
	n.relocates = p.was.Cluster != 0 && p.to.Cluster != 0 && (t.nameBefore(p.was.Cluster) != t.nameAfter(p.to.Cluster) ||
		connected && p.was.Node != p.to.Node && p.session.Node != p.to.Node && (changes || t.isKept(p.was.Place)))
	if n.changes = changes; changes {
		t.noteArrival(p.to.Place)
	}
	n.seesTopics = t.seesTopics(p)
	n.wasDue = connected && !t.before.topo.SharesSessions(p.session, p.was.Place)
	if was := p.was.Place; n.wasDue && changes && t.before.canCarry(p.session, was.Cluster) {
		n.mayBeLeft = t.isKept(was) && !t.after.canCarry(was, was.Cluster)
	}
	was, _ := t.before.topo.ResolvePlace(p.session)
	kept, _ := t.after.topo.ResolvePlace(p.session)
	forgotten := was != nil && kept == nil
	n.endsLater = t.forgetsSessionNode(p.session)
	if !connected || arrives {
		n.losesTrack = arrives && (forgotten || p.untracked)
		return n
	}
	switch could := t.before.canCarry(p.session, p.was.Cluster); {
	case !p.untracked && t.after.canCarry(p.session, p.was.Cluster):
		if changes && p.to.Cluster != 0 {
			n.fate = fateCarried
		}
	case could && !t.after.canCarry(p.session, p.was.Cluster) && (changes || n.wasDue):
		n.fate = fateAbandoned
	case changes || forgotten || could && n.wasDue:
		n.fate = fateLeft
	}
	return n
}

// forgetsSessionNode reports whether the change takes a running node, with which sessions end, from a cluster that stays.
func (t *Tally) forgetsSessionNode(p fsm.Place) bool {
	c := t.before.topo.ClusterByID(p.Cluster)
	if c == nil || !keepsSessionsPerNode(c) || t.after.topo.ClusterByID(c.ID) == nil {
		return false
	}
	n, member := c.Node(p.Node)
	return member && n.State != fsm.NodeDown && !t.isKept(p)
}

// isKept reports whether a node of the earlier topology is in the later one too.
func (t *Tally) isKept(p fsm.Place) bool { return t.after.topo.ClusterOfNode(p.Node) != nil }

func (t *Tally) noteArrival(p fsm.Place) {
	if c := t.after.topo.ClusterByID(p.Cluster); c != nil {
		t.arrivals[c.LegOf(p.Node)] = true
	}
}

func (t *Tally) nameBefore(id fsm.ClusterID) fsm.ClusterName { return nameCluster(t.before.topo, id) }
func (t *Tally) nameAfter(id fsm.ClusterID) fsm.ClusterName  { return nameCluster(t.after.topo, id) }

func nameCluster(topo *fsm.Topology, id fsm.ClusterID) fsm.ClusterName {
	if c := topo.ClusterByID(id); c != nil {
		return c.Name
	}
	return ""
}

// Finish asks the gateways what the tables do not say, and returns the assessment. Call it once.
func (t *Tally) Finish(ctx context.Context) *client.Assessment {
	t.reportObstacles()
	t.reportPins()
	t.reportSessions(ctx)
	t.reportEarlyValues(ctx)
	t.reportTopics()
	t.reportLeftSharing()
	t.reportProtocols(ctx)
	t.reportApplications(ctx)
	return &client.Assessment{Relocations: t.listRelocations(), Findings: append(t.report.listFindings(), t.predicted...)}
}

func (t *Tally) listRelocations() (list []client.Relocation) {
	counts := map[client.Relocation]int{}
	for p, n := range t.paths {
		if n.relocates {
			from, to := t.nameBefore(p.was.Cluster), t.nameAfter(p.to.Cluster)
			counts[client.Relocation{From: string(from), To: string(to)}] += n.devices.count
		}
	}
	for r, devices := range counts {
		r.Devices = devices
		list = append(list, r)
	}
	slices.SortFunc(list, func(a, b client.Relocation) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	return list
}

func (t *Tally) reportObstacles() {
	for p, n := range t.paths {
		if p.was.obstacle != routed {
			continue
		}
		switch p.to.obstacle {
		case refusedByRule:
			t.report.add(ofDevices(devicesRefused, "will be refused by a routing rule",
				"assign those that must still connect, or narrow the rule"), n.devices)
		case refusedByPolicy:
			t.report.add(ofDevices(devicesRefused, "will have no cluster, and the policy refuses such devices",
				"assign those that must still connect"), n.devices)
		case refusedWithoutNodes:
			t.report.add(ofDevices(devicesRefused, "will belong to a cluster without nodes",
				"add a node to that cluster first"), n.devices)
		case leftToPolicy:
			t.report.add(ofDevices(destinationUnknown, "will have no cluster, and the policy may choose another one",
				"assign those that must keep their broker"), n.devices)
		}
	}
	t.report.add(ofDevices(destinationUnknown,
		"may be led elsewhere or refused by a routing rule, which depends on how they connect",
		`"turnout device route KEY" with the facts of a connection shows where it goes`), t.uncertain)
}

func (t *Tally) reportPins() {
	repin := fmt.Sprintf("pin them to another node with %q", "turnout device pin KEY NODE")
	locked := ofDevices(pinLocksOut, "will be locked out by a strict pin to a node that is gone", repin+" first")
	locked.blocks = true
	t.report.add(locked, t.pins.locked)
	t.report.add(ofDevices(pinsLost, "will no longer be pinned to a node", repin+" if they need one"), t.pins.lost)
	t.report.add(ofDevices(pinsHold, "will stay on the draining node because of a pin", repin), t.pins.holding)
}
