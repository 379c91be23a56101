package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// A new write needs a dry run that answers with an assessment, or a reason for having none.
func TestEveryWriteHasAnAssessmentOrAReason(t *testing.T) {
	const gateways, reconnect = "gateways hold no messages", "devices reconnect to the broker that has their session"
	exempt := map[string]string{
		"check-cluster": "it stores nothing", "adopt-clients": "it records devices where they already are",
		"send-command": "it changes no route", "send-commands": "it changes no route",
		"delete-gateway": gateways, "drain-gateway": gateways, "upgrade-gateway": gateways, "create-invite": gateways,
		"revoke-invite": gateways,
		"close-session": reconnect, "close-device-session": reconnect, "close-duplicates": reconnect,
		"start-rebalance": reconnect, "stop-rebalance": "it closes nothing",
		"delete-stored-session": "deleting that session is its only purpose",
	}
	var doc struct {
		Paths map[string]map[string]struct {
			OperationID string
			Parameters  []struct{ Name string }
			Responses   map[string]json.RawMessage
		}
		Components struct{ Schemas map[string]json.RawMessage }
	}
	_, _, body := newRig(t).do(t, call{method: "GET", path: "/openapi.json"})
	if err := json.Unmarshal([]byte(body), &doc); err != nil {
		t.Fatal(err)
	}
	for _, ops := range doc.Paths {
		for method, op := range ops {
			if _, ok := exempt[op.OperationID]; ok || method == "get" {
				delete(exempt, op.OperationID)
				continue
			}
			_, schema, _ := strings.Cut(string(op.Responses["200"]), "#/components/schemas/")
			schema, _, _ = strings.Cut(schema, `"`)
			if !slices.Contains(op.Parameters, struct{ Name string }{"dry_run"}) ||
				!strings.Contains(string(doc.Components.Schemas[schema]), `"assessment"`) {
				t.Errorf("%s has no dry run with an assessment", op.OperationID)
			}
		}
	}
	if len(exempt) > 0 {
		t.Errorf("no such operations: %v", exempt)
	}
}

// objector has one finding about everything.
type objector struct {
	blocks bool
	listed []fsm.DeviceKey
}

func (o *objector) object(context.Context) *client.Assessment {
	return &client.Assessment{Findings: []client.Finding{{Kind: "k", Blocks: o.blocks, Message: "it is lost", Remedy: "wait"}}}
}

func (o *objector) AssessCommands(ctx context.Context, _ []fsm.Command, _ bool) (*client.Assessment, error) {
	return o.object(ctx), nil
}

func (o *objector) AssessList(bool) (func(fsm.DeviceKey, *fsm.Device), func(context.Context) *client.Assessment) {
	o.listed = nil
	return func(key fsm.DeviceKey, _ *fsm.Device) { o.listed = append(o.listed, key) }, o.object
}

func (*objector) CheckStop(context.Context, fsm.ClusterID, fsm.NodeID) (client.StopCheck, error) {
	return client.StopCheck{Safe: true}, nil
}

func TestEachWriteHeedsItsAssessment(t *testing.T) {
	o := &objector{blocks: true}
	g := newRig(t, func(opts *api.Options) { opts.Assessor = o })
	g.west(t)
	g.must(t, &fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{{Name: "w3", Address: "h:1", State: fsm.NodeUp}}})
	const east, rule = `{"driver":"static","addresses":{"e1":"h:2"}}`, `{"name":"r","cluster":"west","match":{"key":"a"}}`
	for _, c := range []call{
		{method: "PUT", path: "/v1/clusters/east", body: east},
		{method: "DELETE", path: "/v1/clusters/east"},
		{method: "PATCH", path: "/v1/clusters/west/nodes/w1", body: `{"draining":true}`},
		{method: "DELETE", path: "/v1/clusters/west/nodes/w3"},
		{method: "PUT", path: "/v1/devices/a", body: `{"cluster":"west"}`},
		{method: "PATCH", path: "/v1/devices/a", body: `{"pin":"w2"}`},
		{method: "DELETE", path: "/v1/devices/a"},
		{method: "PUT", path: "/v1/rules/r", body: rule},
		{method: "DELETE", path: "/v1/rules/r"},
		{method: "PUT", path: "/v1/rules", body: `{"items":[` + rule + `]}`},
		{method: "PUT", path: "/v1/shared-topics/a%2F%23", body: `{}`},
		{method: "DELETE", path: "/v1/shared-topics/a%2F%23"},
		{method: "PUT", path: "/v1/policy", body: `{"policy":"weighted"}`},
		{method: "PATCH", path: "/v1/settings", body: `{"identity":"{username}"}`},
		{method: "POST", path: "/v1/fleet:apply", body: `{"clusters":{"east":` + east + `}}`},
	} {
		for _, step := range []struct {
			query  string
			status int
			writes bool
		}{{"?dry_run=true", 200, false}, {"?dry_run=true&force=true", 200, false}, {"", 409, false}, {"?force=true", 200, true}} {
			index := g.tables.Index()
			status, _, body := g.do(t, call{method: c.method, path: c.path + step.query, body: c.body})
			var answer struct{ Assessment *client.Assessment }
			if err := json.Unmarshal([]byte(body), &answer); err != nil || status != step.status ||
				!answer.Assessment.Blocks() || (g.tables.Index() != index) != step.writes {
				t.Errorf("%s %s%s: %d %s; index %d, before %d", c.method, c.path, step.query, status, body, g.tables.Index(), index)
			}
		}
	}
	o.blocks = false
	res, err := g.client(t, "").DeleteCluster(t.Context(), "east", client.WriteOptions{})
	if err != nil || len(res.Assessment.Findings) != 1 || g.tables.Topology().Cluster("east") != nil {
		t.Errorf("a finding that does not block: %+v, %v", res, err)
	}
}

func TestListsAreAssessedOncePerChangedDevice(t *testing.T) {
	o := &objector{}
	g := newRig(t, func(opts *api.Options) { opts.Assessor = o })
	g.west(t)
	cl, line := g.client(t, ""), func(key string) string { return `{"key":"` + key + `","cluster":"west"}` + "\n" }
	check := func(name string, want ...fsm.DeviceKey) func(client.ImportResult, error) {
		return func(res client.ImportResult, err error) {
			t.Helper()
			if slices.Sort(o.listed); err != nil || res.Assessment == nil || !slices.Equal(o.listed, want) {
				t.Errorf("%s: assessed %q: %+v, %v", name, o.listed, res, err)
			}
		}
	}
	ctx, none := t.Context(), client.WriteOptions{}
	check("dry run", "a", "b")(cl.PreviewImport(ctx, strings.NewReader(line("a")+line("b")+line("a"))))
	check("import", "a")(cl.ImportDevices(ctx, strings.NewReader(line("a")), none))
	check("stream", "b")(cl.ImportDevicesWith(ctx, strings.NewReader(line("a")+line("b")), client.ImportOptions{Stream: true}, none))
	check("removal", "a")(cl.RemoveDevices(ctx, strings.NewReader(line("a")+line("a")), none))
}

// A dry run that cannot be made must not write, and a stop check without a leader must not say "safe".
func TestNoAssessmentIsNoPermission(t *testing.T) {
	g := newRig(t)
	g.west(t)
	if _, err := g.client(t, "").DeleteCluster(t.Context(), "west", client.WriteOptions{DryRun: true}); err == nil ||
		g.tables.Topology().Cluster("west") == nil {
		t.Errorf("dry run without an assessor: %v", err)
	}
	g = newRig(t, func(opts *api.Options) { opts.Assessor = &objector{} })
	g.west(t)
	if check, err := g.client(t, "").CheckStop(t.Context(), "west", "w1"); err != nil || !check.Safe {
		t.Fatalf("%+v, %v", check, err)
	}
	g.freshness.fail = errors.New("no leader")
	if check, err := g.client(t, "").CheckStop(t.Context(), "west", "w1"); err == nil || check.Safe {
		t.Errorf("%+v", check)
	}
}
