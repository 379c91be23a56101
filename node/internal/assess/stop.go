package assess

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// stopCheck gathers what depends on the brokers that an operator wants to stop.
type stopCheck struct {
	routing *routing
	cluster *fsm.Cluster
	whole   bool                // all nodes of the cluster stop
	nodes   map[fsm.NodeID]bool // with the nodes of other clusters that have the same address
	vacate  string              // the remedy for devices
	vacated bool                // the devices have another home already
	report  report

	allowed, blocked                       awaited
	leftBehind, uncopied, pinned, expected group
}

// awaited has the devices that depend on the brokers until they connect again.
type awaited struct{ waiting, unplaced, unrecorded, retained group }

const unblockOrGiveUp = `a blocked device cannot connect: unblock it, or, to give up what it has there, revoke its ` +
	`credentials, run "turnout device remove KEY" and block it again`

// CheckStop says whether a node can be stopped without a loss, or with node 0 the whole cluster. The error is an
// *fsm.Error.
func (a *Assessor) CheckStop(ctx context.Context, cluster fsm.ClusterID, node fsm.NodeID) (client.StopCheck, error) {
	topo := a.o.Tables.Topology()
	s := &stopCheck{routing: a.findRouting(topo), cluster: topo.ClusterByID(cluster), whole: node == 0, report: report{}}
	if s.cluster == nil {
		return client.StopCheck{}, fsm.NewError(fsm.CodeNotFound, "name", "no such cluster")
	}
	s.chooseNodes(node)
	// A device that connects meanwhile is then counted twice, and not missed by both.
	s.reportConnected(a.o.CountSessions(ctx))
	if err := a.Scan(ctx, fsm.DeviceFilter{}, s.addDevice); err != nil {
		return client.StopCheck{}, err
	}
	n, _ := s.cluster.Node(node)
	s.vacated = n.Leaving() && s.cluster.NodesTaking() > 0 || a.o.Tables.DevicesIn(cluster) == 0
	s.reportDevices()
	s.reportSettings(node, a.o.Tables)
	s.reportApplications(a.listApplications(ctx, false))
	return client.StopCheck{Safe: len(s.report) == 0, Findings: s.report.listFindings()}, nil
}

func (s *stopCheck) chooseNodes(node fsm.NodeID) {
	s.nodes, s.vacate = map[fsm.NodeID]bool{}, `drain the node with "turnout cluster node drain --close disconnect"`
	if s.whole || len(s.cluster.Nodes) == 1 {
		s.vacate = fmt.Sprintf(`move them with "turnout move start --from %s --to CLUSTER"`, s.cluster.Name)
	}
	addresses := map[string]bool{}
	for _, n := range s.cluster.Nodes {
		if s.whole || n.ID == node {
			s.nodes[n.ID], addresses[strings.ToLower(n.Address)] = true, n.Address != ""
		}
	}
	for _, c := range s.routing.topo.Clusters {
		for _, n := range c.Nodes {
			s.nodes[n.ID] = s.nodes[n.ID] || addresses[strings.ToLower(n.Address)]
		}
	}
}

// stops reports whether a place is among the brokers. A place without a node may be at any node of its cluster.
func (s *stopCheck) stops(p fsm.Place) bool {
	return s.nodes[p.Node] || p.Cluster == s.cluster.ID && (p.Node == 0 || s.whole && s.cluster.Spec.NodesShare())
}

// survives reports whether other nodes keep the retained messages of the one that stops.
func (s *stopCheck) survives() bool {
	return !s.whole && s.cluster.Spec.NodesShare() && len(s.cluster.Nodes) > 1
}

// isUnplaced reports whether a device may have a session at any node of the cluster: it was imported and has not
// connected since, or the tables no longer have its node, which may only have got another name.
func (s *stopCheck) isUnplaced(h *fsm.Holding, at fsm.Place) bool {
	if at.Cluster == 0 {
		return h.Cluster == s.cluster.ID && h.Moved.By == 0 && !s.whole
	}
	return at.Cluster == s.cluster.ID && at.Node != 0 && s.routing.topo.ClusterOfNode(at.Node) == nil && !h.Session.Clean
}

func (s *stopCheck) addDevice(h *fsm.Holding) {
	at, key := locateSession(s.routing.topo, h), string(h.Key)
	devices := &s.allowed
	if h.Blocked {
		devices = &s.blocked
	}
	switch {
	case s.isUnplaced(h, at):
		devices.unplaced.add(key)
	case s.stops(at) && h.Noted == at && h.Cluster != at.Cluster:
		s.leftBehind.add(key)
	case slices.ContainsFunc(h.Session.Left, func(l fsm.LeftPlace) bool { return l.Outcome.Waiting() && s.stops(l.Place) }),
		s.stops(at) && h.IsPersistent():
		devices.waiting.add(key)
	case s.stops(at) && !h.Session.Clean:
		devices.unrecorded.add(key)
	case s.stops(at) && !s.survives():
		devices.retained.add(key)
	case !s.survives() &&
		slices.ContainsFunc(h.Session.Left, func(l fsm.LeftPlace) bool { return hasUncopied(l) && s.stops(l.Place) }):
		s.uncopied.add(key)
	}
	if s.nodes[h.Pin] && h.Pin != 0 {
		s.pinned.add(key)
	} else if s.whole && h.Cluster == s.cluster.ID && h.Slot == 0 { // other tenants follow their rule, not a move
		s.expected.add(key)
	}
}

func (s *stopCheck) reportConnected(counts client.SessionCounts) {
	topo := s.routing.topo
	s.report.addSilent(topo, counts.Missing, "which devices are connected")
	for _, at := range counts.Nodes {
		if c := topo.Cluster(fsm.ClusterName(at.Cluster)); c != nil {
			if n, _ := c.NodeByName(fsm.NodeName(at.Node)); s.nodes[n.ID] || s.whole && c == s.cluster {
				s.report.add(ofDevices(devicesConnected, "will lose the connection", s.vacate), group{count: at.Sessions})
			}
		}
	}
}

func (s *stopCheck) reportDevices() {
	wait := `wait until each device has connected to its new broker, and its carry has ended`
	if !s.vacated {
		wait = s.vacate + ", and " + wait
	}
	if !s.cluster.Spec.CarrySessions && !s.survives() {
		wait = fmt.Sprintf(`"turnout cluster set %s --carry-sessions" lets them follow; then `, s.cluster.Name) + wait
	}
	s.reportAwaited(&s.allowed, wait, "let them connect first")
	s.reportAwaited(&s.blocked, unblockOrGiveUp, unblockOrGiveUp)
	s.report.add(wording{
		kind: sessionsWaiting, before: "the persistent sessions of", noun: "device", after: "were left there, and will not follow",
		remedy: "to save them, return the devices to this cluster, turn on its --carry-sessions, and move them again",
	}, s.leftBehind)
	s.report.add(ofDevices(retainedWaiting, "may have retained messages there that were not copied", publishAgain), s.uncopied)
	s.report.add(ofDevices(pinsHold, "will keep trying it because of a pin",
		`pin them to another node with "turnout device pin KEY NODE"`), s.pinned)
	s.report.add(ofDevices(devicesExpected, "will connect there again", s.vacate), s.expected)
}

// reportAwaited takes the remedies for devices whose broker is known, and for the others.
func (s *stopCheck) reportAwaited(devices *awaited, wait, connect string) {
	s.report.add(wording{
		kind: sessionsWaiting, before: "the persistent sessions of", noun: "device", remedy: wait,
		after: "wait there, with any queued messages",
	}, devices.waiting)
	s.report.add(ofDevices(sessionsUnplaced, "may have a session at any node of the cluster, because no gateway knows which",
		connect+"; a device that is new has no session, so it is no reason to wait"), devices.unplaced)
	s.report.add(ofDevices(sessionsUnrecorded, "may have a session or retained messages there", wait),
		devices.unrecorded)
	s.report.add(ofDevices(retainedWaiting, "connected there last, and may have retained messages there", wait),
		devices.retained)
}

// reportSettings says which settings still send devices or messages there.
func (s *stopCheck) reportSettings(node fsm.NodeID, tables *fsm.Tables) {
	c, topo := s.cluster, s.routing.topo
	add := func(k kind, before, after, remedy string) {
		s.report.add(wording{kind: k, before: before, noun: "cluster", after: after, remedy: remedy}, groupOf(string(c.Name)))
	}
	if s.whole && s.routing.placesIn(c) {
		add(devicesExpected, "the policy still sends new devices to", "",
			"set a policy that names another cluster, or with a weighted one set this cluster's weight to 0")
	}
	if rule := s.routing.findRule(c); s.whole && rule != nil {
		add(devicesExpected, fmt.Sprintf("the rule %q still sends devices to", rule.Name), "", "change or remove the rule")
	}
	if user := s.routing.findUser(c, tables.DevicesIn); s.whole && user != nil {
		add(devicesExpected, fmt.Sprintf("the devices of %s still fail over to", user.Name), "", "choose another one, or none")
	}
	if n, _ := c.Node(node); !s.whole && s.routing.expectsDevices(c, tables.DevicesIn) && (!n.Leaving() || c.NodesTaking() == 0) {
		add(devicesExpected, "the node still takes the devices of", "", "drain it while another node is up")
	}
	if s.whole && topo.Settings.OtherTopics.Cluster == c.Name {
		add(groupTopics, "messages on other topics go only to", "", `change "turnout settings set --other-topics"`)
	}
	if lacksRecords(c, tables) && (s.whole || keepsSessionsPerNode(c) || !c.Spec.NodesShare() || !c.Spec.NotSticky) {
		add(sessionsUnrecorded, "sleeping devices may have sessions there, because", "does not record all of them",
			"ask the broker for its sessions")
	}
	if slices.ContainsFunc(c.Nodes, func(n fsm.Node) bool { return n.Keyless && s.nodes[n.ID] }) {
		add(sessionsUnrecorded, "devices without a key, or with one of over 256 bytes, may have sessions there in", "",
			"ask the broker for its sessions, because gateways can neither follow nor carry these; this finding stays")
	}
	if !s.whole && c.Spec.Driver == fsm.DriverRabbitMQ {
		add(sessionsUnrecorded, "in", "RabbitMQ keeps the classic queue of a persistent session on the device's first node",
			"move or delete the node's queues in RabbitMQ first")
	}
}

func (s *stopCheck) reportApplications(list client.ApplicationList) {
	topo := s.routing.topo
	s.report.addSilent(topo, list.Missing, "which applications are connected")
	for _, a := range joinApplications(topo, list) {
		var queue, session bool
		for _, c := range topo.Clusters {
			for _, n := range c.Nodes {
				if leg := c.LegOf(n.ID); !s.nodes[n.ID] {
					continue
				} else if leg.Node != 0 || !s.survives() {
					queue = queue || a.hasQueueAt(topo, leg) ||
						a.subscribes() && a.live != nil && slices.Contains(a.live.Unacknowledged, topo.LegName(leg))
				} else if a.live != nil {
					session = session || (a.record != nil || a.live.FilterCount > 0) && slices.Contains(a.live.Nodes, string(c.Name)+"/"+string(n.Name))
				} else if a.hasQueueAt(topo, leg) {
					state := a.record.Leg(leg)
					queue = queue || state == nil || state.At == 0 || state.At == n.ID
				}
			}
		}
		if queue {
			s.report.add(ofApplications(applicationQueue, "messages for", "may wait there", connectOrRemove), a.asGroup())
		}
		if session {
			remedy := "drain the node; a connected application then moves to another one"
			if a.record == nil {
				remedy = "drain the node, and reconnect the application; with a clean session, it misses the messages in between"
			}
			s.report.add(ofApplications(applicationSession, "the session of", "is on this node", remedy), a.asGroup())
		}
	}
}
