package applications

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// pair is two gateways whose answers have the size limit of the peer port.
type pair struct {
	*tables.Tables
	gateways [2]Overview
	alarms   sync.Map
	broken   map[string]error // by call, at the second gateway
}

func newPair(t *testing.T) *pair {
	p := &pair{Tables: tables.WithBudget(t, 0, 0, 1)}
	for i := range p.gateways {
		p.gateways[i] = Overview{Tables: p.Tables.Tables, Peer: p, ListLocal: func() []client.Application { return nil }}
	}
	return p
}

func (p *pair) SetAlarm(name, text string) { p.alarms.Store(name, text) }

func (p *pair) AskAll(ctx context.Context, call string, request []byte) (replies []peer.Reply) {
	for i := range p.gateways {
		body, err := p.gateways[i].Calls()[call](ctx, request)
		if len(body) > peer.MaxCallReply {
			body, err = nil, fsm.ErrUnknown
		} else if i == 1 && p.broken[call] != nil {
			body, err = nil, p.broken[call]
		}
		replies = append(replies, peer.Reply{ID: fsm.GatewayID(fmt.Sprint("gw", i)), Body: body, Err: err})
	}
	return replies
}

func makeFailure(clientID, reason string, count uint64, age time.Duration) Failure {
	return Failure{
		Application: fsm.ApplicationID{Listener: "apps", ClientID: clientID}, Reason: reason, Count: count,
		LastMillis: time.Now().Add(-age).UnixMilli(), Detail: fmt.Sprint(age, " ago"), Remedy: "--" + reason,
	}
}

func (p *pair) remember(gateway int, list ...Failure) {
	p.gateways[gateway].ListFailures = func() []Failure { return slices.Clone(list) }
	p.gateways[gateway].ForgetFailures = func(id fsm.ApplicationID) {
		list = slices.DeleteFunc(list, func(f Failure) bool { return f.Application == id })
	}
}

func TestListAddsUpTheFailuresOfAllGateways(t *testing.T) {
	p := newPair(t)
	p.remember(0, makeFailure("script", "topic", 2, time.Minute), makeFailure("script", "size", 1, time.Hour))
	p.remember(1, makeFailure("script", "topic", 3, time.Second), makeFailure("hub", "topic", 1, time.Second))
	expect := func(id, want string) {
		t.Helper()
		list := p.gateways[0].ListApplications(t.Context(), id)
		got := fmt.Sprint(list.Missing)
		for _, a := range list.Items {
			got += " " + a.ClientID + " " + a.State
			for _, f := range a.Failures {
				got += fmt.Sprintf(" (%d %s %s)", f.Count, f.Remedy, f.Detail)
			}
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	hub := fsm.ApplicationID{Listener: "apps", ClientID: "hub"}
	expect("", "[] hub away (1 --topic 1s ago) script away (5 --topic 1s ago) (1 --size 1h0m0s ago)")
	expect(hashID(hub), "[] hub away (1 --topic 1s ago)")
	if list := p.gateways[0].ListSessions(t.Context()); len(list.Items) > 0 {
		t.Errorf("moves would wait for %v", list.Items)
	}
	p.gateways[0].DisconnectEverywhere(t.Context(), hub)
	expect(hashID(hub), "[]")
	p.broken = map[string]error{failuresCall.Name: peer.ErrUnreachable}
	expect("", "[gw1] script away (2 --topic 1m0s ago) (1 --size 1h0m0s ago)")
	p.broken[failuresCall.Name] = fsm.ErrUnsupported
	expect("", "[] script away (2 --topic 1m0s ago) (1 --size 1h0m0s ago)")
}

func TestFailuresRaiseAlarmsForTenMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t)
		drop := makeFailure("hub", "size", 1, 5*time.Minute)
		drop.Dropped = true
		p.remember(0, drop, makeFailure("a", "topic", 1, time.Minute), makeFailure("b", "topic", 2, time.Second))
		go p.gateways[0].WatchConnections(t.Context())
		const refused = `application "b" (and 1 more) has 2 refused, last: 1s ago (--topic)`
		for _, want := range [][2]string{
			{refused, `application "hub" has 1 dropped, last: 5m0s ago (--size)`}, {refused, ""}, {"", ""},
		} {
			time.Sleep(4 * time.Minute)
			for i, name := range []string{peer.AlarmApplicationRefused, peer.AlarmApplicationDropped} {
				if text, _ := p.alarms.Load(name); text != want[i] {
					t.Errorf("%s: %q, want %q", name, text, want[i])
				}
			}
		}
	})
}

// connectHubs connects applications with 20,000 filters each to the second gateway, and returns the filters, sorted.
func (p *pair) connectHubs(hubs int, suffix string) (filters []string) {
	for i := range 20_000 {
		filters = append(filters, fmt.Sprintf("rooms/%05d/+/%s", i, suffix))
	}
	p.gateways[1].ListLocal = func() (list []client.Application) {
		for i := range hubs {
			list = append(list, client.Application{
				ClientID: fmt.Sprint("hub", i), Clusters: []string{"west"}, FilterCount: len(filters),
				Connection: &client.ApplicationConnection{Since: time.Now()},
			})
		}
		return list
	}
	p.gateways[1].ListFilters = func(fsm.ApplicationID) []string {
		unsorted := slices.Clone(filters)
		slices.Reverse(unsorted)
		return unsorted
	}
	return filters
}

func TestHubFitsIntoTheAnswers(t *testing.T) {
	for _, suffix := range []string{"short", strings.Repeat("<", 1000)} { // JSON needs six bytes for each of these
		p := newPair(t)
		filters, id := p.connectHubs(1, suffix), hashID(fsm.ApplicationID{ClientID: "hub0"})
		list := p.gateways[0].ListApplications(t.Context(), id)
		if list.Partial || len(list.Items) != 1 {
			t.Fatalf("%d applications, missing %v", len(list.Items), list.Missing)
		}
		a := list.Items[0]
		if n := len(a.Filters); a.FilterCount != len(filters) || n == 0 || n > 1024 || !slices.Equal(a.Filters, filters[:n]) {
			t.Errorf("%d of %d filters", n, a.FilterCount)
		}
		var all []string
		for cursor := ""; len(all) == 0 || cursor != ""; {
			page, found := p.gateways[0].ListApplicationFilters(t.Context(), id, cursor)
			if !found || page.Partial {
				t.Fatalf("after %d filters: found %t, missing %v", len(all), found, page.Missing)
			}
			all, cursor = append(all, page.Items...), page.NextCursor
		}
		if !slices.Equal(all, filters) {
			t.Errorf("the pages have %d filters", len(all))
		}
	}
}

func TestHubsFitIntoTheReachAlarm(t *testing.T) {
	p := newPair(t)
	p.AddCluster("east", 1, tables.Up("e1", "h:4"))
	p.connectHubs(10, "state")
	audiences, _ := gatherLists(t.Context(), &p.gateways[0], audiencesCall)
	topo := p.Topology()
	moved := displacement{From: topo.Cluster("west").ID, To: topo.Cluster("east").ID}
	if deaf := listDeaf(topo, audiences, moved); len(deaf) != 10 {
		t.Fatalf("deaf: %v", deaf)
	}
	filters := p.gateways[1].ListFilters(fsm.ApplicationID{})
	slices.Sort(filters)
	twin := newAudience(topo.DeviceTopics(), "twin", []fsm.ClusterName{"east"}, filters)
	if deaf := listDeaf(topo, append(audiences, twin), moved); len(deaf) != 0 {
		t.Errorf("deaf although another hub has their filters: %v", deaf)
	}
}

func TestFlagIsListedAndRaisesNoAlarm(t *testing.T) {
	p, flag := newPair(t), makeFailure("hub", "unrecorded_key", 1, 0)
	flag.Flagged = true
	p.remember(1, flag)
	if got := p.gateways[0].ListApplications(t.Context(), "").Items[0].Failures[0].Outcome; got != "flagged" {
		t.Errorf("outcome %q", got)
	}
	if alarm := describeFailures([]Failure{flag}, false); alarm != "" {
		t.Errorf("alarm %q", alarm)
	}
}

func TestEarlyValuesFitIntoAnAnswer(t *testing.T) {
	p := newPair(t)
	p.gateways[1].ListEarlyValues = func() []EarlyValue {
		return slices.Repeat([]EarlyValue{{"new", slices.Repeat([]fsm.Leg{{Cluster: 1000, Node: 1 << 20}}, 128)}}, 2000)
	}
	if n := len(p.gateways[0].GatherEarlyValues(t.Context())["new"]); n < 500 {
		t.Errorf("got %d values", n)
	}
}
