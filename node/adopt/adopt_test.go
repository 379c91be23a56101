package adopt

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// scene is the tables, and the brokers of the cluster west.
type scene struct {
	*tables.Tables
	clients   []driver.ListedClient
	warnings  []string
	connected []client.Application
}

func (*scene) Barrier(context.Context) (uint64, error) { return 0, nil }

func (s *scene) ListClients(context.Context, string) (driver.ClientPage, error) {
	return driver.ClientPage{Clients: s.clients, Warnings: s.warnings}, nil
}

func newScene(t *testing.T, policy fsm.Policy) *scene {
	s := &scene{Tables: tables.New(t, policy)}
	s.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
	s.AddCluster("west", 1, tables.Up("a", "a:1"), tables.Up("b", "b:1"), tables.Up("c", "c:1"))
	s.AddCluster("east", 1, tables.Up("e", "e:1"))
	return s
}

func (s *scene) newAdopter() *Adopter {
	return &Adopter{
		Tables: s.Tables.Tables, Log: s, Lister: func(*fsm.Cluster) driver.ClientLister { return s },
		ListApplications: func(context.Context) client.ApplicationList { return client.ApplicationList{Items: s.connected} },
	}
}

// adoptClients takes connected clients as words "id@node".
func (s *scene) adoptClients(words string, dryRun bool) (client.Adoption, error) {
	s.clients = nil
	for word := range strings.FieldsSeq(words) {
		id, node, _ := strings.Cut(word, "@")
		s.clients = append(s.clients, driver.ListedClient{
			ID: id, Node: fsm.NodeName(node), Client: driver.Client{Connected: true, Username: "u"},
		})
	}
	a := s.newAdopter()
	return a.AdoptPage(context.Background(), s.Topology().Cluster("west"), client.AdoptRequest{DryRun: dryRun})
}

func (s *scene) findHome(key fsm.DeviceKey) fsm.NodeName {
	d, _ := s.Device(key)
	n, _ := s.Topology().Cluster("west").Node(d.Binding)
	return n.Name
}

func TestAdoptionOverridesNoDecision(t *testing.T) {
	for _, policy := range []fsm.Policy{{Kind: fsm.PolicyRefuse}, {Kind: fsm.PolicyWeighted}} {
		s := newScene(t, policy)
		if _, err := s.adoptClients("same@a wandered@a", false); err != nil {
			t.Fatal(err)
		}
		s.Assign("assigned", "west")
		s.Assign("eastern", "east")
		s.Assign("pinned", "west")
		s.ChangeDevice(fsm.DeviceChange{Key: "pinned", Pin: new(fsm.NodeName("a"))})
		s.ChangeDevice(fsm.DeviceChange{Key: "barred", Blocked: new(true)})
		tenant := new(fsm.TenantFacts).Tenant(nil)
		s.Write(&fsm.Bind{ByRule: true, Tenants: tenant[:], Bindings: []fsm.Binding{
			{Key: "routed", Cluster: s.Topology().Cluster("west").ID, Node: s.FindNode("west", "a").ID},
		}})
		s.Write(&fsm.SetNode{Cluster: "west", Node: "c", Draining: true})
		const clients = `new@b same@a wandered@b assigned@b eastern@b pinned@b routed@b barred@b late@c lost@x new@a @a
			turnout-0123abcd-1@a`
		index := s.Index()
		dry, _ := s.adoptClients(clients, true)
		if s.Index() != index {
			t.Fatal("the dry run wrote")
		}
		got, err := s.adoptClients(clients, false)
		if err != nil || !reflect.DeepEqual(got, dry) || got.Recorded != 3 || got.Unchanged != 1 || got.Clients != 13 {
			t.Fatalf("%+v, %v; the dry run said %+v", got, err, dry)
		}
		reasons := ""
		for _, skip := range got.Skipped {
			reasons += fmt.Sprintf("%s=%d ", skip.Reason, skip.Clients)
		}
		if reasons != "other_cluster=1 other_node=2 blocked=1 draining=1 unknown_node=1 same_key=1 no_key=1 gateway=1 " {
			t.Error(reasons)
		}
		for key, want := range map[fsm.DeviceKey]fsm.NodeName{
			"new": "b", "same": "a", "wandered": "b", "assigned": "b", "routed": "a", "eastern": "", "pinned": "",
		} {
			if home := s.findHome(key); home != want {
				t.Errorf("%s: %s is at %q, want %q", policy.Kind, key, home, want)
			}
		}
	}
}

func TestApplicationsAreNoDevices(t *testing.T) {
	s := newScene(t, fsm.Policy{Kind: fsm.PolicyWeighted})
	for id, cluster := range map[string]fsm.ClusterName{"billing": fsm.AllClusters, "eastern": "east"} {
		s.Write(&fsm.PutApplication{Application: fsm.Application{
			ID: fsm.ApplicationID{Listener: "apps", ClientID: id}, Clusters: []fsm.ClusterName{cluster}, ExpirySeconds: 60,
			Gateway: "gw", Connection: 1,
		}})
	}
	s.connected = []client.Application{{ClientID: "clean", Clusters: []string{"west"}}}
	got, err := s.adoptClients("billing@a billing-0123456789ab@a clean@b billing-2@a eastern@b", false)
	if err != nil || len(got.Skipped) != 1 || got.Skipped[0].Reason != "application" || got.Skipped[0].Clients != 3 {
		t.Errorf("%+v, %v", got, err)
	}
	if s.findHome("billing") != "" || s.findHome("billing-2") != "a" || s.findHome("eastern") != "b" {
		t.Errorf("want records for billing-2 and eastern alone: %+v", got)
	}
}

func TestLargePageStopsAtMaxDevices(t *testing.T) {
	s := newScene(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	s.EditSpec(func(spec *fsm.ClusterSpec) { spec.MaxDevices = fsm.MaxBatch + 5 })
	var words strings.Builder
	for i := range fsm.MaxBatch + 9 {
		fmt.Fprintf(&words, "%0*d@a ", fsm.MaxKeyBytes, i)
	}
	got, err := s.adoptClients(words.String(), false)
	if err != nil || got.Recorded != fsm.MaxBatch+5 || got.Skipped[0].Reason != "cluster_full" {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestKeysFollowTheIdentityTemplate(t *testing.T) {
	s := newScene(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	s.Write(&fsm.PutSettings{Identity: new("{username}/{client_id}")})
	if _, err := s.adoptClients("x/1@b", false); err != nil || s.findHome("u/x%2F1") != "b" {
		t.Errorf("not recorded under its key: %v", err)
	}
	s.Write(&fsm.PutSettings{Identity: new("{client_id}/{password_hmac}"), Force: true})
	if _, err := s.adoptClients("x@b", false); fsm.CodeOf(err) != fsm.CodeInvalid {
		t.Errorf("a key that no broker can tell: %v", err)
	}
}

func TestFailedWriteIsNotCounted(t *testing.T) {
	s := newScene(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	s.Refuse(fsm.ErrNoLeader)
	if got, err := s.adoptClients("x@b", false); !errors.Is(err, fsm.ErrNoLeader) || got.Recorded > 0 {
		t.Errorf("%+v, %v", got, err)
	}
}

// A node that the brokers no longer list is missing from their totals too.
func TestAdoptionWarnsOfSuspectNodes(t *testing.T) {
	s := newScene(t, fsm.Policy{Kind: fsm.PolicyWeighted})
	s.warnings = []string{"node b is stopped"}
	west := *s.Topology().Cluster("west")
	west.Nodes = []fsm.Node{
		{Name: "a", State: fsm.NodeUp}, {Name: "b", State: fsm.NodeSuspect}, {Name: "c", State: fsm.NodeSuspect},
	}
	a := s.newAdopter()
	got, err := a.AdoptPage(t.Context(), &west, client.AdoptRequest{})
	if w := got.Warnings; err != nil || len(w) != 2 || w[0] != s.warnings[0] || !strings.HasPrefix(w[1], "node c is suspect") {
		t.Errorf("got %q, %v", w, err)
	}
}
