package link

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// RaftTransport is Raft's own transport with three changes, and with [RaftTransport.SuspendAddress].
//
// After each failed call Raft waits longer before the next one, up to 10 s, and nothing ends that wait early: a follower that is back gets no entries
// for that long. Heartbeats never pause for more than half their timeout. So calls with entries wait here while a follower does not answer, until
// a heartbeat to it succeeds.
//
// Raft would send a snapshot to every follower that needs one at the same time, which slows the others down. Here it sends maxSnapshotsSent at a time.
//
// Raft chooses the entries of a call before it waits for a follower that failed, and adds its commit index afterwards. The follower would take entries of
// its own up to that index for committed, although the leader has others there. So no call has a commit index beyond its last entry.
type RaftTransport struct {
	*raft.NetworkTransport
	ctx context.Context // ended when the stream is closed
	// wanted reports whether this gateway still leads the follower in the term.
	wanted func(id raft.ServerID, term uint64) bool
	// Those of NetworkTransport.
	send     func(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error
	snapshot func(raft.ServerID, raft.ServerAddress, *raft.InstallSnapshotRequest, *raft.InstallSnapshotResponse, io.Reader) error

	snapshots chan struct{} // one element for each snapshot that is being sent

	mu        sync.Mutex
	followers map[raft.ServerID]*reachability
	suspended raft.ServerAddress // empty: none
}

// reachability is whether a follower answers.
type reachability struct {
	away bool
	back chan struct{} // closed when the follower answers again; nil while no call waits for that
}

// wantedPoll is how often a waiting call checks whether it is still wanted.
const wantedPoll = 100 * time.Millisecond

const maxSnapshotsSent = 2

// RaftTimeout bounds one call of Raft's. So it also bounds how long an unanswered call can delay the shutdown.
const RaftTimeout = 5 * time.Second

var errSuspended = errors.New("append entries: the address of the other gateway is changing")

var errUnwanted = errors.New("send snapshot: this gateway no longer leads the other one")

// NewRaftTransport returns a transport over a stream. wanted reports whether this gateway still leads the follower id in the term.
func NewRaftTransport(s *RaftStream, logger hclog.Logger, wanted func(id raft.ServerID, term uint64) bool) *RaftTransport {
	return newTransport(s.ctx, raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Logger:  logger,
		Stream:  s,
		MaxPool: 3,
		// One call at a time: pipelined replication can deadlock after a follower's append error (raft issues 611 and 612).
		MaxRPCsInFlight: 1,
		Timeout:         RaftTimeout,
	}), wanted)
}

func newTransport(ctx context.Context, inner *raft.NetworkTransport, wanted func(raft.ServerID, uint64) bool) *RaftTransport {
	return &RaftTransport{
		NetworkTransport: inner, ctx: ctx, wanted: wanted, send: inner.AppendEntries, snapshot: inner.InstallSnapshot,
		snapshots: make(chan struct{}, maxSnapshotsSent), followers: map[raft.ServerID]*reachability{},
	}
}

// Waiting reports whether entries for a follower wait until it answers again.
func (t *RaftTransport) Waiting(id raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.followers[id]
	return r != nil && r.back != nil
}

// AppendEntries implements raft.Transport.
func (t *RaftTransport) AppendEntries(id raft.ServerID, address raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if !isHeartbeat(args) {
		t.await(id, args.Term)
	}
	if last := lastCovered(args); args.LeaderCommitIndex > last {
		covered := *args
		covered.LeaderCommitIndex = last
		args = &covered
	}
	err := t.send(id, address, args, resp)
	t.note(id, err != nil)
	if err == nil && len(args.Entries) > 0 && t.isSuspended(address) {
		return errSuspended
	}
	return err
}

// SuspendAddress makes calls with entries fail at a follower's old address until resume is called. Raft repeats them at the
// new one. After a successful call, raft 1.8 reads the follower's record without its lock, while a change of the address
// rewrites that record. Only one address can be suspended at a time.
func (t *RaftTransport) SuspendAddress(old raft.ServerAddress) (resume func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.suspended = old
	return func() { t.SuspendAddress("") }
}

func (t *RaftTransport) isSuspended(address raft.ServerAddress) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return address != "" && address == t.suspended
}

// InstallSnapshot implements raft.Transport.
func (t *RaftTransport) InstallSnapshot(id raft.ServerID, address raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	for waiting := true; waiting; {
		select {
		case t.snapshots <- struct{}{}:
			waiting = false
		case <-time.After(wantedPoll):
			if !t.wanted(id, args.Term) {
				return errUnwanted
			}
		case <-t.ctx.Done():
			return errUnwanted
		}
	}
	defer func() { <-t.snapshots }()
	return t.snapshot(id, address, args, resp, data)
}

// lastCovered returns the index up to which a follower that accepts the call has the same log as the leader.
func lastCovered(a *raft.AppendEntriesRequest) uint64 {
	if n := len(a.Entries); n > 0 {
		return a.Entries[n-1].Index
	}
	return a.PrevLogEntry
}

// isHeartbeat uses the same rule as Raft (raft/net_transport.go: handleCommand).
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && a.PrevLogTerm == 0 && len(a.Entries) == 0 && a.LeaderCommitIndex == 0
}

func (t *RaftTransport) note(id raft.ServerID, away bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.followers[id]
	if r == nil {
		r = &reachability{}
		t.followers[id] = r
	}
	if r.away = away; !away && r.back != nil {
		close(r.back)
		r.back = nil
	}
}

// await returns when the follower is not known to be away, or when the call is no longer wanted.
func (t *RaftTransport) await(id raft.ServerID, term uint64) {
	for {
		t.mu.Lock()
		r := t.followers[id]
		if r == nil || !r.away {
			t.mu.Unlock()
			return
		}
		if r.back == nil {
			r.back = make(chan struct{})
		}
		back := r.back
		t.mu.Unlock()
		select {
		case <-back:
		case <-time.After(wantedPoll):
		case <-t.ctx.Done():
		}
		if t.ctx.Err() != nil || !t.wanted(id, term) {
			return
		}
	}
}
