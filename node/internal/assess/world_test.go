package assess

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// world is a fleet in which a move costs nothing. The clusters west (w1, w2) and east (e1) carry sessions and have
// channels. The devices a, b and c sleep with persistent sessions at w1, and d at w2.
type world struct {
	*tables.Tables
	t         *testing.T
	assessor  *Assessor
	connected map[fsm.DeviceKey][2]string // cluster and node
	live      []client.Application
	silent    []string // gateways
	channel   func(*fsm.Cluster) ([]string, error)
}

func newWorld(t *testing.T) *world {
	w := &world{Tables: tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse}), t: t, connected: map[fsm.DeviceKey][2]string{}}
	w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	w.AddGateway(1)
	w.write(w.putCluster("west", withNodes("w1", "w2")))
	w.write(w.putCluster("east", withNodes("e1")))
	w.Write(policyOf("west"))
	for key, node := range map[fsm.DeviceKey]fsm.NodeName{"a": "w1", "b": "w1", "c": "w1", "d": "w2"} {
		w.visit(key, "west", node, "devices/"+string(key)+"/cmd")
	}
	w.assessor = New(Options{
		Tables: w.Tables.Tables, CountSessions: w.countSessions, FindConnected: w.findConnected,
		ListApplications: func(context.Context) client.ApplicationList {
			return client.ApplicationList{Items: w.live, Coverage: client.Coverage{Missing: slices.Clone(w.silent)}}
		},
		TryChannel: func(_ context.Context, c *fsm.Cluster, _ fsm.Node) ([]string, error) {
			if w.channel == nil {
				return nil, nil
			}
			return w.channel(c)
		},
	})
	return w
}

func policyOf(cluster fsm.ClusterName) *fsm.PutSettings {
	return &fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: cluster}}
}

// withNodes lists static nodes. Names that differ only in letter case have the same address.
func withNodes(names ...fsm.NodeName) func(*fsm.ClusterSpec) {
	return func(s *fsm.ClusterSpec) {
		s.Addresses = map[fsm.NodeName]string{}
		for _, name := range names {
			s.Addresses[name] = strings.ToLower(string(name)) + ":1883"
		}
	}
}

func withoutCarrying(s *fsm.ClusterSpec) { s.CarrySessions = false }

func (w *world) putCluster(name fsm.ClusterName, edit func(*fsm.ClusterSpec)) *fsm.PutCluster {
	spec := fsm.DefaultSpec()
	spec.Driver, spec.CarrySessions, spec.Channel.Kind = fsm.DriverStatic, true, fsm.ChannelMQTT
	spec.Ring = fsm.RingSpec{Algorithm: fsm.RingAlgorithm2}
	if c := w.Topology().Cluster(name); c != nil {
		spec = c.Spec
		spec.Addresses = maps.Clone(spec.Addresses)
	}
	edit(&spec)
	return &fsm.PutCluster{Name: name, Spec: spec}
}

// write stores a cluster, and lists its nodes as discovery would.
func (w *world) write(c *fsm.PutCluster) {
	w.Write(c)
	w.Write(planNodes(w.Topology().Cluster(c.Name)))
}

func (w *world) place(cluster fsm.ClusterName, node fsm.NodeName) fsm.Place {
	return fsm.Place{Cluster: w.Topology().Cluster(cluster).ID, Node: w.FindNode(cluster, node).ID}
}

func (w *world) note(key fsm.DeviceKey, c fsm.SessionChange) {
	c.Owner = fsm.SessionOwner{Key: key, ClientID: string(key)}
	w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{c}})
}

// visit connects a device once. Without filters, its session is clean.
func (w *world) visit(key fsm.DeviceKey, cluster fsm.ClusterName, node fsm.NodeName, filters ...string) {
	w.Bind(key, cluster, node)
	change := fsm.SessionChange{At: w.place(cluster, node), Connect: true, Reset: true, Clean: len(filters) == 0}
	for _, filter := range filters {
		change.Subscribe = append(change.Subscribe, fsm.Subscription{Filter: filter, Options: 1})
	}
	w.note(key, change)
}

// carry lets a device connect at a new node, and ends the carry from its old place.
func (w *world) carry(key fsm.DeviceKey, cluster fsm.ClusterName, node fsm.NodeName, outcome fsm.CarryOutcome) {
	old := w.StoredSession(key, fsm.Tenant{}).At
	w.Bind(key, cluster, node)
	w.note(key, fsm.SessionChange{At: w.place(cluster, node), Connect: true})
	w.note(key, fsm.SessionChange{Left: old, Outcome: outcome})
}

// vacateWest moves all devices to east. They have not connected there.
func (w *world) vacateWest() {
	w.Write(policyOf("east"))
	for _, key := range []fsm.DeviceKey{"a", "b", "c", "d"} {
		w.Assign(key, "east")
	}
}

func (w *world) carryAllEast() {
	w.vacateWest()
	for _, key := range []fsm.DeviceKey{"a", "b", "c", "d"} {
		w.carry(key, "east", "e1", fsm.CarryDone)
	}
}

// startMove starts a move to east, which has not taken a device yet.
func (w *world) startMove() {
	w.Write(&fsm.StartMove{Spec: fsm.MoveSpec{From: "west", To: "east", Rate: 1, Arrive: 1}, Total: 4, Millis: 1})
}

func (w *world) wake(cluster, node string, keys ...fsm.DeviceKey) {
	for _, key := range keys {
		w.connected[key] = [2]string{cluster, node}
	}
}

func (w *world) countSessions(context.Context) (out client.SessionCounts) {
	for _, at := range w.connected {
		out.Nodes = append(out.Nodes, client.NodeSessions{Cluster: at[0], Node: at[1], Sessions: 1})
	}
	out.Missing = slices.Clone(w.silent)
	return out
}

func (w *world) findConnected(_ context.Context, keys []fsm.DeviceKey) (out []bool) {
	for _, key := range keys {
		_, connected := w.connected[key]
		out = append(out, connected)
	}
	return out
}

var billing = fsm.ApplicationID{Listener: "apps", ClientID: "billing"}

// leaveApplication writes the absent application billing, subscribed at all present legs of the clusters that it lists.
func (w *world) leaveApplication(lists ...fsm.ClusterName) {
	a := fsm.Application{
		ID: billing, Clusters: lists, Filters: []fsm.ApplicationFilter{{Filter: "devices/+/up"}},
		Left: time.Now().UnixMilli(), ExpirySeconds: fsm.NeverExpires,
	}
	a.FollowLegs(w.Topology().LegsOf(lists), 64)
	for i := range a.Legs {
		a.Legs[i].Subscribed = true
	}
	w.Write(&fsm.PutApplication{Application: a})
}

func (w *world) editApplication(edit func(*fsm.Application)) {
	a := w.Topology().Application(billing).Clone()
	edit(a)
	w.Write(&fsm.PutApplication{Application: *a})
}

// connectApplication connects billing, and returns what its gateway says about it.
func (w *world) connectApplication(lists ...fsm.ClusterName) *client.Application {
	w.leaveApplication(lists...)
	w.editApplication(func(a *fsm.Application) { a.Left = 0 })
	w.live = []client.Application{{Listener: "apps", ClientID: "billing", Connection: &client.ApplicationConnection{}}}
	return &w.live[0]
}

func (w *world) assess(commands ...fsm.Command) *client.Assessment {
	w.t.Helper()
	index := w.Index()
	found, err := w.assessor.AssessCommands(w.t.Context(), commands, true)
	if err != nil || w.Index() != index {
		w.t.Fatalf("%v; the tables went from index %d to %d", err, index, w.Index())
	}
	return found
}

func assign(key fsm.DeviceKey, cluster fsm.ClusterName) *fsm.PutDevices {
	return &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: key, Cluster: &cluster}}}
}

func drain(node fsm.NodeName) *fsm.SetNode {
	return &fsm.SetNode{Cluster: "west", Node: node, Draining: true}
}

func (w *world) pin(key fsm.DeviceKey, node fsm.NodeName, strict bool) {
	w.ChangeDevice(fsm.DeviceChange{Key: key, Pin: &node, PinStrict: &strict})
}

// summarize writes each finding as "kind count examples", with "!" if it blocks. It also checks that each is complete.
func summarize(t *testing.T, findings []client.Finding) string {
	t.Helper()
	var parts []string
	for _, f := range findings {
		if f.Remedy == "" || f.Severity == "" || !strings.Contains(f.Message, fmt.Sprint(f.Count, " ", f.Unit)) {
			t.Errorf("incomplete finding %+v", f)
		}
		if f.Blocks {
			f.Kind += "!"
		}
		parts = append(parts, strings.TrimSpace(fmt.Sprint(f.Kind, " ", f.Count, " ", strings.Join(f.Examples, ","))))
		t.Log(f.Text())
	}
	return strings.Join(parts, "; ")
}
