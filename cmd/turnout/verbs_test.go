package main

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

func ptr[T any](v T) *T { return &v }

// What the fake gateway holds.
var (
	west = client.Cluster{
		Name: "west", Nodes: 2, Devices: 12, Version: 7, NodesVersion: 9,
		Spec: client.ClusterSpec{
			Driver: "emqx", ManagementURLs: []string{"http://10.20.0.1:18083"}, Credential: "file:/run/secrets/west",
			PollSeconds: ptr(uint32(5)), RemoveAfter: ptr(uint32(12)), Port: ptr(uint16(1883)), Weight: ptr(uint32(1)),
			Channel: &client.ChannelSpec{Kind: "emqx", Topic: "devices/{key}/commands", QoS: ptr(uint8(1)), MaxBytes: ptr(uint32(65536))},
		},
	}
	lab = client.Cluster{
		Name: "lab", Nodes: 1, Version: 8, Trouble: "polls fail: unauthorized",
		Spec: client.ClusterSpec{Driver: "static", Addresses: map[string]string{"a": "10.30.0.1:1883"}, Weight: ptr(uint32(0))},
	}
	north = client.Cluster{
		Name: "north", Version: 9,
		Spec: client.ClusterSpec{
			Driver: "static", Addresses: map[string]string{"a": "10.40.0.1:8883"}, TLS: &client.UpstreamTLS{ServerName: "brokers.example", CA: "file:/run/ca.pem"},
			ProxyProtocol: "v2", ConnectsPerSecond: 500, NodeConnectsPerSecond: 100,
		},
	}
	shared = client.Cluster{
		Name: "shared", Version: 10,
		Spec: client.ClusterSpec{
			Driver: "static", Addresses: map[string]string{"a": "10.50.0.1:1883"}, Sticky: ptr(false), MaxDevices: 1000, NewDevicesPerSecond: 50,
		},
	}
	nodes = client.NodeList{Items: []client.Node{
		{Name: "emqx@10.20.0.1", ID: 3, Address: "10.20.0.1:1883", State: "up", Version: 9},
		{Name: "emqx\x1b[2J\tevil", ID: 4, State: "suspect", Draining: true, Version: 9},
	}}
	meter = client.Device{
		Key: "meter/0001", Cluster: "west", Origin: "assigned", Version: 41,
		Pin: &client.NodeRef{ID: 3, Name: "emqx@10.20.0.1"}, PinStrict: true, Binding: &client.NodeRef{ID: 2, Gone: true}, SeenDaysAgo: ptr(uint32(3)),
	}
	hostile  = client.Device{Key: "a\x1b]0;pwned\x07\tb <&>", Origin: "none", Blocked: true, Version: 42}
	failedAt = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	counts   = client.SessionCounts{
		Sessions: 7, Gateways: []client.GatewaySessions{{ID: "1-1", Sessions: 7}},
		Nodes: []client.NodeSessions{{Cluster: "west", Sessions: 1}, {Cluster: "west", Node: "emqx@10.20.0.1", Sessions: 6}},
	}
	written = client.WriteResult{Index: 50, Version: 50}
)

func ok(body any) []answer { return []answer{{body: body}} }

func refused(status int, p client.Problem, header ...string) []answer {
	p.Status = status
	a := answer{status: status, body: p, header: map[string]string{}}
	for i := 0; i+1 < len(header); i += 2 {
		a.header[header[i]] = header[i+1]
	}
	return []answer{a}
}

// TestVerbs runs each verb that asks a gateway against one that answers from a list, and compares requests, output and exit code
// with a golden file.
func TestVerbs(t *testing.T) {
	tests := []struct {
		name    string
		args    string // words; none has a space inside, which "␠" stands for
		stdin   string
		answers map[string][]answer
	}{
		{
			"cluster_add",
			"cluster add west --url http://10.20.0.1:18083 --url http://10.20.0.2:18083 --credential env:WEST --node emqx@a=b=10.20.0.1:1883 --port 1884 --weight 0 --channel emqx --topic t/{key} --wait all",
			"", map[string][]answer{"PUT /v1/clusters/west": ok(client.WriteResult{Index: 50, Version: 50, Lagging: []string{"gw-3"}})},
		},
		{
			"cluster_add_static", "cluster add lab --node a=10.30.0.1:1883 --channel mqtt --channel-url mqtt://10.30.0.9:1883 --channel-credential file:/run/lab -o json",
			"", map[string][]answer{"PUT /v1/clusters/lab": ok(written)},
		},
		{
			"cluster_add_refused", "cluster add west --url ftp://x", "",
			map[string][]answer{"PUT /v1/clusters/west": refused(422, client.Problem{Code: client.CodeInvalid, Detail: "the request is not acceptable", Errors: []client.FieldError{
				{Location: "body.management_urls[0]", Message: "must begin with http:// or https://"},
				{Location: "body.driver", Message: "has a\nsecond line and \x1b[31m"},
			}})},
		},
		{"cluster_add_exists", "cluster add west --url http://x", "", map[string][]answer{
			"PUT /v1/clusters/west": refused(412, client.Problem{Code: client.CodeConflict, Detail: "there is a cluster of this name"}),
		}},
		{"cluster_add_no_leader", "cluster add west --url http://x", "", map[string][]answer{
			"PUT /v1/clusters/west": refused(503, client.Problem{Code: client.CodeNoLeader, Detail: "no leader"}, "Retry-After", "2"),
		}},
		{"cluster_set", "cluster set west --node emqx@c=10.20.0.3:1883 --weight 0 --topic to/{key} --wait all", "", map[string][]answer{
			"GET /v1/clusters/west": ok(west), "PUT /v1/clusters/west": ok(written),
		}},
		{"cluster_set_remove_node", "cluster set lab --remove-node a --node b=10.30.0.2:1883", "", map[string][]answer{
			"GET /v1/clusters/lab": ok(lab), "PUT /v1/clusters/lab": ok(written),
		}},
		{"cluster_set_no_such_node", "cluster set lab --remove-node z", "", map[string][]answer{"GET /v1/clusters/lab": ok(lab)}},
		{"cluster_set_no_channel", "cluster set lab --topic to/{key}", "", map[string][]answer{"GET /v1/clusters/lab": ok(lab)}},
		{
			"cluster_add_upstream",
			"cluster add west --url http://x --tls --tls-server-name brokers.example --tls-ca file:/run/ca.pem --proxy-protocol v2 --connects-per-second 500 --node-connects-per-second 100",
			"", map[string][]answer{"PUT /v1/clusters/west": ok(written)},
		},
		{"cluster_add_tls_insecure", "cluster add lab --node a=10.30.0.1:8883 --tls --tls-insecure", "", map[string][]answer{"PUT /v1/clusters/lab": ok(written)}},
		{"cluster_add_tls_missing", "cluster add lab --node a=10.30.0.1:8883 --tls-ca env:CA", "", nil},
		{"cluster_add_hand_over_without_tls", "cluster add lab --node a=10.30.0.1:1883 --tls-hand-over", "", nil},
		{"cluster_set_hand_over", "cluster set north --tls-hand-over", "", map[string][]answer{
			"GET /v1/clusters/north": ok(north), "PUT /v1/clusters/north": ok(written),
		}},
		{"cluster_set_upstream", "cluster set north --tls-ca= --connects-per-second 0", "", map[string][]answer{
			"GET /v1/clusters/north": ok(north), "PUT /v1/clusters/north": ok(written),
		}},
		{"cluster_set_plain", "cluster set north --tls=false --proxy-protocol none", "", map[string][]answer{
			"GET /v1/clusters/north": ok(north), "PUT /v1/clusters/north": ok(written),
		}},
		{"cluster_add_not_sticky", "cluster add west --url http://x --sticky=false --max-devices 1000 --new-devices-per-second 50", "", map[string][]answer{
			"PUT /v1/clusters/west": ok(written),
		}},
		{"cluster_set_newcomers", "cluster set shared --sticky --max-devices 0 --new-devices-per-second 10", "", map[string][]answer{
			"GET /v1/clusters/shared": ok(shared), "PUT /v1/clusters/shared": ok(written),
		}},
		{"session_delete", "session delete meter-3 --from west", "", map[string][]answer{
			"DELETE /v1/devices/meter-3/stored-sessions/west": ok(client.StoredSession{Cluster: "west", ClientID: "meter-3", Outcome: client.StoredSessionDeleted}),
		}},
		{"session_delete_failed", "session delete meter-3 --from west", "", map[string][]answer{
			"DELETE /v1/devices/meter-3/stored-sessions/west": ok(client.StoredSession{Outcome: client.StoredSessionFailed, Detail: "unauthorized: the credential is not allowed to do this (403)"}),
		}},
		{"cluster_set_subscriptions", "cluster set shared --device-subscriptions to/{key},all/#", "", map[string][]answer{
			"GET /v1/clusters/shared": ok(shared), "PUT /v1/clusters/shared": ok(written),
		}},
		{"cluster_set_returns", "cluster set shared --return-home=false --returns-per-second 50", "", map[string][]answer{
			"GET /v1/clusters/shared": ok(shared), "PUT /v1/clusters/shared": ok(written),
		}},
		{"cluster_show_newcomers", "cluster show shared", "", map[string][]answer{"GET /v1/clusters/shared": ok(shared), "GET /v1/clusters/shared/nodes": ok(client.NodeList{})}},
		{"cluster_show_upstream", "cluster show north", "", map[string][]answer{"GET /v1/clusters/north": ok(north), "GET /v1/clusters/north/nodes": ok(client.NodeList{})}},
		{"cluster_add_warning", "cluster add lab --node a=10.30.0.1:1883", "", map[string][]answer{
			"POST /v1/clusters/lab/check": ok(client.ClusterCheck{Findings: []client.ClusterFinding{
				{Location: "body.addresses", Message: `node "a" at 10.30.0.1:1883: connection refused`},
			}}),
			"PUT /v1/clusters/lab": ok(written),
		}},
		{"cluster_add_wrong", "cluster add west --management-url http://10.20.0.1:18083 --url http://10.20.0.2:18083 --credential file:/key", "", map[string][]answer{
			"POST /v1/clusters/west/check": ok(client.ClusterCheck{Findings: []client.ClusterFinding{
				{Location: "body.credential", Message: `"file:/key" cannot be read on this gateway`, Wrong: true},
				{Location: "body.management_urls[1]", Message: "the credential is not accepted (401)", Wrong: true},
				{Location: "body.management_urls[0]", Message: "connection refused"},
			}}),
		}},
		{"cluster_set_channel_warning", "cluster set lab --carry-sessions", "", map[string][]answer{
			"GET /v1/clusters/lab": ok(lab), "PUT /v1/clusters/lab": ok(written),
			"POST /v1/clusters/lab/check": ok(client.ClusterCheck{Findings: []client.ClusterFinding{
				{Location: "body.channel.credential", Message: "the broker refuses this user and password"},
				{Location: "body.channel.reply_credential", Message: `"file:/key" cannot be read on this gateway`, Wrong: true},
				{Location: "body.channel.kind", Message: "the broker does not support retained messages"},
			}}),
		}},
		{"cluster_add_refused_topic", "cluster add lab --node a=10.30.0.1:1883 --channel mqtt --topic all --force", "", map[string][]answer{
			"PUT /v1/clusters/lab": refused(422, client.Problem{Code: client.CodeInvalid, Errors: []client.FieldError{
				{Location: "body.channel.topic", Message: "must contain {key}"}, {Location: "body.channel.qos", Message: "must be 0 or 1"},
			}}),
		}},
		{"cluster_add_force", "cluster add west --management-url http://10.20.0.1:18083 --credential file:/key --force", "", map[string][]answer{"PUT /v1/clusters/west": ok(written)}},
		{"cluster_set_wrong", "cluster set lab --tls", "", map[string][]answer{
			"GET /v1/clusters/lab": ok(lab),
			"POST /v1/clusters/lab/check": ok(client.ClusterCheck{Findings: []client.ClusterFinding{
				{Location: "body.addresses", Message: `node "a" at 10.30.0.1:1883: the port does not use TLS (--tls=false)`, Wrong: true},
			}}),
		}},
		{"cluster_set_overtaken", "cluster set lab --weight 3", "", map[string][]answer{
			"GET /v1/clusters/lab": ok(lab), "PUT /v1/clusters/lab": refused(412, client.Problem{Code: client.CodeConflict, Detail: "version: is not the stored version"}),
		}},
		{"cluster_list", "cluster list", "", map[string][]answer{"GET /v1/clusters": ok(client.ClusterList{Items: []client.Cluster{lab, west}})}},
		{"cluster_list_limit", "cluster list --limit 1", "", map[string][]answer{
			"GET /v1/clusters":       ok(client.ClusterList{Items: []client.Cluster{lab, west}}),
			"GET /v1/gateways":       ok(gateways),
			"GET /v1/sessions:count": ok(client.SessionCounts{Coverage: client.Coverage{Partial: true, Missing: []string{"1-2", "1-9"}}}),
		}},
		{"cluster_list_no_counts", "cluster list --all", "", map[string][]answer{
			"GET /v1/clusters":       ok(client.ClusterList{Items: []client.Cluster{lab}}),
			"GET /v1/sessions:count": refused(404, client.Problem{Code: client.CodeNotFound, Detail: "no such path"}),
		}},
		{"device_list_contains", "device list --contains 00␠1 --all", "", map[string][]answer{"GET /v1/devices": ok(client.DevicePage{Items: []client.Device{meter}})}},
		{"cluster_list_empty", "cluster list", "", map[string][]answer{"GET /v1/clusters": ok(client.ClusterList{})}},
		{"cluster_list_json", "cluster list -o json", "", map[string][]answer{"GET /v1/clusters": ok(client.ClusterList{Items: []client.Cluster{lab}})}},
		{"cluster_show_trouble", "cluster show lab", "", map[string][]answer{"GET /v1/clusters/lab": ok(lab), "GET /v1/clusters/lab/nodes": ok(client.NodeList{})}},
		{"cluster_show", "cluster show west", "", map[string][]answer{"GET /v1/clusters/west": ok(west), "GET /v1/clusters/west/nodes": ok(nodes)}},
		{"cluster_show_json", "cluster show west --output json", "", map[string][]answer{"GET /v1/clusters/west": ok(west)}},
		{"cluster_show_missing", "cluster show east", "", map[string][]answer{
			"GET /v1/clusters/east": refused(404, client.Problem{Code: client.CodeNotFound, Detail: "there is no such cluster"}),
		}},
		{"cluster_remove", "cluster remove lab", "", map[string][]answer{"DELETE /v1/clusters/lab": ok(client.WriteResult{Index: 51})}},
		{"cluster_remove_in_use", "cluster remove west", "", map[string][]answer{
			"GET /v1/clusters/west":    ok(client.Cluster{Name: "west", Devices: 12}),
			"DELETE /v1/clusters/west": refused(409, client.Problem{Code: client.CodeInUse, Detail: "12 devices refer to it"}),
		}},
		{"node_list", "cluster node list west", "", map[string][]answer{"GET /v1/clusters/west/nodes": ok(nodes)}},
		{"node_list_problem", "cluster node list lab", "", map[string][]answer{"GET /v1/clusters/lab/nodes": ok(client.NodeList{Items: []client.Node{
			{Name: "a", ID: 1, Address: "10.30.0.1:1883", State: "up", Failure: &client.NodeFailure{Node: "a", Text: "connection refused\x1b[2J", At: failedAt}},
			{Name: "b", ID: 2, Address: "10.30.0.2:1883", State: "up"},
		}})}},
		{"cluster_show_problem", "cluster show lab", "", map[string][]answer{
			"GET /v1/clusters/lab": ok(lab), "GET /v1/clusters/lab/nodes": ok(client.NodeList{Items: []client.Node{{Name: "a", ID: 1, Address: "10.30.0.1:1883", State: "up"}}}),
			"GET /v1/clusters/lab/failures": ok(client.NodeFailureList{Coverage: client.Coverage{Partial: true, Missing: []string{"1-9"}}, Items: []client.NodeFailure{
				{Node: "a", Gateway: "1-1", GatewayName: "gw-1", Text: "no route to 10.30.0.1:1883", At: failedAt},
				{Node: "a", Gateway: "1-2", GatewayName: "gw-2", Text: "no route to 10.30.0.1:1883", At: failedAt.Add(time.Minute)},
				{Node: "a", Gateway: "1-3", Text: "connection refused", At: failedAt},
			}}),
		}},
		{"node_list_json", "cluster node list west -o json", "", map[string][]answer{"GET /v1/clusters/west/nodes": ok(nodes)}},
		{"node_drain", "cluster node drain west emqx@10.20.0.1 --wait all", "", map[string][]answer{
			"PATCH /v1/clusters/west/nodes/emqx%4010%2E20%2E0%2E1": ok(written),
		}},
		{"node_undrain", "cluster node undrain west n1", "", map[string][]answer{"PATCH /v1/clusters/west/nodes/n1": ok(written)}},
		{"node_remove", "cluster node remove west n1", "", map[string][]answer{"DELETE /v1/clusters/west/nodes/n1": ok(client.WriteResult{Index: 52})}},

		{"device_assign", "device assign ../a/%2e␠b west", "", map[string][]answer{"PATCH /v1/devices/%2E%2E%2Fa%2F%252e%20b": ok(written)}},
		{"device_assign_pin", "device assign d west --pin n1 --strict --wait all", "", map[string][]answer{"PATCH /v1/devices/d": ok(written)}},
		{"device_assign_unknown", "device assign d west", "", map[string][]answer{
			"PATCH /v1/devices/d": refused(504, client.Problem{Code: client.CodeUnknown, Detail: "the write may or may not have been applied"}),
		}},
		{"device_assign_nowhere", "device assign d wset", "", map[string][]answer{
			"PATCH /v1/devices/d": refused(422, client.Problem{Code: client.CodeInvalid, Detail: "the request is invalid", Errors: []client.FieldError{{Location: "body.cluster", Message: "no such cluster"}}}),
		}},
		{"device_get_missing", "device get d", "", map[string][]answer{
			"GET /v1/devices/d": refused(404, client.Problem{Code: client.CodeNotFound, Detail: "there is no such record", Errors: []client.FieldError{{Location: "path.key", Message: "no such device"}}}),
		}},
		{"device_assign_close", "device assign d west --close disconnect --close-rate 50", "", map[string][]answer{"PATCH /v1/devices/d": ok(written)}},
		{"device_assign_close_rate_alone", "device assign d west --close-rate 50", "", nil},
		{"device_assign_close_unknown", "device assign d west --close now", "", nil},
		{"device_block_close", "device block d --close close", "", map[string][]answer{"PATCH /v1/devices/d": ok(written)}},
		{"device_unblock_close", "device unblock d --close close", "", nil},
		{"device_get_enforce", "device get moved", "", map[string][]answer{"GET /v1/devices/moved": ok(client.Device{
			Key: "moved", Cluster: "west", Origin: "assigned", Version: 43, Enforce: &client.CloseOrder{Mode: "disconnect", PerSecond: 50},
		})}},
		{"device_block", "device block d", "", map[string][]answer{
			"GET /v1/devices/d": ok(client.Device{Key: "d"}), "PATCH /v1/devices/d": ok(written), "GET /v1/devices/d/session": ok(client.SessionPage{}),
		}},
		{"device_block_new_copied", "device block meter\u200b-1", "", map[string][]answer{
			"GET /v1/devices/meter%E2%80%8B-1":         refused(404, client.Problem{Code: client.CodeNotFound, Detail: "there is no such record"}),
			"PATCH /v1/devices/meter%E2%80%8B-1":       ok(written),
			"GET /v1/devices/meter%E2%80%8B-1/session": ok(client.SessionPage{}),
		}},
		{"device_block_new_connected", "device block d", "", map[string][]answer{
			"GET /v1/devices/d":         refused(404, client.Problem{Code: client.CodeNotFound, Detail: "there is no such record"}),
			"PATCH /v1/devices/d":       ok(written),
			"GET /v1/devices/d/session": ok(client.SessionPage{Items: []client.Session{{ID: "a.1.2", Key: "d"}}}),
		}},
		{"device_block_unknown", "device block d", "", map[string][]answer{
			"GET /v1/devices/d": ok(client.Device{Key: "d"}), "PATCH /v1/devices/d": ok(written),
			"GET /v1/devices/d/session": ok(client.SessionPage{Coverage: client.Coverage{Partial: true, Missing: []string{"1-9"}}}),
		}},
		{"device_unblock", "device unblock d", "", map[string][]answer{
			"GET /v1/devices/d": ok(client.Device{Key: "d", Blocked: true, Version: 43}), "PATCH /v1/devices/d": ok(written),
		}},
		{"device_unblock_missing", "device unblock mistyped", "", map[string][]answer{
			"GET /v1/devices/mistyped": refused(404, client.Problem{Code: client.CodeNotFound, Detail: "there is no such record"}), "PATCH /v1/devices/mistyped": ok(written),
		}},
		{"device_get", "device get meter/0001", "", map[string][]answer{"GET /v1/devices/meter%2F0001": ok(meter)}},
		{"device_get_moves", "device get d", "", map[string][]answer{"GET /v1/devices/d": ok(client.Device{Key: "d", Cluster: "west", Moves: movesOfDevice})}},
		{"device_route_moves", "device route d", "", map[string][]answer{"GET /v1/devices/d/route": ok(client.Explanation{Key: "d", Moves: movesOfDevice})}},
		{"device_get_json", "device get meter/0001 -o json", "", map[string][]answer{"GET /v1/devices/meter%2F0001": ok(meter)}},
		{"device_route", "device route d", "", map[string][]answer{"GET /v1/devices/d/route": ok(client.Explanation{
			Key: "d", Verdict: "route", Reason: "assigned", Cluster: "west", Recorded: true, WouldBind: true, Index: 50,
			Nodes: []client.ExplainNode{
				{Name: "n1", Address: "10.20.0.1:1883", State: "up", Reason: "binding"},
				{Name: "n2", Address: "10.20.0.2:1883", State: "down", Draining: true, Reason: "ring"},
			},
		})}},
		{"device_route_problem", "device route d", "", map[string][]answer{"GET /v1/devices/d/route": ok(client.Explanation{
			Key: "d", Verdict: "route", Reason: "assigned", Cluster: "west", Index: 50,
			Nodes: []client.ExplainNode{{Name: "n1", Address: "10.20.0.1:1883", State: "up", Reason: "ring", Problem: "connection refused"}},
		})}},
		{"device_route_connect", "device route d --client-id c␠1 --username=", "", map[string][]answer{"GET /v1/devices/d/route": ok(client.Explanation{
			Key: "d", DerivedKey: ptr("/c%201"), Verdict: "refuse", Reason: "unknown", Detail: "the policy is refuse", Index: 50,
		})}},
		{"device_route_json", "device route d --client-id= -o json", "", map[string][]answer{"GET /v1/devices/d/route": ok(client.Explanation{
			Key: "d", DerivedKey: ptr(""), Verdict: "refuse", Reason: "unknown", Nodes: []client.ExplainNode{}, Index: 50,
		})}},
		{"device_list", "device list --cluster west --prefix me", "", map[string][]answer{
			"GET /v1/devices": ok(client.DevicePage{Items: []client.Device{hostile, meter}}),
		}},
		{"device_list_limit", "device list --limit 1", "", map[string][]answer{
			"GET /v1/devices": ok(client.DevicePage{Items: []client.Device{meter}, NextCursor: "c1"}),
		}},
		{"device_list_all", "device list --all", "", map[string][]answer{
			"GET /v1/devices": {
				{body: client.DevicePage{Items: []client.Device{meter}, NextCursor: "c1"}}, {body: client.DevicePage{NextCursor: "c2"}},
				{body: client.DevicePage{Items: []client.Device{hostile}}},
			},
		}},
		{"device_list_json", "device list --limit 2 -o json", "", map[string][]answer{
			"GET /v1/devices": {
				{body: client.DevicePage{Items: []client.Device{meter}, NextCursor: "c1"}}, {body: client.DevicePage{Items: []client.Device{hostile}, NextCursor: "c2"}},
			},
		}},
		{"device_list_json_empty", "device list --all -o json", "", map[string][]answer{"GET /v1/devices": ok(client.DevicePage{Items: []client.Device{}})}},
		{"device_list_broken", "device list --all", "", map[string][]answer{
			"GET /v1/devices": {
				{body: client.DevicePage{Items: []client.Device{meter}, NextCursor: "c1"}},
				{status: 503, body: client.Problem{Code: client.CodeOverloaded, Detail: "too many requests at once"}, header: map[string]string{"Retry-After": "1"}},
			},
		}},
		{"device_list_stuck", "device list --all", "", map[string][]answer{"GET /v1/devices": ok(client.DevicePage{NextCursor: "c1"})}},
		{"device_remove", "device remove a b", "", map[string][]answer{"DELETE /v1/devices/a": ok(client.WriteResult{Index: 53}), "DELETE /v1/devices/b": ok(client.WriteResult{Index: 54})}},
		{"device_remove_second", "device remove a b c", "", map[string][]answer{
			"DELETE /v1/devices/a": ok(client.WriteResult{Index: 53}), "DELETE /v1/devices/b": refused(404, client.Problem{Code: client.CodeNotFound, Detail: "there is no such device"}),
		}},
		{"device_import_ndjson", "device import - --wait all", "{\"key\":\"a\",\"cluster\":\"west\"}\n\n{\"key\":\"b\"}\n", map[string][]answer{
			"POST /v1/devices:import": ok(client.ImportResult{Accepted: 2, LastCommittedLine: 3, Index: 60, Lagging: []string{"gw-3"}}),
		}},
		{"device_import_csv", "device import - -o json", "\ufeffcluster,key,blocked,pin,pin_strict\nwest,a,,n1,true\n\nwest,\"b\"\" 2\",true,,\n,\"c,\"\"3\",false,,0\n", map[string][]answer{
			"POST /v1/devices:import": ok(client.ImportResult{Accepted: 3, LastCommittedLine: 6, Index: 60}),
		}},
		{"device_import_csv_broken", "device import -", "key,blocked\na,\nb,perhaps\nc,\n", map[string][]answer{
			"POST /v1/devices:import": ok(client.ImportResult{Accepted: 1, LastCommittedLine: 2, Index: 60}),
		}},
		{"device_import_csv_columns", "device import -", "key,blocked\na,true,more\n", map[string][]answer{
			"POST /v1/devices:import": ok(client.ImportResult{}),
		}},
		{"device_import_csv_header", "device import -", "key,clustr\n", nil},
		{"device_import_csv_no_key", "device import -", "cluster,pin\n", nil},
		{"device_import_stopped", "device import -", "{\"key\":\"a\"}\n{\"key\":\"b\",\"cluster\":\"gone\"}\n", map[string][]answer{
			"POST /v1/devices:import": refused(422, client.Problem{Code: client.CodeInvalid, Detail: "a line is not acceptable",
				Errors: []client.FieldError{{Location: "line.cluster", Message: "no such cluster"}}, Import: &client.ImportResult{Accepted: 1, LastCommittedLine: 1, Line: 2}}),
		}},
		{"device_import_skip", "device import - --skip-rejected", "Report;;\n\nKey;Cluster;Remarks\na;west;x\n8.96529E+19;west;\na;east;\n", map[string][]answer{
			"POST /v1/devices:import": ok(client.ImportResult{Accepted: 1, LastCommittedLine: 4, Index: 60}),
		}},
		{"device_import_dry", "device import - --dry-run", "key,cluster\na,west\nb,gone\n", map[string][]answer{
			"POST /v1/devices:import": ok(client.ImportResult{Rejected: 1, Problems: []client.ListProblem{{Line: 3, Column: "cluster", Message: "no such cluster"}},
				Changes: &client.ImportEffect{New: 1}}),
		}},
		{"device_import_encoding", "device import -", "key\nK\xfchl-1\n", nil},
		{"device_block_file", "device block --file -", "a\nb\na\n", map[string][]answer{"POST /v1/devices:import": ok(client.ImportResult{Accepted: 3, Duplicates: 1})}},
		{"device_unblock_file", "device unblock --file -", "a\nb\n", map[string][]answer{"POST /v1/devices:import": ok(client.ImportResult{Changes: &client.ImportEffect{New: 1, Unchanged: 1}})}},
		{"device_pin_prefix", "device pin w1 --prefix m --strict", "", map[string][]answer{
			"GET /v1/devices:export":  {{header: map[string]string{"Content-Type": "application/x-ndjson"}, body: "{\"key\":\"m1\",\"cluster\":\"west\"}\n{\"key\":\"m2\"}\n"}},
			"POST /v1/devices:import": ok(client.ImportResult{Accepted: 2}),
		}},
		{"device_pin", "device pin m1 w1", "", map[string][]answer{"PATCH /v1/devices/m1": ok(client.WriteResult{Index: 5})}},
		{"device_remove_dry", "device remove --cluster west --dry-run", "", map[string][]answer{
			"GET /v1/devices:export":  {{header: map[string]string{"Content-Type": "application/x-ndjson"}, body: "{\"key\":\"m1\"}\n"}},
			"POST /v1/devices:remove": ok(client.ImportResult{Changes: &client.ImportEffect{Removed: 1}}),
		}},
		{"device_remove_unsure", "device remove --cluster west", "", nil},
		{"device_export_csv", "device export --format csv --separator ;", "", map[string][]answer{
			"GET /v1/devices:export": {{header: map[string]string{"Content-Type": "application/x-ndjson"}, body: "{\"key\":\"000417\",\"cluster\":\"west\",\"blocked\":false}\n{\"key\":\"=1+2\"}\n"}},
		}},
		{"device_import_no_file", "device import /nonexistent/devices.csv", "", nil},
		{"device_export", "device export --cluster west --prefix m", "", map[string][]answer{
			"GET /v1/devices:export": {{header: map[string]string{"Content-Type": "application/x-ndjson"}, body: "{\"key\":\"a<\",\"cluster\":\"west\",\"blocked\":false}\n{\"key\":\"b\"}\n"}},
		}},
		{"device_export_broken", "device export", "", map[string][]answer{
			"GET /v1/devices:export": {{header: map[string]string{"Content-Type": "application/x-ndjson"}, body: "{\"key\":\"a\"}\n{\"key\":"}},
		}},
		{"device_command", "device command d --payload hello --qos 0 --expiry 60 --id c-1", "", map[string][]answer{
			"POST /v1/devices/d/commands": ok(client.CommandResult{ID: "c-1", Outcome: "dispatched", Cluster: "west", Node: "n1"}),
		}},
		{"device_command_accepted", "device command d --payload= -o json", "", map[string][]answer{
			"POST /v1/devices/d/commands": ok(client.CommandResult{ID: "made-up", Outcome: "accepted", Cluster: "west"}),
		}},
		{"device_command_bytes", "device command d --payload-file -", "\xff\x00", map[string][]answer{
			"POST /v1/devices/d/commands": ok(client.CommandResult{ID: "x", Outcome: "no_subscriber", Detail: "no matching subscribers", Cluster: "west"}),
		}},
		{"device_command_retained", "device command d --payload on --retain --subtopic config", "", map[string][]answer{
			"POST /v1/devices/d/commands": ok(client.CommandResult{ID: "x", Outcome: "retained", Cluster: "west", Topic: "devices/d/config"}),
		}},
		{"device_command_older_gateway", "device command d --payload on --retain", "", map[string][]answer{
			"POST /v1/devices/d/commands": refused(422, client.Problem{
				Code: "invalid", Errors: []client.FieldError{{Location: "body.retain", Message: "is not a known field"}},
			}),
		}},
		{"device_command_wrong_subtopic", "device command d --payload on --subtopic /config", "", nil},
		{"device_command_too_large", "device command d --payload-file -", strings.Repeat("x", maxPayload+1), nil},

		{"gateway_certificates", "gateway certificates", "", map[string][]answer{"GET /v1/certificates": ok(client.CertificateList{Items: []client.Certificate{
			{Gateway: "1-1", GatewayName: "gw-1", Use: "certificate of the admin API", File: "/etc/api.crt", Subject: "CN=gw-1", NotAfter: failedAt},
		}, Coverage: client.Coverage{Partial: true, Missing: []string{"1-3"}}})}},
		{"token_show", "token show", "", map[string][]answer{"GET /v1/token": ok(client.Token{Name: "ops", Role: "operate"})}},
		{"policy_show", "policy show", "", map[string][]answer{"GET /v1/policy": ok(client.Policy{Policy: "cluster", Cluster: "west", Version: 5})}},
		{"policy_show_json", "policy show -o json", "", map[string][]answer{"GET /v1/policy": ok(client.Policy{Policy: "refuse", Version: 5})}},
		{"policy_set_cluster", "policy set cluster west --wait all", "", map[string][]answer{"PUT /v1/policy": ok(written)}},
		{"cluster_set_standby", "cluster set west --standby east --standby-after 2m", "", map[string][]answer{"GET /v1/clusters/west": ok(client.Cluster{Name: "west", Version: 7}), "POST /v1/clusters/west:check": ok(client.ClusterCheck{}), "PUT /v1/clusters/west": ok(written)}},
		{"policy_show_ask", "policy show", "", map[string][]answer{"GET /v1/policy": ok(client.Policy{Policy: "ask", URL: "https://registry.example.com/turnout", Fallback: "weighted", TimeoutMS: 1500, Version: 5})}},
		{"policy_set_ask", "policy set ask https://registry.example.com/turnout --fallback cluster --fallback-cluster west --ask-timeout 1s", "", map[string][]answer{"PUT /v1/policy": ok(written)}},
		{"policy_set_weighted", "policy set weighted", "", map[string][]answer{"PUT /v1/policy": ok(written)}},
		{"rule_add", "rule add pumps --client-id pump-* --source 10.0.0.0/8 --protocol 5.0 --cluster east --node e1 --before lab --wait all", "", map[string][]answer{
			"PUT /v1/rules/pumps":        ok(written),
			"GET /v1/rules/pumps/effect": ok(client.RuleEffect{Affected: 120, Moved: 80, Assigned: 30, Earlier: 2, Uncertain: 1}),
		}},
		{"rule_add_refuse", "rule add old --protocol 3.1 --refuse --position 1 --force", "", map[string][]answer{"PUT /v1/rules/old": ok(written)}},
		{"rule_add_no_target", "rule add old --protocol 3.1", "", nil},
		{"rule_add_all", "rule add all --cluster east", "", nil},
		{"rule_add_hidden", "rule add pumps --client-id pump-* --cluster east", "", map[string][]answer{
			"PUT /v1/rules/pumps": refused(409, client.Problem{Code: client.CodeRuleHidden, Detail: "a rule could never apply", Errors: []client.FieldError{{Location: "body", Message: "the rule \"pumps\" could never apply"}}}),
		}},
		{"rule_add_exists", "rule add pumps --client-id pump-* --cluster east", "", map[string][]answer{
			"PUT /v1/rules/pumps": refused(412, client.Problem{Code: client.CodeConflict, Detail: "the record does not have the expected version", Errors: []client.FieldError{{Location: "header.If-None-Match", Message: "exists already"}}}),
		}},
		{"rule_set_overtaken", "rule set pumps --cluster west", "", map[string][]answer{
			"GET /v1/rules/pumps": ok(rules.Items[1]),
			"PUT /v1/rules/pumps": refused(412, client.Problem{Code: client.CodeConflict, Detail: "the record does not have the expected version", Errors: []client.FieldError{{Location: "header.If-Match", Message: "is not the stored version"}}}),
		}},
		{"rule_set", "rule set pumps --cluster west --source=", "", map[string][]answer{"GET /v1/rules/pumps": ok(rules.Items[1]), "PUT /v1/rules/pumps": ok(written)}},
		{"rule_move", "rule move pumps --after lab", "", map[string][]answer{"GET /v1/rules/pumps": ok(rules.Items[1]), "PUT /v1/rules/pumps": ok(written)}},
		{"rule_move_nowhere", "rule move pumps", "", nil},
		{"rule_list", "rule list", "", map[string][]answer{"GET /v1/rules": ok(rules)}},
		{"rule_list_json", "rule list -o json", "", map[string][]answer{"GET /v1/rules": ok(rules)}},
		{"rule_show", "rule show pumps", "", map[string][]answer{"GET /v1/rules/pumps": ok(rules.Items[1])}},
		{"rule_remove", "rule remove pumps", "", map[string][]answer{"DELETE /v1/rules/pumps": ok(written)}},
		{"rule_apply", "rule apply -", "rules:\n  - name: pumps\n    match: {client_id: \"pump-*\"}\n    cluster: east\n", map[string][]answer{"PUT /v1/rules": ok(client.RulesResult{WriteResult: written})}},
		{"rule_apply_list", "rule apply -", `[{"name": "pumps", "match": {"client_id": "pump-*"}, "cluster": "east"}]`, map[string][]answer{"PUT /v1/rules": ok(client.RulesResult{WriteResult: written})}},
		{"rule_apply_list_wrong", "rule apply -", "- name: pumps\n  client: x\n", nil},
		{"rule_apply_dry", "rule apply - --dry-run", "{\"items\": [{\"name\": \"old\", \"match\": {\"protocol\": \"3.1\"}, \"action\": \"refuse\", \"version\": 7}], \"version\": 9}", map[string][]answer{
			"PUT /v1/rules": ok(client.RulesResult{Changes: &client.RuleChanges{
				Added: []string{"old"}, Removed: []string{"pumps", "lab"}, Reordered: true, Hidden: []client.HiddenRule{{Name: "b", By: "a"}},
				Devices: client.RuleForecast{Records: 1200, Moved: 30, MovedTo: map[string]int{"west": 10, "east": 20}, Fixed: 4, Uncertain: 5},
			}}),
		}},
		{"rule_apply_empty", "rule apply -", "", nil},
		{"rule_apply_wrong", "rule apply -", "rules:\n  - name: pumps\n    client: x\n", nil},
		{"settings_show", "settings show", "", map[string][]answer{"GET /v1/settings": ok(client.Settings{
			ClusterID: "c-1", Identity: "{client_id}", Version: 5, Closing: client.ClosingSettings{PerSecond: 100}, Expiry: client.ExpirySettings{Days: 30, PerDay: 100_000, Day: 412},
		})}},
		{"settings_show_stopped", "settings show", "", map[string][]answer{"GET /v1/settings": ok(client.Settings{
			ClusterID: "c-1", Identity: "{client_id}", Version: 5, Closing: client.ClosingSettings{PerSecond: 20, Stopped: true}, Expiry: client.ExpirySettings{Days: 30, PerDay: 100_000, Day: 412},
		})}},
		{"settings_show_json", "settings show -o json", "", map[string][]answer{"GET /v1/settings": ok(client.Settings{
			ClusterID: "c-1", Identity: "{client_id}", Version: 5, Closing: client.ClosingSettings{PerSecond: 100}, Expiry: client.ExpirySettings{Days: 30, PerDay: 100_000, Day: 412},
		})}},
		{"settings_set_stop", "settings set --stop-closing", "", map[string][]answer{"PATCH /v1/settings": ok(written)}},
		{"settings_set_resume", "settings set --close-rate 20 --resume-closing --wait all", "", map[string][]answer{"PATCH /v1/settings": ok(written)}},
		{"settings_set_expiry", "settings set --expire-days 90 --expire-per-day 5000 --never-expire=false", "", map[string][]answer{"PATCH /v1/settings": ok(written)}},
		{"settings_set_never", "settings set --never-expire --close-rate 20", "", map[string][]answer{"PATCH /v1/settings": ok(written)}},
		{"settings_set_not_yet", "settings set --expire-days 90", "", map[string][]answer{
			"PATCH /v1/settings": refused(501, client.Problem{Code: "unsupported", Detail: "a gateway of the cluster does not know this command yet"}),
		}},
		{"settings_show_never", "settings show", "", map[string][]answer{"GET /v1/settings": ok(client.Settings{
			ClusterID: "c-1", Identity: "{client_id}", Version: 5, Closing: client.ClosingSettings{PerSecond: 100}, Expiry: client.ExpirySettings{Days: 30, Never: true, PerDay: 100_000},
		})}},
		{"settings_set_nothing", "settings set", "", nil},
		{"settings_set_both", "settings set --stop-closing --resume-closing", "", nil},
		{"settings_set_identity", "settings set-identity {username}/{client_id} --force", "", map[string][]answer{"PATCH /v1/settings": ok(written)}},
		{"gateway_list", "gateway list", "", map[string][]answer{"GET /v1/gateways": ok(gateways)}},
		{"gateway_list_order", "gateway list", "", map[string][]answer{"GET /v1/gateways": ok(client.GatewayList{Items: []client.Gateway{{ID: "1-1", Name: "gw-3"}, {ID: "1-2", Name: "gw-1"}}})}},
		{"gateway_list_json", "gateway list -o json", "", map[string][]answer{"GET /v1/gateways": ok(gateways)}},
		{"gateway_remove", "gateway remove 1-2", "", map[string][]answer{"GET /v1/gateways": ok(gateways), "DELETE /v1/gateways/1-2": ok(client.WriteResult{Index: 55})}},
		{"gateway_remove_force", "gateway remove gw-2 --force --wait all", "", map[string][]answer{"GET /v1/gateways": ok(gateways), "DELETE /v1/gateways/1-2": ok(client.WriteResult{Index: 55})}},
		{"gateway_remove_unlisted", "gateway remove 1-9", "", map[string][]answer{
			"GET /v1/gateways": ok(gateways), "DELETE /v1/gateways/1-9": refused(404, client.Problem{Code: client.CodeNotFound, Detail: "there is no such record"}),
		}},
		{"gateway_remove_in_use", "gateway remove gw-2", "", map[string][]answer{
			"GET /v1/gateways": ok(gateways), "DELETE /v1/gateways/1-2": refused(409, client.Problem{Code: client.CodeInUse, Detail: "something still refers to it", Errors: []client.FieldError{
				{Location: "path.gateway", Message: "the gateway answers and is not draining: drain it first, or force its removal"},
			}}),
		}},
		{"gateway_remove_two_names", "gateway remove twin", "", map[string][]answer{"GET /v1/gateways": ok(client.GatewayList{Items: []client.Gateway{{ID: "1-1", Name: "twin"}, {ID: "1-2", Name: "twin"}}})}},
		{"status", "status", "", map[string][]answer{"GET /v1/status": ok(status)}},
		{"status_fleet", "status", "", map[string][]answer{"GET /v1/status": ok(status), "GET /v1/health": ok(outage)}},
		{"health_fleet", "health --fleet", "", map[string][]answer{"GET /v1/health": ok(client.FleetHealth{Verdict: "healthy"})}},
		{"health_fleet_dead_broker", "health --fleet", "", map[string][]answer{"GET /v1/health": ok(deadBroker)}},
		{"alarm_history", "alarm history --at 10m --cluster west", "", map[string][]answer{"GET /v1/alarms/history": ok(makeAlarmHistory())}},
		{"health_fleet_outage", "health --fleet", "", map[string][]answer{"GET /v1/health": ok(outage)}},
		{"refusal_list_all", "refusal list --all", "", map[string][]answer{"GET /v1/connections": {
			{body: client.ConnectionList{More: true}},
			{body: client.ConnectionList{Items: []client.Connection{{ClientID: "older", Last: time.Unix(1, 0)}}, NextCursor: "7"}},
			{body: client.ConnectionList{Items: []client.Connection{{ClientID: "newer", Last: time.Unix(2, 0)}}}},
		}}},
		{"status_alarms_elsewhere", "status", "", map[string][]answer{
			"GET /v1/gateways": ok(gateways),
			"GET /v1/status":   ok(client.Status{ID: "1-1", Leader: "1-2", Alarms: []client.Alarm{{Name: "no_leader", Text: "since 5 s"}, {Name: "webhook", Text: "no answer since 2030-01-02T03:04:05Z"}}}),
			"GET /v1/alarms": ok(client.AlarmList{Coverage: client.Coverage{Partial: true, Missing: []string{"1-2"}}, Items: []client.GatewayAlarm{
				{Gateway: "1-1", Alarm: client.Alarm{Name: "no_leader", Text: "since 5 s"}},
				{Gateway: "2-2", GatewayName: "gw-2", Alarm: client.Alarm{Name: "no_leader", Text: "since 5 s"}},
				{Gateway: "2-2", GatewayName: "gw-2", Alarm: client.Alarm{Name: "webhook", Text: "no answer since 2030-01-02T03:05:06Z"}},
				{Gateway: "4-4", GatewayName: "gw-4", Alarm: client.Alarm{Name: "tls_certificate_expiry", Text: "certificate of listener mqtts, /etc/tls.crt: expires at 2030-01-02T03:04:05Z", Remedy: "Install a new certificate."}},
				{Gateway: "2-2", GatewayName: "gw-2", Alarm: client.Alarm{Name: "tls_certificate_expiry", Text: "certificate of listener mqtts, /etc/tls.crt: expires at 2030-01-02T03:04:05Z", Remedy: "Install a new certificate."}},
			}}),
		}},
		{"status_node_problem", "status", "", map[string][]answer{"GET /v1/status": ok(client.Status{ID: "1-1", NodeFailures: []client.NodeFailure{
			{Cluster: "lab", Node: "a", Text: "the port does not speak TLS", At: failedAt},
		}})}},
		{"status_json", "status -o json", "", map[string][]answer{"GET /v1/status": ok(status)}},
		{"status_no_token", "status", "", map[string][]answer{
			"GET /v1/status": refused(401, client.Problem{Code: client.CodeUnauthorized, Detail: "a bearer token is needed"}),
		}},
		{"status_other_server", "status", "", map[string][]answer{"GET /v1/status": {{status: 404, header: map[string]string{"Content-Type": "text/html"}, body: "<html>"}}}},
		{"health", "health", "", map[string][]answer{"GET /healthz": ok("{}")}},
		{"health_json", "health -o json", "", map[string][]answer{"GET /healthz": ok("{}")}},
		{"health_ready", "health --ready", "", map[string][]answer{"GET /readyz": ok(client.Readiness{Ready: true, Reasons: []string{}})}},
		{"health_not_ready", "health --ready", "", map[string][]answer{
			"GET /readyz": {{status: 503, body: client.Readiness{Reasons: []string{"no leader", "tables behind"}}, header: map[string]string{"Content-Type": "application/json"}}},
		}},
		{"health_not_ready_json", "health --ready -o json", "", map[string][]answer{
			"GET /readyz": {{status: 503, body: client.Readiness{Reasons: []string{"no leader"}}, header: map[string]string{"Content-Type": "application/json"}}},
		}},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			g := newGateway(t, tc.answers)
			args := strings.Fields(tc.args)
			for i := range args {
				args[i] = strings.ReplaceAll(args[i], "␠", " ")
			}
			r := run(t, []string{"TURNOUT_URL=" + g.URL}, tc.stdin, args...)
			golden(t, tc.name, transcript(g, args, r))
		})
	}
}

var rules = client.RuleList{Version: 9, Items: []client.Rule{
	{Name: "lab", Match: client.RuleMatch{Source: "10.99.0.0/16"}, Action: "continue", Version: 8},
	{Name: "pumps", Match: client.RuleMatch{ClientID: "pump-*", Source: "10.0.0.0/8"}, Action: "cluster", Cluster: "east", Node: "e1", Version: 9},
	{Name: "old", Match: client.RuleMatch{Protocol: "3.1"}, Action: "refuse", Version: 7},
}}

var gateways = client.GatewayList{Items: []client.Gateway{
	{ID: "1-1", Name: "gw-1", Zone: "a", PeerAddress: "10.0.0.11:7400", APIAddress: "10.0.0.11:8080", Release: "v1", Role: "voter", Leader: true, Liveness: "alive", Self: true, Version: 3},
	{ID: "1-2", Name: "gw-2", PeerAddress: "10.0.0.12:7400", Role: "nonvoter", Liveness: "failed", Version: 4},
}}

var status = client.Status{
	ID: "1-1", Name: "gw-1", Leader: "1-2", State: "follower", Index: 50, Checksum: "00000000deadbeef", Devices: 24, Clusters: 2, Release: "v1",
	Raft:     client.RaftStatus{State: "follower", Term: 3, CommitIndex: 51, AppliedIndex: 50, LastContactSeconds: 0.0125, Voters: 3, Nonvoters: 1},
	NotReady: []string{"the gateway is draining"}, Provisional: true, Features: 2, Disk: &client.DiskUse{FreeBytes: 3e9, SizeBytes: 40e9},
	Alarms: []client.Alarm{{Name: "disk_full", Text: "7.5% left on the file system of data_dir", Remedy: "Free space."}},
}

var outage = client.FleetHealth{Verdict: "unhealthy", Problems: []client.HealthProblem{
	{Kind: "alarm", Alarm: "cluster_down", Gateways: []string{"gw-1"}, Text: "the cluster west has no usable node"},
	{Kind: "gateway", Gateways: []string{"gw-3"}, Text: "the gateway does not answer", Remedy: "Start it."},
	{Kind: "node", Cluster: "west", Node: "w1", Gateways: []string{"gw-1", "gw-2"}, Text: "connection refused"},
}}
