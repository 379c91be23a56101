package upstream

import (
	"fmt"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

func TestRabbitMQReportsHiddenClients(t *testing.T) {
	totals := func(connections, queues int) string {
		return fmt.Sprintf(`{"object_totals":{"connections":%d,"queues":%d}}`, connections, queues)
	}
	// The user sees two connections and one queue.
	for name, c := range map[string]struct {
		overviews  []string
		tags, want string
	}{
		"complete":           {[]string{totals(2, 1)}, `["monitoring"]`, ""},
		"hidden queues":      {[]string{totals(2, 9)}, `["monitoring"]`, "only 1 of its 9 queues"},
		"hidden connections": {[]string{totals(7, 1)}, `["monitoring"]`, "only 2 of its 7 connections"},
		"clients come":       {[]string{totals(2, 1), totals(3, 2)}, `"administrator"`, ""},
		"clients go":         {[]string{totals(3, 2), totals(2, 1)}, `"administrator"`, ""},
		"one reconnects":     {[]string{totals(3, 2), totals(3, 2), totals(2, 1)}, `"administrator"`, ""},
		"no queue total":     {[]string{`{"object_totals":{"connections":2}}`}, `["monitoring"]`, "did not report"},
		"no other total":     {[]string{`{"object_totals":{"queues":1}}`}, `["monitoring"]`, "number of connections"},
		"weak user":          {[]string{totals(2, 1)}, `["management"]`, "lacks the tag monitoring"},
		"no statistics": {
			[]string{`{"disable_stats":true,"object_totals":{"connections":2,"queues":1}}`}, `["monitoring"]`, "statistics",
		},
	} {
		t.Run(name, func(t *testing.T) {
			clients, warnings := listAllPages(t, newLister(t, fsm.DriverRabbitMQ, map[string][]string{
				"/api/overview":      c.overviews,
				"/api/whoami":        {`{"tags":` + c.tags + `}`},
				"/api/connections 1": {`{"total_count":2,"items":[{"protocol":"AMQP 0-9-1"},{"protocol":"AMQP 1-0"}]}`},
				"/api/queues 1":      {`{"total_count":1,"items":[{"name":"mqtt-subscription-aqos0","node":"n1"}]}`},
			}), "")
			if expectWarning(t, warnings, c.want); len(clients) != 1 {
				t.Errorf("clients: %+v", clients)
			}
		})
	}
}

func TestRabbitMQListsSessionAcrossPagesOnce(t *testing.T) {
	clients, _ := listAllPages(t, newLister(t, fsm.DriverRabbitMQ, map[string][]string{
		"/api/queues 1": {`{"page_count":3,"items":[{"name":"mqtt-subscription-aqos0","node":"n0"}]}`},
		"/api/queues 2": {`{"page_count":3,"items":[
			{"name":"mqtt-subscription-aqos1","node":"n1"},{"name":"mqtt-subscription-bqos0","node":"n2"}]}`},
		"/api/queues 3": {`{"page_count":3,"items":[{"name":"mqtt-subscription-cqos1","node":"n3"}]}`},
	}), "queues:")
	got := ""
	for _, c := range clients {
		got += fmt.Sprintf("%s@%s ", c.ID, c.Node)
	}
	if got != "a@n1 b@n2 c@n3 " {
		t.Errorf("lists %s", got)
	}
}

func TestRabbitMQListsSubscriptionsOfBothQueues(t *testing.T) {
	const queue, both = "/api/queues///mqtt-subscription-", `{"source":"amq.topic","routing_key":"both"}`
	lister := newLister(t, fsm.DriverRabbitMQ, map[string][]string{
		queue + "aqos1/bindings":      {`[` + both + `,{"source":"","routing_key":"own"}]`},
		queue + "aqos0/bindings":      {`[` + both + `,{"source":"amq.topic","routing_key":"zero.*"}]`},
		queue + "bqos0/bindings":      {`[` + both + `]`},
		queue + "brokenqos1/bindings": {`[` + both + `]`},
		queue + "brokenqos0/bindings": {`<html>`},
	}).(driver.SubscriptionLister)
	for id, want := range map[string]string{"a": "both:1 zero/+:0 ", "b": "both:0 ", "none": "", "broken": ""} {
		listed, err := lister.ListSubscriptions(t.Context(), id)
		got := ""
		if listed != nil {
			for _, s := range listed.List {
				got += fmt.Sprintf("%s:%d ", s.Filter, s.Options)
			}
		}
		if got != want || (listed == nil) != (want == "") || (err != nil) != (id == "broken") {
			t.Errorf("%s: got %q, %v; want %q", id, got, err, want)
		}
	}
}
