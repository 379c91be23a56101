package assess

import (
	"cmp"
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

	waiting, unrecorded, retained, uncopied, pinned, expected group
}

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
	s.reportSettings(node, a.o.Tables.DevicesIn)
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

func (s *stopCheck) addDevice(h *fsm.Holding) {
	at, key := locateSession(s.routing.topo, h), string(h.Key)
	if home := cmp.Or(h.Pin, h.Binding); at.Cluster == h.Cluster && home != 0 && s.cluster.Spec.NodesShare() {
		at.Node = home // the session moves between such nodes with its device, and no gateway notes that
	}
	persistent := h.Noted.Cluster != 0 || h.Session.At.Cluster != 0 && !h.Session.Clean && !h.Session.Presumed
	switch {
	case slices.ContainsFunc(h.Session.Left, func(l fsm.LeftPlace) bool { return l.Outcome.Waiting() && s.stops(l.Place) }),
		s.stops(at) && persistent:
		s.waiting.add(key)
	case s.stops(at) && !h.Session.Clean:
		s.unrecorded.add(key)
	case s.stops(at) && !s.survives():
		s.retained.add(key)
	case !s.survives() &&
		slices.ContainsFunc(h.Session.Left, func(l fsm.LeftPlace) bool { return hasUncopied(l) && s.stops(l.Place) }):
		s.uncopied.add(key)
	}
	if s.nodes[h.Pin] && h.Pin != 0 {
		s.pinned.add(key)
	} else if s.whole && h.Cluster == s.cluster.ID {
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
	wait := "wait until each device has connected to its new broker"
	if !s.vacated {
		wait = s.vacate + ", and " + wait
	}
	if !s.cluster.Spec.CarrySessions && !s.survives() {
		wait = fmt.Sprintf(`"turnout cluster set %s --carry-sessions" lets them follow; then `, s.cluster.Name) + wait
	}
	s.report.add(wording{
		kind: sessionsWaiting, before: "the persistent sessions of", noun: "device", remedy: wait,
		after: "wait there, with any queued messages",
	}, s.waiting)
	s.report.add(ofDevices(sessionsUnrecorded, "connected there last, and may have a session or retained messages there", wait),
		s.unrecorded)
	s.report.add(ofDevices(retainedWaiting, "connected there last, and may have retained messages there", wait), s.retained)
	s.report.add(ofDevices(retainedWaiting, "may have retained messages there that were not copied", publishAgain), s.uncopied)
	s.report.add(ofDevices(pinsHold, "will keep trying it because of a pin",
		`pin them to another node with "turnout device pin KEY NODE"`), s.pinned)
	s.report.add(ofDevices(devicesExpected, "will connect there again", s.vacate), s.expected)
}

// reportSettings says which settings still send devices or messages there.
func (s *stopCheck) reportSettings(node fsm.NodeID, records func(fsm.ClusterID) int) {
	c, topo := s.cluster, s.routing.topo
	add := func(k kind, before, after, remedy string) {
		s.report.add(wording{kind: k, before: before, noun: "cluster", after: after, remedy: remedy}, groupOf(string(c.Name)))
	}
	switch n, _ := c.Node(node); {
	case s.whole && s.routing.expectsDevices(c, func(id fsm.ClusterID) int {
		if id == c.ID {
			return 0 // its own devices have a finding
		}
		return records(id)
	}):
		add(devicesExpected, "the policy, a rule or a standby setting still sends devices to", "",
			"let them name another cluster, or set the weight to 0")
	case !s.whole && s.routing.expectsDevices(c, records) && (!n.Leaving() || c.NodesTaking() == 0):
		add(devicesExpected, "the node still takes the devices of", "", "drain it while another node is up")
	}
	if s.whole && topo.Settings.OtherTopics.Cluster == c.Name {
		add(groupTopics, "messages on other topics go only to", "", `change "turnout settings set --other-topics"`)
	}
	if c.Spec.NotSticky && (s.whole || c.Spec.Driver == fsm.DriverEMQX || c.Spec.Driver == fsm.DriverEMQX4) {
		add(sessionsUnrecorded, "sleeping devices may have sessions there, because", "is not sticky and records none",
			"ask the broker for its sessions")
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
					queue = queue || a.hasQueueAt(topo, leg)
				} else if a.live != nil {
					session = session || slices.Contains(a.live.Nodes, string(c.Name)+"/"+string(n.Name))
				} else if a.hasQueueAt(topo, leg) {
					at := a.record.Leg(leg).At
					queue = queue || at == 0 || at == n.ID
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
