package locator_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// The gateways of a scriptedFleet.
const gw0, gw1, gw2 fsm.GatewayID = "id-000", "id-001", "id-002"

// scriptedFleet is three gateways with their directory. Its answers are the same for every key.
type scriptedFleet struct {
	*tables.Tables
	sessions  map[fsm.GatewayID][]locator.Session
	delays    map[fsm.GatewayID]time.Duration
	holders   []fsm.GatewayID
	lateOwner fsm.GatewayID
	suspects  sync.Map
}

func (f *scriptedFleet) FindHolders(context.Context, fsm.DeviceKey) ([]fsm.GatewayID, fsm.GatewayID) {
	return f.holders, f.lateOwner
}

func (f *scriptedFleet) Suspect(id fsm.GatewayID) { f.suspects.Store(id, true) }

func (f *scriptedFleet) Suspects(id fsm.GatewayID) bool {
	_, suspected := f.suspects.Load(id)
	return suspected
}

func (f *scriptedFleet) listSessions(ctx context.Context, id fsm.GatewayID, _ []fsm.DeviceKey) ([]locator.Session, error) {
	select {
	case <-time.After(f.delays[id]):
		return slices.Clone(f.sessions[id]), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// connect adds a session with a client identifier by which the test knows it.
func (f *scriptedFleet) connect(id fsm.GatewayID, clientID string, since int64) *locator.Session {
	f.sessions[id] = append(f.sessions[id], locator.Session{Location: locator.Location{ClientID: clientID}, Since: since})
	return &f.sessions[id][len(f.sessions[id])-1]
}

// connectTwoTenants records the device of one tenant, and connects it and a newer device of another tenant.
func connectTwoTenants(f *scriptedFleet) {
	f.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
	f.Write(&fsm.PutRule{Rule: fsm.Rule{
		Name: "acme", Match: fsm.RuleMatch{Listener: "acme"}, Action: fsm.RuleCluster, Cluster: "west",
	}})
	acme, public := fsm.TenantFacts{Listener: "acme", Rule: "acme"}, fsm.TenantFacts{Listener: "public"}
	own := acme.Tenant(nil)
	binding := fsm.Binding{Key: "pump", Cluster: f.Topology().Cluster("west").ID, Node: f.FindNode("west", "w1").ID}
	f.Write(&fsm.Bind{Bindings: []fsm.Binding{binding}, Tenants: own[:], ByRule: true})
	f.connect(gw0, "own", 1).Tenant = own
	f.connect(gw1, "foreign", 2).Tenant = public.Tenant(nil)
}

func TestFindWithADirectory(t *testing.T) {
	const frozen, busy = time.Hour, 200 * time.Millisecond
	for _, c := range []struct {
		name     string
		arrange  func(*scriptedFleet)
		want     string // client identifiers, and whether the list is complete
		suspects []fsm.GatewayID
	}{
		{"nowhere", func(*scriptedFleet) {}, "[] true", nil},
		{"the holder is enough", func(f *scriptedFleet) {
			f.connect(gw1, "a", 1)
			f.holders, f.delays[gw2] = []fsm.GatewayID{gw1}, frozen
		}, "[a] true", nil},
		{"the directory lags", func(f *scriptedFleet) {
			f.connect(gw2, "a", 1)
			f.holders = []fsm.GatewayID{gw1}
		}, "[a] true", nil},
		{"the newest session comes first", func(f *scriptedFleet) {
			f.connect(gw0, "second", 2)
			f.connect(gw1, "third", 3)
			f.connect(gw2, "first", 1)
		}, "[third second first] true", nil},
		{"a gateway is frozen", func(f *scriptedFleet) { f.delays[gw1] = frozen }, "[] false", []fsm.GatewayID{gw1}},
		{"a suspected gateway has the device", func(f *scriptedFleet) {
			f.connect(gw1, "a", 1)
			f.Suspect(gw1)
		}, "[a] true", []fsm.GatewayID{gw1}},
		{"a suspected holder is left out", func(f *scriptedFleet) {
			f.connect(gw0, "a", 1)
			f.holders = []fsm.GatewayID{gw0, gw1}
			f.Suspect(gw1)
		}, "[a] false", []fsm.GatewayID{gw1}},
		{"the owner of the key is busy and has the device", func(f *scriptedFleet) {
			f.connect(gw1, "a", 1)
			f.lateOwner, f.delays[gw1] = gw1, busy
		}, "[a] true", []fsm.GatewayID{gw1}},
		{"another tenant has the same key", connectTwoTenants, "[own] true", nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, l := newScriptedFleet(t)
			c.arrange(f)
			found := l.Find(t.Context(), "pump")
			var names []string
			for _, at := range found.At {
				names = append(names, at.ClientID)
			}
			suspects := slices.DeleteFunc([]fsm.GatewayID{gw0, gw1, gw2}, func(id fsm.GatewayID) bool { return !f.Suspects(id) })
			if got := fmt.Sprint(names, found.Complete); got != c.want || !slices.Equal(suspects, c.suspects) {
				t.Errorf("%s: found %s and suspects %v, want %s and %v", c.name, got, suspects, c.want, c.suspects)
			}
		})
	}
}

func TestAnswerOfASuspectHidesNoOtherFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, l := newScriptedFleet(t)
		f.Suspect(gw1)
		f.delays[gw2] = time.Hour
		for _, found := range l.FindMany(t.Context(), []fsm.DeviceKey{"a", "b"}) {
			if found.Presence() != locator.Unknown {
				t.Errorf("%+v, although a gateway is frozen", found)
			}
		}
	})
}

func newScriptedFleet(t *testing.T) (*scriptedFleet, *locator.Locator) {
	f := &scriptedFleet{
		Tables:   tables.WithBudget(t, 0, 0, 3),
		sessions: map[fsm.GatewayID][]locator.Session{}, delays: map[fsm.GatewayID]time.Duration{},
	}
	return f, &locator.Locator{Gateways: &rpc.Gateways{Tables: f.Tables.Tables}, List: f.listSessions, Directory: f}
}
