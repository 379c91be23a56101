package fsm

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// fieldCoverage says for each exported and stored field, as "Type.Field", whether some value had it set.
type fieldCoverage map[string]bool

// add notes the fields of a value and of everything that it refers to.
func (c fieldCoverage) add(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		c.add(v.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, item := range v.Seq2() {
			c.add(item)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && field.Tag.Get("cbor") != "-" {
				name := v.Type().Name() + "." + field.Name
				c[name] = c[name] || !value.IsZero()
				c.add(value)
			}
		}
	}
}

// listUnset returns the fields that were never set, sorted.
func (c fieldCoverage) listUnset() (names []string) {
	for name, set := range c {
		if !set {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Whatever commands made the tables, their backup passes the checks and restores: into the same cluster of gateways,
// into a new one, and into another one that is in use.
func TestEveryStateRestores(t *testing.T) {
	commands, states, kinds := fieldCoverage{}, fieldCoverage{}, map[Kind]bool{}
	for seed := range uint64(16) {
		g := generator{rand.New(rand.NewPCG(seed, 21))}
		found := func(clusterID string) *world {
			w := newWorld(t)
			w.must(operator{g, w.Tables}.makeInit(clusterID), &RaiseFeatures{Level: LatestFeatures})
			return w
		}
		work := func(w *world, n int) {
			for range n {
				if c := (operator{g, w.Tables}).makeCommand(); w.do(c).Code == CodeOK {
					kinds[c.Kind()] = true
					commands.add(reflect.ValueOf(c))
				}
			}
		}
		w, used := found("ours"), found("used")
		work(used, 60)
		for round := range 3 {
			t.Logf("seed %d, round %d", seed, round)
			work(w, 250)
			backup := snapshot(t, w.Tables)
			saved := restored(t, backup)
			if was, is := w.Status(), saved.Status(); was != is {
				t.Fatalf("the tables were %+v, the backup has %+v", was, is)
			}
			topo := saved.Topology()
			states.add(reflect.ValueOf([]any{topo, topo.head(), all(saved, DeviceFilter{}, 100), saved.Moves()}))
			if _, err := InspectBackup(bytes.NewReader(backup), nil); err != nil {
				t.Fatalf("inspect: %v", err)
			}
			if _, err := CheckBackup(bytes.NewReader(backup), nil); err != nil {
				t.Fatalf("check: %v", err)
			}
			work(w, 30) // which the restore takes back
			recovered := restoreAndCompare(t, backup, saved, found("new"))
			states.add(reflect.ValueOf(recovered.Topology().SharedTopics)) // only a restore sets ResumedClientID
			restoreAndCompare(t, backup, saved, used)
			w = restoreAndCompare(t, backup, saved, w) // restored tables are a starting point, too
		}
	}
	reverting := revertTracked(t) // random commands rarely get this far
	states.add(reflect.ValueOf(reverting.Moves()))
	restoreAndCompare(t, snapshot(t, reverting.Tables), reverting.Tables, reverting)
	for kind := range Kind(math.MaxUint16) {
		if c := newCommand(kind); c != nil && !kinds[kind] {
			t.Errorf("no %T was applied: add it to commandMakers", c)
		}
	}
	refused := []string{ // by Validate; other commands or the tables set them
		"ExpirySettings.Days", "ExpirySettings.Never", "ExpirySettings.PerDay",
		"RebalanceSettings.AcrossZones", "RebalanceSettings.Auto", "RebalanceSettings.Exclude",
		"RebalanceSettings.MaxKeepAlive", "RebalanceSettings.MaxReturns", "RebalanceSettings.WarmUp", "Rule.Version",
		"Settings.DeviceTopics", "Settings.Expiry", "Settings.OtherTopics", "Settings.Rebalance",
	}
	if d := cmp.Diff(refused, commands.listUnset()); d != "" {
		t.Errorf("no applied command had these fields: set them in restore_generator_test.go\n%s", d)
	}
	if unset := states.listUnset(); len(unset) > 0 {
		t.Errorf("no backup had %v: have restore_generator_test.go reach them", unset)
	}
}

// restoreAndCompare restores the backup of saved into a cluster of gateways, and returns that cluster afterwards.
func restoreAndCompare(t *testing.T, backup []byte, saved *Tables, into *world) *world {
	t.Helper()
	onto := into.Topology()
	other := onto.Settings.ClusterID != saved.Topology().Settings.ClusterID
	got := rebased(t, backup, Rebase{
		Onto: onto, Index: max(into.index, saved.Index()) + 100, OtherCluster: other,
		Changes: into.History(), Author: &Author{Millis: 1}, ResumeSharedTopics: true,
	})
	sound(t, got)
	want, have := routingStateOf(saved), routingStateOf(got)
	want.dropOrders()
	want.Settings.ClusterID, want.Settings.Version = onto.Settings.ClusterID, got.Index()
	want.Settings.Closing.Stopped = want.Settings.Closing.Stopped || onto.Settings.Closing.Stopped
	if other {
		want.renumber(onto, got.Index())
		for i := range want.Devices {
			if mark := &want.Devices[i].Moved; mark.By != 0 {
				mark.By += into.History().moves.last()
			}
		}
	}
	want.keepApplications(onto, got.Index(), got.Topology().Features)
	if !reflect.DeepEqual(want, have) {
		t.Fatalf("restored into %q:\n%s", onto.Settings.ClusterID, cmp.Diff(want, have))
	}
	if !slices.Equal(got.Topology().Gateways, onto.Gateways) || len(got.History().moves.open()) > 0 {
		t.Fatalf("restored into %q: the gateways changed, or a move is open", onto.Settings.ClusterID)
	}
	return &world{Tables: got, tb: t, index: got.Index()}
}

// routingState is a copy of what a restore takes from the backup.
type routingState struct {
	Settings Settings
	Day      Day
	Expired  uint32
	Clusters []Cluster
	Rules    []Rule
	Devices  []Device
	Sessions []sessionState

	Applications []Application
	SharedTopics map[string]PutSharedTopic // TestRestoreReusesNoIDOfASharedTopic checks the other fields
}

func routingStateOf(t *Tables) *routingState {
	topo := t.Topology()
	s := &routingState{
		Settings: topo.Settings, Day: topo.Day, Expired: topo.expired,
		Rules: slices.Clone(topo.Rules.List()), Devices: all(t, DeviceFilter{}, 100),
	}
	for _, a := range topo.Applications {
		s.Applications = append(s.Applications, *a.Clone())
	}
	s.SharedTopics = map[string]PutSharedTopic{}
	for _, topic := range topo.SharedTopics {
		s.SharedTopics[topic.Filter] = PutSharedTopic{topic.Filter, topic.Clusters, topic.Credential}
	}
	s.Sessions = listSessionStates(t)
	for _, shared := range topo.Clusters {
		c := *shared
		c.Nodes, c.Former = slices.Clone(c.Nodes), slices.Clone(c.Former)
		s.Clusters = append(s.Clusters, c)
	}
	return s
}

// dropOrders removes what no restore brings back: orders to close sessions.
func (s *routingState) dropOrders() {
	for _, c := range s.Clusters {
		for i := range c.Nodes {
			c.Nodes[i].Close = CloseOrder{}
		}
	}
	for i := range s.Devices {
		d := &s.Devices[i]
		d.Enforce, d.Pace = CloseNextConnect, 0
	}
}

// keepApplications lets running records win. The others are subscribed nowhere, and at no known node.
// Their queues may still be there.
func (s *routingState) keepApplications(onto *Topology, index uint64, level Features) {
	s.Applications = slices.DeleteFunc(s.Applications, func(a Application) bool { return onto.Application(a.ID) != nil })
	for _, a := range s.Applications {
		for i := range a.Legs {
			a.Legs[i].Leftover = level >= Level7 && (a.Legs[i].Leftover || a.Legs[i].Subscribed && len(a.Filters) > 0)
			a.Legs[i].Subscribed, a.Legs[i].At = false, 0
		}
	}
	for _, a := range onto.Applications {
		s.Applications = append(s.Applications, *a)
	}
	for i := range s.Applications {
		s.Applications[i].Version = index
	}
	slices.SortFunc(s.Applications, func(a, b Application) int { return a.ID.Compare(b.ID) })
}

// renumber gives new ids and versions, as another cluster of gateways does. It finds them by type and name, so the
// test fails if the restore forgets a new field with an id.
func (s *routingState) renumber(onto *Topology, index uint64) {
	var visit func(name string, v reflect.Value)
	visit = func(name string, v reflect.Value) {
		switch {
		case v.IsZero():
		case v.Type() == reflect.TypeFor[ClusterID]():
			v.SetUint(v.Uint() + uint64(onto.lastCluster))
		case v.Type() == reflect.TypeFor[NodeID]():
			v.SetUint(v.Uint() + uint64(onto.lastNode))
		case v.Type() == reflect.TypeFor[OtherHomes]():
			for i, home := range OtherHomes(v.String()).All() {
				visit("", reflect.ValueOf(&home).Elem())
				v.SetString(string(OtherHomes(v.String()).with(i, home)))
			}
		case name == "Version", name == "NodesVersion":
			v.SetUint(index)
		case v.Kind() == reflect.Slice:
			for _, item := range v.Seq2() {
				visit("", item)
			}
		case v.Kind() == reflect.Struct:
			for field, value := range v.Fields() {
				visit(field.Name, value)
			}
		}
	}
	visit("", reflect.ValueOf(s).Elem())
}

// A removed node with a low id must not be mistaken for a block of the node index.
func TestSnapshotWithFormerNodeAndHighIDs(t *testing.T) {
	w := populated(t)
	w.must(&UpdateNodes{Cluster: "west", Remove: []NodeName{"w1"}, Remember: true})
	for i := range blockNodes {
		name := NodeName(fmt.Sprint("pod-", i))
		w.must(&UpdateNodes{Cluster: "east", Upsert: up(name)}, &UpdateNodes{Cluster: "east", Remove: []NodeName{name}})
	}
	w.must(&UpdateNodes{Cluster: "east", Upsert: up("e3")})
	same(t, w.Tables, w.reborn().Tables)
}
