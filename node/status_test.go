package node

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/proxy/event"
)

func TestStatus(t *testing.T) {
	tables := fsm.New()
	for i, cmd := range []fsm.Command{
		&fsm.Init{Settings: fsm.Settings{ClusterID: "c-1", Secret: make([]byte, 32), Identity: "{client_id}", Unknown: fsm.Policy{Kind: fsm.PolicyRefuse}}},
		&fsm.PutGateway{Gateway: fsm.Gateway{ID: "gw-a", Name: "a", Zone: "z", PeerAddress: "127.0.0.1:7400", APIAddress: "127.0.0.1:8080", Release: "1.2.3"}},
		&fsm.PutGateway{Gateway: fsm.Gateway{ID: "gw-b", Name: "b", PeerAddress: "127.0.0.1:7401"}},
		&fsm.PutGateway{Gateway: fsm.Gateway{ID: "gw-c", Name: "c", PeerAddress: "127.0.0.1:7402"}},
	} {
		b, err := fsm.Encode(cmd)
		if err != nil {
			t.Fatal(err)
		}
		if res := tables.Apply(&raft.Log{Index: uint64(i + 1), Type: raft.LogCommand, Data: b}).(fsm.Result); res.Err() != nil {
			t.Fatal(res.Err())
		}
	}
	s := peer.Status{
		ID: "gw-a", Name: "gateway-a", State: peer.StateLeader, Leader: "gw-a", Term: 3, CommitIndex: 9, AppliedIndex: 8,
		Servers: []peer.Server{{ID: "gw-a", Voter: true}, {ID: "gw-b"}},
		Members: []peer.Member{{ID: "gw-a", Alive: true}, {ID: "gw-b", Draining: true}}, // who has failed no longer drains
	}
	var notReady []string
	var failures []client.NodeFailure
	g := gateways{
		tables: tables, status: func() peer.Status { return s }, notReady: func() []string { return notReady },
		failures: func() []client.NodeFailure { return failures }, release: "1.2.3", sessions: func() int { return 5 },
		engine: func() event.Engine { return event.Engine{Name: event.EngineEpoll, Reason: "forbidden"} },
	}

	list := []client.Gateway{
		{ID: "gw-a", Name: "a", Zone: "z", PeerAddress: "127.0.0.1:7400", APIAddress: "127.0.0.1:8080", Release: "1.2.3", Role: "voter", Leader: true, Liveness: "alive", Self: true, Version: 2},
		{ID: "gw-b", Name: "b", PeerAddress: "127.0.0.1:7401", Role: "nonvoter", Liveness: "failed", Version: 3},
		{ID: "gw-c", Name: "c", PeerAddress: "127.0.0.1:7402", Role: "none", Liveness: "unknown", Version: 4},
	}
	if diff := cmp.Diff(list, g.ListGateways()); diff != "" {
		t.Error(diff)
	}
	s.Members[1].Alive = true
	if got := g.ListGateways(); got[0].Draining || !got[1].Draining {
		t.Errorf("draining: %+v", got)
	}

	sum := tables.Status().Checksum
	want := client.Status{
		ID: "gw-a", Name: "gateway-a", Leader: "gw-a", State: "leader", Index: sum.Index, Checksum: sum.String(), Release: "1.2.3",
		Raft:     client.RaftStatus{State: "leader", Term: 3, CommitIndex: 9, AppliedIndex: 8, Voters: 1, Nonvoters: 1},
		Features: 0, Sessions: 5, IO: "epoll", IOReason: "forbidden",
	}
	if diff := cmp.Diff(want, g.Status()); diff != "" || len(want.Checksum) != 16 {
		t.Error(diff)
	}
	notReady, s.Provisional = []string{"a reason"}, true
	s.Disk.Free, s.Disk.Size, s.Alarms = 3, 40, []peer.Alarm{{Name: "disk_full", Text: "little room"}}
	failures = []client.NodeFailure{{Node: "n", Reason: "timeout"}}
	want.NodeFailures = failures
	want.NotReady, want.Provisional, want.Disk = notReady, true, &client.DiskUse{FreeBytes: 3, SizeBytes: 40}
	want.Alarms = []client.Alarm{{Name: "disk_full", Text: "little room", Remedy: peer.Alarm{Name: "disk_full"}.Remedy()}}
	if diff := cmp.Diff(want, g.Status()); diff != "" {
		t.Error(diff)
	}
}
