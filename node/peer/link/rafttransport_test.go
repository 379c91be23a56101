package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Entries for who does not answer wait until it does, and are given up when nobody wants them any more.
func TestEntriesWaitForTheFollower(t *testing.T) {
	const f, term = "f", 3
	var away, unwanted atomic.Bool
	var calls atomic.Int32 // of those that carry entries
	ctx, cut := context.WithCancel(t.Context())
	tr := &RaftTransport{
		ctx: ctx, followers: map[raft.ServerID]*reachability{},
		wanted: func(_ raft.ServerID, n uint64) bool { return n == term && !unwanted.Load() },
		send: func(_ raft.ServerID, _ raft.ServerAddress, args *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) error {
			if !isHeartbeat(args) {
				calls.Add(1)
			}
			if away.Load() {
				return errors.New("away")
			}
			return nil
		},
	}
	heartbeat := func() error { return tr.AppendEntries(f, "", &raft.AppendEntriesRequest{Term: term}, nil) }
	entries := func() error {
		return tr.AppendEntries(f, "", &raft.AppendEntriesRequest{Term: term, PrevLogEntry: 7}, nil)
	}
	later := func() chan error {
		done := make(chan error, 1)
		go func() { done <- entries() }()
		eventually(t, "the call waits", func() error {
			tr.mu.Lock()
			defer tr.mu.Unlock()
			if tr.followers[f].back == nil {
				return errors.New("it does not")
			}
			return nil
		})
		return done
	}
	if err := entries(); err != nil {
		t.Fatal(err)
	}
	away.Store(true)
	if err := entries(); err == nil { // by which it is known to be away
		t.Fatal("no error")
	}
	waits := later()
	if err := heartbeat(); err == nil {
		t.Fatal("no error")
	}
	if n := calls.Load(); n != 2 || len(waits) > 0 {
		t.Fatalf("%d calls, %d have come back", n, len(waits))
	}
	away.Store(false)
	if err := errors.Join(heartbeat(), <-waits); err != nil {
		t.Fatal(err)
	}
	for what, end := range map[string]func(){"no leader any more": func() { unwanted.Store(true) }, "cut off": cut} {
		unwanted.Store(false)
		away.Store(true)
		if err := heartbeat(); err == nil {
			t.Fatal("no error")
		}
		waits := later()
		end()
		if err := <-waits; err == nil {
			t.Errorf("%s: no error", what)
		}
	}
}

// Snapshots are sent to some followers at a time; who waits for its turn stops when there is nothing to wait for.
func TestSnapshotsAreSentInTurns(t *testing.T) {
	started, finish := make(chan raft.ServerID), make(chan struct{})
	var unwanted atomic.Bool
	tr := newTransport(t.Context(), nil, func(raft.ServerID, uint64) bool { return !unwanted.Load() })
	tr.snapshot = func(id raft.ServerID, _ raft.ServerAddress, _ *raft.InstallSnapshotRequest, _ *raft.InstallSnapshotResponse, _ io.Reader) error {
		started <- id
		<-finish
		return nil
	}
	done := make(chan error)
	for i := range maxSnapshotsSent + 2 {
		go func() {
			done <- tr.InstallSnapshot(raft.ServerID(fmt.Sprint(i)), "", &raft.InstallSnapshotRequest{}, nil, nil)
		}()
	}
	for range maxSnapshotsSent {
		<-started
	}
	select {
	case id := <-started:
		t.Fatalf("%s too", id)
	case <-time.After(3 * wantedPoll): // time to overlook the others
	}
	finish <- struct{}{}
	if err := <-done; err != nil {
		t.Error(err)
	}
	<-started
	unwanted.Store(true)
	if err := <-done; !errors.Is(err, errUnwanted) {
		t.Errorf("nobody wants it: %v", err)
	}
	close(finish)
	for range maxSnapshotsSent {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// A follower has an entry that no other gateway got. A call that does not replace this entry must not commit it, however far the leader is.
func TestCallCommitsOnlyWhatItCovers(t *testing.T) {
	at, inbound := raft.NewInmemTransportWithTimeout("follower", time.Minute)
	from, outbound := raft.NewInmemTransportWithTimeout("leader", time.Minute)
	outbound.Connect(at, inbound)
	conf := raft.DefaultConfig()
	conf.LocalID, conf.LogOutput = "f", io.Discard
	conf.HeartbeatTimeout, conf.ElectionTimeout = time.Hour, time.Hour // it stays a follower
	store, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	servers := raft.Configuration{Servers: []raft.Server{{ID: "f", Address: at}, {ID: "l", Address: from}}}
	if err := raft.BootstrapCluster(conf, store, store, snapshots, inbound, servers); err != nil {
		t.Fatal(err)
	}
	if err := store.StoreLog(&raft.Log{Index: 2, Term: 1, Type: raft.LogNoop}); err != nil {
		t.Fatal(err)
	}
	follower, err := raft.NewRaft(conf, &raft.MockFSM{}, store, store, snapshots, inbound)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := follower.Shutdown().Error(); err != nil {
			t.Error(err)
		}
	}()
	tr := &RaftTransport{ctx: t.Context(), followers: map[raft.ServerID]*reachability{}, send: outbound.AppendEntries}
	call := func(entries ...*raft.Log) uint64 {
		t.Helper()
		args := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: conf.ProtocolVersion, ID: []byte("l"), Addr: []byte(from)},
			Term:      2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries, LeaderCommitIndex: 3,
		}
		var resp raft.AppendEntriesResponse
		if err := tr.AppendEntries("f", at, args, &resp); err != nil || !resp.Success {
			t.Fatalf("%+v, %v", resp, err)
		}
		return follower.CommitIndex()
	}
	if n := call(); n != 1 {
		t.Errorf("committed up to %d by a call that ends at 1", n)
	}
	if n := call(&raft.Log{Index: 2, Term: 2, Type: raft.LogNoop}); n != 2 {
		t.Errorf("committed up to %d by a call that ends at 2", n)
	}
}

func TestSuspendedAddressFailsOnlyEntries(t *testing.T) {
	tr := &RaftTransport{
		followers: map[raft.ServerID]*reachability{},
		send: func(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error {
			return nil
		},
	}
	succeeds := func(address raft.ServerAddress, entries ...*raft.Log) bool {
		return tr.AppendEntries("f", address, &raft.AppendEntriesRequest{Entries: entries}, nil) == nil
	}
	resume, entry := tr.SuspendAddress("old"), &raft.Log{Index: 1}
	if old, heartbeat, next := succeeds("old", entry), succeeds("old"), succeeds("new", entry); old || !heartbeat || !next {
		t.Errorf("success at the old address %t, of a heartbeat %t, at the new address %t", old, heartbeat, next)
	}
	if resume(); !succeeds("old", entry) {
		t.Error("the old address still fails, although the change may have been refused")
	}
}
