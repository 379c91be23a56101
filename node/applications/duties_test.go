package applications

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// rig is one gateway with the application "billing", which misses a leg.
type rig struct {
	*tables.Tables
	overview     Overview
	alarms       sync.Map
	gone, silent atomic.Bool
	alive        bool // by gossip
}

func (r *rig) Alive(fsm.GatewayID) bool { return r.alive }

func (r *rig) SetAlarm(name, text string) { r.alarms.Store(name, text) }

func (r *rig) AskAll(ctx context.Context, call string, request []byte) []peer.Reply {
	body, err := r.overview.Calls()[call](ctx, request)
	if r.silent.Load() {
		body, err = nil, peer.ErrUnreachable
	}
	return []peer.Reply{{ID: "gw", Body: body, Err: err}}
}

func (r *rig) listLocal() []client.Application {
	if r.gone.Load() {
		return nil
	}
	return []client.Application{{
		Listener: "apps", ClientID: "billing", Connection: &client.ApplicationConnection{},
		Legs: []client.ApplicationLeg{{Name: "west/w1", Problem: "refused"}},
	}}
}

// describe returns the state in the list, that of the record, and the alarms that name the gap.
func (r *rig) describe(ctx context.Context) string {
	var words []string
	for _, a := range r.overview.ListApplications(ctx, "").Items {
		words = append(words, a.State)
	}
	for _, a := range r.Topology().Applications {
		words = append(words, map[bool]string{true: "held", false: "left"}[a.Left == 0])
	}
	for _, name := range []string{peer.AlarmApplicationLeg, peer.AlarmApplicationAway} {
		if text, _ := r.alarms.LoadOrStore(name, ""); strings.Contains(text.(string), `"billing" misses west/w1`) {
			words = append(words, name)
		}
	}
	return strings.Join(words, " ")
}

func TestRecordsAndAlarmsFollowTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Tables: tables.WithBudget(t, 0, 0, 1)}
		r.overview = Overview{Tables: r.Tables.Tables, Peer: r, ListLocal: r.listLocal}
		r.Write(&fsm.PutApplication{Application: fsm.Application{
			ID: fsm.ApplicationID{Listener: "apps", ClientID: "billing"}, Clusters: []fsm.ClusterName{"*"},
			Filters: []fsm.ApplicationFilter{{Filter: "#"}}, ExpirySeconds: 100, Gateway: "gw",
		}})
		go r.overview.Lead(t.Context())
		go r.overview.WatchConnections(t.Context())
		for i, step := range []struct {
			gone, silent bool
			seconds      time.Duration
			want         string
		}{
			{false, false, 2, "connected held"},
			{false, false, 200, "connected held application_leg"},
			{true, true, 30, "unknown held application_away"},
			{true, true, 40, "away left application_away"},
			{false, false, 10, "connected held application_leg"},
			{true, false, 90, "away left application_away"},
			{true, false, 30, ""},
		} {
			r.gone.Store(step.gone)
			r.silent.Store(step.silent)
			time.Sleep(step.seconds * time.Second)
			if got := r.describe(t.Context()); got != step.want {
				t.Errorf("step %d: %q, want %q", i, got, step.want)
			}
		}
	})
}

func TestSilentRunningGatewayKeepsItsApplications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Tables: tables.WithBudget(t, 0, 0, 1), alive: true}
		r.overview = Overview{
			Tables: r.Tables.Tables, Peer: r, ListLocal: r.listLocal,
			DisconnectLocal: func(fsm.ApplicationID) bool { return true },
		}
		id := fsm.ApplicationID{Listener: "apps", ClientID: "billing"}
		r.Write(&fsm.PutApplication{Application: fsm.Application{
			ID: id, Clusters: []fsm.ClusterName{"*"}, ExpirySeconds: 100, Gateway: "gw",
		}})
		r.silent.Store(true)
		go r.overview.Lead(t.Context())
		time.Sleep(time.Hour)
		if got := r.describe(t.Context()); got != "unknown held" {
			t.Errorf("after an hour: %q", got)
		}
		if silent := r.overview.DisconnectEverywhere(t.Context(), id); len(silent) != 1 {
			t.Errorf("unconfirmed: %v", silent)
		}
	})
}

func TestOrderAlarmNamesTheApplication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, list := &rig{}, []string{"billing"}
		r.overview = Overview{Peer: r, ListLocal: r.listLocal, ListReordered: func() (now []string) { now, list = list, nil; return now }}
		go r.overview.WatchConnections(t.Context())
		for _, want := range []bool{true, false} {
			time.Sleep(checkPause)
			synctest.Wait()
			if text, _ := r.alarms.Load(peer.AlarmApplicationOrder); strings.Contains(text.(string), `"billing"`) != want {
				t.Errorf("alarm %q, want one: %t", text, want)
			}
		}
	})
}

func TestOrderAlarmNamesEveryApplicationOfAMove(t *testing.T) {
	ids := []string{"billing", "collector", "responder", "worker-1", "worker-2"}
	text := (&Overview{ListReordered: func() []string { return ids }}).describeReordered()
	for _, id := range ids {
		if !strings.Contains(text, `"`+id+`"`) {
			t.Errorf("alarm %q lacks %s", text, id)
		}
	}
}

func TestOrderAlarmOutlastsItsGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Tables: tables.WithBudget(t, 0, 0, 1)}
		r.gone.Store(true)
		r.overview = Overview{Tables: r.Tables.Tables, Peer: r, ListLocal: r.listLocal}
		r.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		r.Write(&fsm.PutApplication{Application: fsm.Application{
			ID: fsm.ApplicationID{Listener: "apps", ClientID: "billing"}, ExpirySeconds: fsm.NeverExpires,
			Gateway: "killed", Reordered: time.Now().UnixMilli(),
		}})
		go r.overview.Lead(t.Context())
		go r.overview.WatchConnections(t.Context())
		for _, want := range []bool{true, false} {
			time.Sleep(fsm.ReorderedMillis * time.Millisecond * 2 / 3)
			if text, _ := r.alarms.Load(peer.AlarmApplicationOrder); strings.Contains(text.(string), `"billing"`) != want {
				t.Errorf("alarm %q, want one: %t", text, want)
			}
		}
	})
}
