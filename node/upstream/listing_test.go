package upstream

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// servePages answers by path and page, and otherwise with 404.
func servePages(t *testing.T, pages map[string]string) string {
	return fake(t, func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		body, ok := pages[strings.TrimSpace(r.URL.Path+" "+q.Get("page")+q.Get("_page")+q.Get("cursor"))]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
		} else if strings.HasPrefix(body, `{"error"`) {
			w.WriteHeader(http.StatusBadRequest)
		}
		_, _ = io.WriteString(w, body)
	})
}

// Every product lists a connected client and an offline session, on two pages if it has pages.
func TestDriversListClients(t *testing.T) {
	const (
		online  = `"data":[{"clientid":"a","username":"u","node":"n1","connected":true}]`
		offline = `"data":[{"clientid":"b","username":null,"node":"n2","connected":false}]`
	)
	h := driver.NewHTTPClient(loopback(t))
	t.Cleanup(h.Close)
	for name, pages := range map[string]map[string]string{
		"emqx": {
			"/api/v5/clients_v2": `{` + online + `,"meta":{"cursor":"x&y"}}`, "/api/v5/clients_v2 x&y": `{` + offline + `}`,
		},
		"emqx before 5.7": {
			"/api/v5/clients 1": `{` + online + `,"meta":{"hasnext":true}}`, "/api/v5/clients 2": `{` + offline + `}`,
		},
		"emqx4": {
			"/api/v4/clients 1": `{"code":0,` + online + `,"meta":{"hasnext":true}}`,
			"/api/v4/clients 2": `{"code":0,` + strings.Replace(offline, "null", `"undefined"`, 1) + `}`,
		},
		"vernemq": {"/api/v1/session/show": `{"type":"table","table":[
			{"client_id":"a","user":"u","node":"n1","is_online":true},{"client_id":"b","node":"n2","is_online":false}]}`},
		"rabbitmq": {
			"/api/connections 1": `{"page_count":3,"items":[{"protocol":"AMQP 0-9-1","client_properties":[]}]}`,
			"/api/connections 2": `{"page_count":3,"items":[
				{"protocol":"MQTT 5-0","node":"n1","user":"u","client_properties":{"client_id":"a"}}]}`,
			"/api/connections 3": `{"error":"page_out_of_range"}`,
			"/api/queues 1":      `{"page_count":2,"items":[{"name":"mqtt-subscription-aqos1","consumers":1}]}`,
			"/api/queues 2": `{"page_count":2,"items":[
				{"name":"mqtt-subscription-bqos0"},{"name":"mqtt-subscription-bqos1","node":"n2"}]}`,
		},
	} {
		spec := emqxSpec("http://"+refusing(), servePages(t, pages))
		spec.Driver, _, _ = strings.Cut(name, " ")
		lister, got := newDriver(spec, h).(driver.ClientLister), ""
		for cursor, more := "", true; more; more = cursor != "" {
			page, err := lister.ListClients(t.Context(), cursor)
			if cursor = page.Next; err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			for _, c := range page.Clients {
				got += fmt.Sprintf("%s,%s,%s,%t ", c.ID, c.Username, c.Node, c.Connected)
			}
		}
		if got != "a,u,n1,true b,,n2,false " {
			t.Errorf("%s lists %s", name, got)
		}
		if _, err := lister.ListClients(t.Context(), "1&limit=9"); !errors.Is(err, driver.ErrCursor) {
			t.Errorf("%s with a wrong cursor: %v", name, err)
		}
		for _, body := range []string{"", "{}", "null", "<html>"} {
			spec.ManagementURLs = []string{fake(t, reply(200, body))}
			if _, err := newDriver(spec, h).(driver.ClientLister).ListClients(t.Context(), ""); err == nil {
				t.Errorf("%s takes %q for a cluster without clients", name, body)
			}
		}
	}
}

func TestRabbitMQNodesOnOneHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = `[{"name":"a@localhost","running":%t},{"name":"b@localhost","running":true}]`
		second := servePages(t, map[string]string{"/api/nodes": fmt.Sprintf(nodes, false), "/api/overview": `{"listeners":[]}`})
		first := newAPI(t, "")
		first.h.Store(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/api/nodes" {
				fmt.Fprintf(w, nodes, true)
				return
			}
			fmt.Fprintf(w, `{"listeners":[{"node":"a@localhost","protocol":"mqtt","ip_address":"::","port":1884},
			{"node":"b@localhost","protocol":"mqtt","port":1885},{"node":"b@localhost","protocol":"http","port":%s}]}`,
				strings.TrimPrefix(second, "http://127.0.0.1:"))
		}))
		l, spec := newFakeLog(), pollSpec(first.url+"/api/")
		spec.Driver = fsm.DriverRabbitMQ
		lead(t, l, newTestMetrics())
		l.put(t, "west", spec)
		waitFor(t, "members", func() bool { return l.nodes("west") == "a@localhost/up b@localhost/up" })
		first.answer(503, "")
		waitFor(t, "the second node's answer", func() bool { return l.nodes("west") == "a@localhost/down b@localhost/up" })
		n := l.tables.Topology().Cluster("west").Nodes
		if n[0].Address != "127.0.0.1:1884" || n[1].Address != "127.0.0.1:1885" {
			t.Errorf("%+v", n)
		}
	})
}

// The configured URL may be an alias of the node that left, and a firewall may hide the others.
func TestOrderOfManagementURLs(t *testing.T) {
	_, port, _ := strings.Cut(refusing(), ":")
	alias, node := "http://lb.test:"+port+"/x", "http://127.0.0.1:"+port+"/x"
	c := stored(fsm.DriverEMQX, "127.0.0.1/up b/down")
	c.Spec.ManagementURLs = []string{alias}
	h := driver.NewHTTPClient(loopback(t))
	t.Cleanup(h.Close)
	expectOrder := func(when, first, second string) {
		if got := strings.Join(h.SpecOf(c).ManagementURLs, " "); got != first+" "+second {
			t.Errorf("%s: %s", when, got)
		}
	}
	expectOrder("at first", alias, node)
	c.Nodes[1].State = fsm.NodeSuspect
	expectOrder("after a node left", node, alias)
	_, _ = h.Do(t.Context(), &c.Spec, http.MethodGet, node, nil)
	expectOrder("after a failed connection", alias, node)
}
