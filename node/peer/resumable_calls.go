package peer

import (
	"context"
	"io"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/backup"
)

// Open is [Peer.Open].
func (r *Resumable) Open(ctx context.Context) error { return r.current.Load().Open(ctx) }

// Recall is [Peer.Recall].
func (r *Resumable) Recall(ctx context.Context) error { return r.current.Load().Recall(ctx) }

// Abandon is [Peer.Abandon].
func (r *Resumable) Abandon() { r.current.Load().Abandon() }

// SetDraining is [Peer.SetDraining].
func (r *Resumable) SetDraining() { r.current.Load().SetDraining() }

// ID is [Peer.ID].
func (r *Resumable) ID() fsm.GatewayID { return r.current.Load().ID() }

// ClusterID is [Peer.ClusterID].
func (r *Resumable) ClusterID() string { return r.current.Load().ClusterID() }

// Addr is [Peer.Addr].
func (r *Resumable) Addr() string { return r.current.Load().Addr() }

// GossipAddr is [Peer.GossipAddr].
func (r *Resumable) GossipAddr() string { return r.current.Load().GossipAddr() }

// CertificateEnd is [Peer.CertificateEnd].
func (r *Resumable) CertificateEnd() time.Time { return r.current.Load().CertificateEnd() }

// IsLeader is [Peer.IsLeader].
func (r *Resumable) IsLeader() bool { return r.current.Load().IsLeader() }

// CaughtUp is [Peer.CaughtUp].
func (r *Resumable) CaughtUp() bool { return r.current.Load().CaughtUp() }

// MayPlace is [Peer.MayPlace].
func (r *Resumable) MayPlace() bool { return r.current.Load().MayPlace() }

// Ready is [Peer.Ready].
func (r *Resumable) Ready() bool { return r.current.Load().Ready() }

// Alive is [Peer.Alive].
func (r *Resumable) Alive(id fsm.GatewayID) bool { return r.current.Load().Alive(id) }

// Propose is [Peer.Propose].
func (r *Resumable) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	return r.current.Load().Propose(ctx, cmd)
}

// ProposeAhead is [Peer.ProposeAhead].
func (r *Resumable) ProposeAhead(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	return r.current.Load().ProposeAhead(ctx, cmd)
}

// Barrier is [Peer.Barrier].
func (r *Resumable) Barrier(ctx context.Context) (index uint64, err error) {
	return r.current.Load().Barrier(ctx)
}

// WaitAll is [Peer.WaitAll].
func (r *Resumable) WaitAll(ctx context.Context, index uint64) (lagging []fsm.GatewayID, err error) {
	return r.current.Load().WaitAll(ctx, index)
}

// Ask is [Peer.Ask].
func (r *Resumable) Ask(ctx context.Context, id fsm.GatewayID, name string, request []byte) ([]byte, error) {
	return r.current.Load().Ask(ctx, id, name, request)
}

// AskAll is [Peer.AskAll].
func (r *Resumable) AskAll(ctx context.Context, name string, request []byte) []Reply {
	return r.current.Load().AskAll(ctx, name, request)
}

// Remove is [Peer.Remove].
func (r *Resumable) Remove(ctx context.Context, id fsm.GatewayID, force bool, by *fsm.Author) (index uint64, err error) {
	return r.current.Load().Remove(ctx, id, force, by)
}

// SaveSnapshot is [Peer.SaveSnapshot].
func (r *Resumable) SaveSnapshot(ctx context.Context, w io.Writer) (backup.Header, error) {
	if err := r.CheckActive(); err != nil {
		return backup.Header{}, err
	}
	return r.current.Load().SaveSnapshot(ctx, w)
}

// RestoreSnapshot is [Peer.RestoreSnapshot].
func (r *Resumable) RestoreSnapshot(ctx context.Context, from io.Reader, o backup.RestoreOptions) (backup.Report, error) {
	return r.current.Load().RestoreSnapshot(ctx, from, o)
}

// LeaderContact is [Peer.LeaderContact]. It keeps growing during a suspension.
func (r *Resumable) LeaderContact() time.Duration {
	p := r.current.Load()
	if p.frozen != nil && p.frozen.LastContact >= 0 {
		return p.frozen.LastContact + time.Since(p.frozenAt)
	}
	return p.LeaderContact()
}
