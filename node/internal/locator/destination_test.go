package locator

import (
	"cmp"
	"errors"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// scene has the clusters west (w1 to w3) and east (e1), whose nodes share nothing. The device "a" is bound to w1.
type scene struct {
	*tables.Tables
	Facts
}

func (s *scene) findPlace(name string) fsm.Place {
	cluster := map[byte]fsm.ClusterName{'w': "west", 'e': "east"}[name[0]]
	return fsm.Place{Cluster: s.Topology().Cluster(cluster).ID, Node: s.FindNode(cluster, fsm.NodeName(name)).ID}
}

// connect adds a session that is newer than the others.
func (s *scene) connect(clientID, node string) {
	at := s.findPlace(node)
	s.Found.At = append([]Location{{Cluster: at.Cluster, Node: at.Node, ClientID: clientID}}, s.Found.At...)
}

// predict sets the node that the device would connect to.
func (s *scene) predict(node string) {
	at := s.findPlace(node)
	s.Explain = func(route.ExplainRequest) route.Explanation {
		return route.Explanation{Cluster: s.Topology().ClusterByID(at.Cluster).Name, Candidates: []route.ExplainedNode{{ID: at.Node}}}
	}
}

func (s *scene) describeChoice(p Policy) string {
	d, err := Choose(s.Topology(), &s.Facts, p)
	switch {
	case errors.Is(err, fsm.ErrPlaceUncertain):
		return "uncertain"
	case errors.Is(err, fsm.ErrUnknownDevice):
		return "unknown device"
	}
	var words []string
	for _, at := range d.Places {
		c := s.Topology().ClusterByID(at.Cluster)
		node, _ := c.Node(at.Node)
		words = append(words, cmp.Or(string(node.Name), string(c.Name)))
	}
	words = append(words, map[Presence]string{Here: "here", Nowhere: "nowhere", Unknown: "unknown"}[d.Presence], d.ClientID)
	return strings.TrimSpace(strings.Join(words, " "))
}

func TestChoose(t *testing.T) {
	silent := func(s *scene) { s.Found.Complete = false }
	unbind := func(s *scene) { s.Home.Node = 0 }
	refuse := func(why route.Refusal) func(*scene) {
		return func(s *scene) {
			unbind(s)
			s.Explain = func(route.ExplainRequest) route.Explanation { return route.Explanation{Refused: why} }
		}
	}
	edit := func(s *scene, change func(*fsm.ClusterSpec)) {
		s.EditSpec(change)
		record, _ := s.Device("a")
		s.Home = FindHome(s.Topology(), &record)
	}
	loseSite := func(s *scene) {
		s.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		edit(s, func(c *fsm.ClusterSpec) { c.Standby, c.StandbyWithoutQuorum = "east", true })
		s.SetLocalSwitches(map[fsm.ClusterID]fsm.LocalSwitch{s.Home.Cluster.ID: {Standby: "east", On: true}})
		s.Carried = s.findPlace("w1")
		s.connect("x", "e1")
	}
	for _, tc := range []struct {
		name                 string
		arrange              func(*scene)
		command, application string
	}{
		{"absent", func(*scene) {}, "w1 nowhere", "w1 nowhere"},
		{"connected elsewhere", func(s *scene) { s.connect("x", "e1") }, "e1 here x", "e1 here x"},
		{"an older connection at home", func(s *scene) { s.connect("x", "w1"); s.connect("x", "w2") }, "w2 here x", "w2 here x"},
		{"a gateway does not answer", silent, "w1 unknown", "uncertain"},
		{"but another one has the device", func(s *scene) { silent(s); s.connect("x", "w2") }, "w2 here x", "w2 here x"},
		{"and the silent one may have a second client", func(s *scene) { s.connect("x", "w2"); s.Hidden = true }, "w2 here x", "uncertain"},
		{"two clients, one at home", func(s *scene) { s.connect("x", "w1"); s.connect("y", "w2") }, "w1 here", "w2 w1 here"},
		{"two clients, none at home", func(s *scene) { s.connect("x", "w3"); s.connect("y", "w2") }, "w2 here", "w2 w3 here"},
		{"clients without identifiers", func(s *scene) { s.connect("", "w3"); s.connect("", "w2") }, "w2 here", "w2 w3 here"},
		{"connected to a removed cluster", func(s *scene) { s.Found.At = []Location{{Cluster: 99}} }, "w1 unknown", "uncertain"},

		{"a carried session", func(s *scene) { s.Carried = s.findPlace("e1") }, "e1 nowhere", "e1 nowhere"},
		{"not yet fetched", func(s *scene) { s.connect("x", "w1"); s.Carried = s.findPlace("e1") }, "e1 unknown x", "e1 unknown x"},
		{"fetched", func(s *scene) { s.connect("x", "e1"); s.Carried = s.findPlace("e1") }, "e1 here x", "e1 here x"},
		{"and a silent gateway", func(s *scene) { silent(s); s.Carried = s.findPlace("e1") }, "e1 unknown", "e1 unknown"},

		{"never connected", unbind, "w3 nowhere", "w3 nowhere"},
		{"and a rule leads elsewhere", func(s *scene) { unbind(s); s.predict("e1") }, "e1 nowhere", "e1 nowhere"},
		{"and blocked", refuse(route.Blocked), "west nowhere", "unknown device"},
		{"and the tables lag", refuse(route.NotReady), "west nowhere", "uncertain"},
		{"no record", func(s *scene) { unbind(s); s.Recorded = false }, "w3 nowhere", "w3 nowhere"},
		{"no record and another guess", func(s *scene) { unbind(s); s.Recorded = false; s.predict("e1") }, "west nowhere", "uncertain"},
		{"no cluster", func(s *scene) { s.Home = Home{} }, "unknown device", "unknown device"},
		{"not sticky, so the binding is stale", func(s *scene) {
			edit(s, func(c *fsm.ClusterSpec) { c.NotSticky = true })
		}, "w3 nowhere", "west nowhere"},
		{"carried without a quorum", loseSite, "e1 here x", "e1 here x"},
		{"but not subscribed yet", func(s *scene) { loseSite(s); s.Found.At[0].Arriving = true }, "w1 unknown x", "uncertain"},
		{"on the standby", func(s *scene) {
			s.EditSpec(func(c *fsm.ClusterSpec) { c.Standby = "east" })
			s.Write(&fsm.SwitchStandby{Cluster: "west", On: true, IfVersion: s.Topology().Cluster("west").Version})
			s.Home.Cluster = s.Topology().Cluster("west")
			s.predict("e1")
		}, "e1 nowhere", "e1 nowhere"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := &scene{Tables: tables.WithBudget(t, 0, 0, 1)}
			s.AddCluster("east", 1, tables.Up("e1", "h:4"))
			s.Assign("a", "west")
			s.Bind("a", "west", "w1")
			record, _ := s.Device("a")
			s.Facts = Facts{Key: "a", Home: FindHome(s.Topology(), &record), Recorded: true, Found: Whereabouts{Complete: true}}
			s.predict("w3")
			tc.arrange(s)
			if got := s.describeChoice(ForCommand); got != tc.command {
				t.Errorf("a command: %s, want %s", got, tc.command)
			}
			if got := s.describeChoice(ForApplication); got != tc.application {
				t.Errorf("an application's message: %s, want %s", got, tc.application)
			}
		})
	}
}
