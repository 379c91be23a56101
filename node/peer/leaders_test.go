package peer

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// TestCandidateKnowsNoLeader gets a last message from a leader while leadership is being transferred to it. Then all
// other voters are gone.
func TestCandidateKnowsNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var servers []raft.Server
		for range 3 {
			at := link.Target{ID: fsm.GatewayID(datadir.NewUUID()), Address: "127.0.0.1:7400"}
			servers = append(servers, raft.Server{ID: raft.ServerID(at.ID), Address: raft.ServerAddress(at.String())})
		}
		self, other := servers[0], servers[1]
		config, store, snapshots := raft.DefaultConfig(), raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		config.LocalID, config.LogOutput = self.ID, io.Discard
		_, own := raft.NewInmemTransport(self.Address)
		_, others := raft.NewInmemTransport(other.Address)
		others.Connect(self.Address, own)
		if err := raft.BootstrapCluster(config, store, store, snapshots, own, raft.Configuration{Servers: servers}); err != nil {
			t.Fatal(err)
		}
		node, err := raft.NewRaft(config, fsm.New(), store, store, snapshots, own)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = node.Shutdown().Error() }()
		c := &consensus{Raft: node}
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(other.ID), Addr: []byte(other.Address)}
		sendHeartbeat := func() {
			request := &raft.AppendEntriesRequest{RPCHeader: header, Term: node.CurrentTerm()}
			if err := others.AppendEntries(self.ID, self.Address, request, &raft.AppendEntriesResponse{}); err != nil {
				t.Fatal(err)
			}
		}

		sendHeartbeat()
		if at, ok := c.leader(); !ok || at.ID != fsm.GatewayID(other.ID) {
			t.Fatalf("a follower knows the leader %v", at)
		}
		if err := others.TimeoutNow(self.ID, self.Address, &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		sendHeartbeat()
		time.Sleep(time.Minute) // on the clock of the test
		if at, ok := c.leader(); ok {
			t.Errorf("after a minute alone, a gateway in the state %v knows the leader %v", node.State(), at)
		}
	})
}
