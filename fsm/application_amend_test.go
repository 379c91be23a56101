package fsm_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

type hubSink struct{ bytes.Buffer }

func (*hubSink) ID() string    { return "" }
func (*hubSink) Cancel() error { return nil }
func (*hubSink) Close() error  { return nil }

func makeFilters(from, to int) (list []fsm.ApplicationFilter) {
	for i := from; i < to; i++ {
		list = append(list, fsm.ApplicationFilter{Filter: fmt.Sprintf("hub/%060d", i), QoS: uint8(to % 2)})
	}
	return list
}

func TestHubIsWrittenInPartsAndRestored(t *testing.T) {
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	hub := fsm.Application{ID: fsm.ApplicationID{Listener: "apps", ClientID: "hub"}}
	for _, span := range [][2]int{{0, 0}, {0, fsm.MaxHubFilters}, {20_000, 20_000 + fsm.MaxHubFilters}, {20_000, 40_001}} {
		hub.Filters = makeFilters(span[0], span[1])
		for complete := false; !complete; {
			var put *fsm.PutApplication
			put, complete = w.Topology().PlanPutApplication(w.Topology().Application(hub.ID), hub)
			w.Write(put)
		}
		if got := w.Topology().Application(hub.ID).Filters; !slices.Equal(got, hub.Filters) {
			t.Fatalf("filters %v: the tables have %d, or other ones", span, len(got))
		}
	}
	var backup, rebased hubSink
	snapshot, err := w.Snapshot()
	if err == nil {
		defer snapshot.Release()
		err = snapshot.Persist(&backup)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := (fsm.Rebase{Onto: w.Topology(), Index: w.Index() + 1}).Copy(&backup, &rebased); err != nil {
		t.Fatal(err)
	}
	restored := fsm.New()
	if err := restored.Restore(&rebased); err != nil {
		t.Fatal(err)
	}
	if got := restored.Topology().Application(hub.ID).Filters; !slices.Equal(got, hub.Filters) {
		t.Errorf("the restored tables have %d filters, or other ones", len(got))
	}
}
