package emqx

import (
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// nodes5 is an answer of EMQX 5.8: two cores, a replicant and a stopped core, which carries three keys alone.
const nodes5 = `[
 {"node":"emqx@emqx-0.iot.svc.cluster.local","node_status":"running","role":"core","connections":18412,"live_connections":17790,
  "cluster_sessions":53120,"load1":1.37,"memory_total":"15.52G","uptime":86423110,"version":"5.8.9","edition":"Opensource"},
 {"node":"emqx@10.20.7.32","node_status":"running","role":"core","load1":"0.42","uptime":"12"},
 {"node":"emqx@repl-0.iot.svc.cluster.local","node_status":"running","role":"replicant","something_new":{"a":[1]}},
 {"node":"emqx@emqx-1.iot.svc.cluster.local","node_status":"stopped","role":"core"}]`

func TestParseEMQXNodes(t *testing.T) {
	up, down, suspect := fsm.NodeUp, fsm.NodeDown, fsm.NodeSuspect
	tests := []struct {
		name, body string
		want       []driver.Member // nil: bad answer
	}{
		{"cluster of 5.8", nodes5, []driver.Member{
			{Name: "emqx@emqx-0.iot.svc.cluster.local", State: up, Address: "emqx-0.iot.svc.cluster.local:1883"},
			{Name: "emqx@10.20.7.32", State: up, Address: "10.20.7.32:1883"},
			{Name: "emqx@repl-0.iot.svc.cluster.local", State: up, Address: "repl-0.iot.svc.cluster.local:1883", Replicant: true},
			{Name: "emqx@emqx-1.iot.svc.cluster.local", State: down, Address: "emqx-1.iot.svc.cluster.local:1883"},
		}},
		{"5.0.4 writes Running", `[{"node":"emqx@10.0.0.1","node_status":"Running"}]`, []driver.Member{{Name: "emqx@10.0.0.1", State: up, Address: "10.0.0.1:1883"}}},
		{"5.0.20 without live_connections", `[{"node":"emqx@10.0.0.1","node_status":"running","connections":3}]`, []driver.Member{{Name: "emqx@10.0.0.1", State: up, Address: "10.0.0.1:1883"}}},
		{"booleans", `[{"node":"emqx@10.0.0.1","node_status":true},{"node":"emqx@10.0.0.2","node_status":false}]`, []driver.Member{
			{Name: "emqx@10.0.0.1", State: up, Address: "10.0.0.1:1883"}, {Name: "emqx@10.0.0.2", State: down, Address: "10.0.0.2:1883"}}},
		{"error, unknown and absent status", `[{"node":"emqx@10.0.0.1","error":"nodedown"},{"node":"emqx@10.0.0.2","node_status":"odd"},{"node":"emqx@10.0.0.3"}]`, []driver.Member{
			{Name: "emqx@10.0.0.1", State: suspect, Address: "10.0.0.1:1883"}, {Name: "emqx@10.0.0.2", State: suspect, Address: "10.0.0.2:1883"},
			{Name: "emqx@10.0.0.3", State: suspect, Address: "10.0.0.3:1883"}}},
		{"listed twice", `[{"node":"emqx@10.0.0.1","node_status":"running"},{"node":"emqx@10.0.0.1","node_status":"stopped"}]`, []driver.Member{
			{Name: "emqx@10.0.0.1", State: up, Address: "10.0.0.1:1883"}}},
		{"loopback name", `[{"node":"emqx@127.0.0.1","node_status":"running"}]`, []driver.Member{{Name: "emqx@127.0.0.1", State: up, Address: "mgmt.example.com:1883"}}},
		{"some entries not usable", `[{"node":"emqx@10.0.0.1","node_status":"running"},{"node":"emqx"},{"node":7},{}]`, []driver.Member{
			{Name: "emqx@10.0.0.1", State: up, Address: "10.0.0.1:1883"},
			{Name: "emqx", State: suspect, Problem: "a node name that is not of the form name@host"},
			{Problem: "an entry without a node name"}, {Problem: "an entry without a node name"}}},
		{"empty list", `[]`, nil},
		{"null", `null`, nil},
		{"nothing", ``, nil},
		{"no usable entry", `[{"node":"a@b@c"}]`, nil},
		{"object", `{"code":0,"data":[{"node":"emqx@10.0.0.1","node_status":"Running"}]}`, nil},
		{"entries are not objects", `["emqx@10.0.0.1"]`, nil},
		{"HTML", `<html>hello</html>`, nil},
		{"cut short", nodes5[:200], nil},
		{"text behind", `[{"node":"emqx@10.0.0.1","node_status":"running"}] and more`, nil},
		{"too many", "[" + strings.Repeat(`{"node":"a@b"},`, 200) + `{"node":"a@b"}]`, nil},
		{"deep nesting", strings.Repeat("[", 100_000), nil},
	}
	base, err := parseBaseURL("http://mgmt.example.com:18083")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got, err := parseNodes([]byte(tt.body), fsm.DefaultSpec(), base)
			if tt.want == nil {
				if driver.ClassOf(err) != driver.ClassBadAnswer || got != nil {
					t.Fatalf("got %v, %v, want a bad answer", got, err)
				}
				return
			}
			if diff := cmp.Diff(tt.want, got); err != nil || diff != "" {
				t.Fatalf("%v, (-want +got):\n%s", err, diff)
			}
		})
	}
}

func TestEMQXBase(t *testing.T) {
	for raw, want := range map[string]string{
		"http://h:18083":         "http://h:18083/api/v5/nodes",
		"http://h:18083/":        "http://h:18083/api/v5/nodes",
		"https://h/emqx/api/v5/": "https://h/emqx/api/v5/nodes",
		"https://h/api/v5":       "https://h/api/v5/nodes",
		"http://[fd00::1]:18083": "http://[fd00::1]:18083/api/v5/nodes",
	} {
		u, err := parseBaseURL(raw)
		if err != nil || u.JoinPath("nodes").String() != want {
			t.Errorf("%s: got %v, %v, want %s", raw, u, err, want)
		}
	}
	if _, err := parseBaseURL("http://"); err == nil {
		t.Error("a URL without a host is taken")
	}
}

// parseNodes does with an answer what discovery does.
func parseNodes(body []byte, spec fsm.ClusterSpec, base *url.URL) ([]driver.Member, error) {
	listed, err := decodeNodes(body)
	if err != nil {
		return nil, err
	}
	return driver.AddressMembers(spec, base.Hostname(), listed)
}
