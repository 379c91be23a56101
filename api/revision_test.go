package api_test

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

const firstRuleFields = `name match client_id username key certificate_cn server_name listener source protocol action
	cluster node version`

// replaceable has the resources that a PUT replaces, by their path in the OpenAPI document.
var replaceable = map[string]struct {
	body    any
	first   string // the fields that every client of the resource knows; never add to them
	example string // with every later field set
}{
	"/v1/clusters/{cluster}": {
		client.ClusterSpec{},
		`driver management_urls credential poll_seconds remove_after port addresses weight ring algorithm partitions
		replication load_percent channel kind url credential topic qos expiry_seconds max_bytes tls server_name ca insecure
		proxy_protocol connects_per_second node_connects_per_second sticky max_devices new_devices_per_second`,
		`{"driver":"static","addresses":{"e1":"h:1"},"management_ca":"env:CA","return_home":false,"returns_per_second":7,
		"device_limits":{"mode":"report"},
		"capacity":9,"carry_sessions":true,"device_subscriptions":["to/{key}"],"tls":{"cert":"env:CERT","key":"env:KEY","hand_over":true},
		"channel":{"kind":"mqtt","url":"mqtts://h:1","ca":"env:CA","reply_topic":"r/{key}","reply_credential":"env:R"},
		"sharing":"shared","standby":"west","standby_after_seconds":20,"standby_return_seconds":30,"standby_without_quorum":true}`,
	},
	"/v1/policy": {
		client.PolicyPut{}, "policy cluster",
		`{"policy":"ask","url":"http://127.0.0.1:1/ask","fallback":"cluster","cluster":"west","timeout_ms":500}`,
	},
	"/v1/shared-topics/{filter}": {
		client.SharedTopicSpec{}, "clusters credential", `{"clusters":["west"],"credential":"env:SHARE"}`,
	},
	"/v1/devices/{key}": {client.DevicePut{}, "cluster pin pin_strict blocked close mode per_second", `{"cluster":"west"}`},
	"/v1/rules/{rule}":  {client.Rule{}, firstRuleFields, `{"device_limits":{"mode":"report"},"cluster":"west"}`},
	"/v1/rules":         {client.RuleList{}, "items " + firstRuleFields + " version", `{"items":[{"name":"a","device_limits":{"mode":"report"},"cluster":"west"}]}`},
}

// dropLaterFields removes from a JSON value what a client of a revision does not know, and returns the names of the
// fields that it knows.
func dropLaterFields(t *testing.T, value any, of reflect.Type, revision int) (known []string) {
	switch of.Kind() {
	case reflect.Pointer, reflect.Slice:
		if items, ok := value.([]any); ok {
			value = items[0]
		}
		return dropLaterFields(t, value, of.Elem(), revision)
	case reflect.Struct:
		members, _ := value.(map[string]any)
		for f := range of.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			switch since, _ := strconv.Atoi(f.Tag.Get("since")); {
			case since <= revision:
				known = append(append(known, name), dropLaterFields(t, members[name], f.Type, revision)...)
			case since > client.Revision || members[name] == nil:
				t.Errorf("%s.%s needs client.Revision %d, and a value in the example", of.Name(), f.Name, since)
			default:
				delete(members, name)
			}
		}
	}
	return known
}

// exchange sends a request that must succeed, and returns the answer without its version.
func (g *rig) exchange(t *testing.T, c call) (answer map[string]any) {
	t.Helper()
	status, _, body := g.do(t, c)
	if err := json.Unmarshal([]byte(body), &answer); err != nil || status != http.StatusOK {
		t.Fatalf("%s %s %s: %d %s", c.method, c.path, c.body, status, body)
	}
	delete(answer, "version")
	return answer
}

// This test fails for a new field of any PUT until the field has its tag and survives the updates of older clients.
func TestUpdatesKeepWhatTheClientCannotKnow(t *testing.T) {
	for pattern, methods := range newRig(t).exchange(t, call{method: "GET", path: "/openapi.json"})["paths"].(map[string]any) {
		if methods.(map[string]any)["put"] == nil || pattern == "/v1/snapshot" {
			continue
		}
		r, listed := replaceable[pattern]
		if !listed {
			t.Fatalf("add %s to replaceable", pattern)
		}
		g, path := newRig(t), strings.NewReplacer("{", "", "}", "").Replace(pattern)
		g.west(t)
		g.exchange(t, call{method: "PUT", path: path, body: r.example})
		want := g.exchange(t, call{method: "GET", path: path})
		for revision := 1; revision < client.Revision; revision++ {
			var body any
			if err := json.Unmarshal([]byte(r.example), &body); err != nil {
				t.Fatal(err)
			}
			known := dropLaterFields(t, body, reflect.TypeOf(r.body), revision)
			if revision == 1 && !slices.Equal(known, strings.Fields(r.first)) {
				t.Errorf(`%T has a new field without the tag since:"N": %v`, r.body, known)
			}
			sent, _ := json.Marshal(body)
			g.exchange(t, call{method: "PUT", path: path, body: string(sent)})
			if got := g.exchange(t, call{method: "GET", path: path}); !reflect.DeepEqual(got, want) {
				t.Errorf("after PUT %s %s\nit is %v\nwas   %v", path, sent, got, want)
			}
		}
	}
}

const (
	eastPath    = "/v1/clusters/east"
	eastMembers = `"driver":"static","addresses":{"e1":"h:1"}`
)

func (g *rig) putEast(t *testing.T, fields string, header http.Header) fsm.ClusterSpec {
	t.Helper()
	g.exchange(t, call{method: "PUT", path: eastPath, body: "{" + eastMembers + fields + "}", header: header})
	return g.tables.Topology().Cluster("east").Spec
}

func TestClientsClearWhatTheyKnow(t *testing.T) {
	g := newRig(t)
	g.west(t)
	for name, update := range map[string]func(){
		"empty field": func() { g.putEast(t, `,"standby":""`, nil) },
		"header":      func() { g.putEast(t, "", http.Header{client.HeaderRevision: {"2"}}) },
		"Go client": func() {
			spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"e1": "h:1"}}
			if _, err := g.client(t, "").PutCluster(t.Context(), "east", spec, client.WriteOptions{}); err != nil {
				t.Fatal(err)
			}
		},
		"read, change and write without the header": func() {
			spec := g.exchange(t, call{method: "GET", path: eastPath})["spec"].(map[string]any)
			maps.DeleteFunc(spec, func(name string, _ any) bool { return name == "standby" })
			body, _ := json.Marshal(spec)
			g.exchange(t, call{method: "PUT", path: eastPath, body: string(body)})
		},
	} {
		g.putEast(t, `,"standby":"west"`, nil)
		if update(); g.tables.Topology().Cluster("east").Spec.Standby != "" {
			t.Errorf("%s: the standby is still there", name)
		}
	}
	g.exchange(t, call{method: "PUT", path: "/v1/policy", body: replaceable["/v1/policy"].example})
	g.exchange(t, call{method: "PUT", path: "/v1/policy", body: `{"policy":"weighted"}`})
	if p := g.tables.Topology().Settings.Unknown; p != (fsm.Policy{Kind: fsm.PolicyWeighted}) {
		t.Errorf("the policy is %+v", p)
	}
}

// laggingGateway has not applied a committed command yet. It catches up at the next proposal or barrier.
type laggingGateway struct {
	api.Proposer
	api.Freshness
	missed fsm.Command
}

func (l *laggingGateway) Barrier(ctx context.Context) (index uint64, err error) {
	if l.missed != nil {
		_, err = l.Proposer.Propose(ctx, l.missed)
		l.missed = nil
	}
	return 0, err
}

func (l *laggingGateway) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	_, behind := l.Barrier(ctx)
	res, err := l.Proposer.Propose(ctx, cmd)
	return res, cmp.Or(behind, err)
}

func TestLaggingGatewayKeepsTheNewestValues(t *testing.T) {
	for _, guarded := range []bool{false, true} {
		var l laggingGateway
		g := newRig(t, func(o *api.Options) {
			l.Proposer, l.Freshness, o.Proposer, o.Freshness = o.Proposer, o.Freshness, &l, &l
		})
		g.west(t)
		spec := g.putEast(t, "", nil)
		spec.Standby = "west"
		l.missed = &fsm.PutCluster{Name: "east", Spec: spec}
		header := http.Header{}
		if guarded {
			header.Set("If-Match", strconv.FormatUint(g.tables.Index()+1, 10))
		}
		if got := g.putEast(t, `,"weight":3`, header); got.Standby != "west" || got.Weight != 3 {
			t.Errorf("guarded %v: standby %q, weight %d", guarded, got.Standby, got.Weight)
		}
	}
}

func TestClustersKeepTheirRing(t *testing.T) {
	g := newRig(t)
	compatible, even, tuned := fsm.FeaturesThird.NewClusterRing(), fsm.FeaturesFourth.NewClusterRing(), fsm.DefaultSpec().Ring
	tuned.Partitions = 8000
	expect := func(fields string, want fsm.RingSpec) {
		t.Helper()
		if got := g.putEast(t, fields, nil).Ring; got != want {
			t.Errorf("after %q the ring is %+v, want %+v", fields, got, want)
		}
	}
	expect("", compatible)
	g.must(t, &fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
	expect("", compatible)
	expect(`,"ring":{}`, compatible)
	expect(`,"ring":{"algorithm":2}`, even)
	expect(`,"ring":{"algorithm":2,"partitions":0,"replication":0,"load_percent":0}`, even)
	expect(`,"ring":{"algorithm":2,"partitions":8000,"replication":0,"load_percent":0}`, tuned)
	expect("", tuned)
	g.must(t, &fsm.RemoveCluster{Name: "east"})
	expect("", even)
	g.must(t, &fsm.RaiseFeatures{Level: fsm.Level7})
	expect("", even)
	expect(`,"ring":{"partitions":8000}`, tuned)
	g.must(t, &fsm.RemoveCluster{Name: "east"})
	expect("", fsm.RingSpec{Algorithm: fsm.RingAlgorithm1, Partitions: 4093, Replication: 100, LoadPercent: 100})
	expect(`,"ring":{"algorithm":2}`, even)
}
