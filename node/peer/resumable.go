package peer

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Resumable is a Peer that can lend its place in the cluster to another process, and take it back. A Peer opens only
// once, so Resumable passes each call to the current one of a series. They share the tables and the metrics.
//
// Open, Suspend, Resume and Close must not run at the same time.
type Resumable struct {
	current atomic.Pointer[Peer]

	mu      sync.Mutex        // guards what follows, and writes to current; alarms.mu is taken under it
	changed chan struct{}     // closed when current changes or its trial ends
	alarms  map[string]string // of other packages, which outlive a Peer
}

// NewResumable is like [New].
func NewResumable(o Options) (*Resumable, error) {
	p, err := New(o)
	if err != nil {
		return nil, err
	}
	r := &Resumable{changed: make(chan struct{}), alarms: map[string]string{}}
	r.current.Store(p)
	return r, nil
}

// ServeGuests sets [Options.Guests], for a service that itself needs the peer. It must not be called after Open.
func (r *Resumable) ServeGuests(g *Guests) { r.current.Load().opts.Guests = g }

func (r *Resumable) setCurrent(p *Peer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, text := range r.alarms {
		if p.frozen == nil {
			p.SetAlarm(name, text)
		}
	}
	r.current.Store(p)
	close(r.changed)
	r.changed = make(chan struct{})
}

// Inherit continues where another process was suspended. Call it before Open. Until EndTrial, the gateway announces no
// feature level that the other process lacks, and RunWhileLeader runs nothing.
func (r *Resumable) Inherit(s Standing) {
	p := r.current.Load()
	p.inheritStanding(s)
	p.onTrial.Store(true)
}

// EndTrial says that the other process will not come back.
func (r *Resumable) EndTrial() {
	p := r.current.Load()
	p.onTrial.Store(false)
	r.setCurrent(p)
}

// Suspend hands leadership over, stops Raft and gossip without a goodbye, and releases the data directory. Afterwards
// writes fail with fsm.ErrNoLeader, the status stays as it was, and calls go out but do not come in. Resume or Close
// must follow, also after an error.
func (r *Resumable) Suspend() (Standing, error) {
	p := r.current.Load()
	standIn := p.newStandIn()
	r.setCurrent(standIn)
	err := p.shutDown(false)
	s := standIn.inheritance()
	s.Index = p.tables.Index()
	return s, err
}

// newStandIn returns a Peer without Raft, store or port, which speaks for p while that is closed.
func (p *Peer) newStandIn() *Peer {
	s, status := allocate(p.opts, p.metrics), p.Status()
	s.inheritStanding(p.readStanding())
	s.frozen, s.frozenAt = &status, time.Now()
	s.id, s.address, s.gossip = p.id, p.address, p.gossip
	s.cluster.Store(p.cluster.Load())
	s.files.certificates, s.clocks.certificates = p.files.certificates, p.files.certificates
	s.timing.Hold = time.Nanosecond // no leader will appear
	s.closed = true                 // it starts no task, and owns nothing that Close closes
	s.link = s.newLink(noListener{})
	context.AfterFunc(s.ctx, s.link.CloseIdle)
	return s
}

// noListener is for a link that is never started.
type noListener struct{ net.Listener }

func (noListener) Addr() net.Addr { return &net.TCPAddr{} }

// Resume undoes Suspend, and applies what the other process has added to the log. After an error it may be called
// again. It does nothing unless the Peer is suspended.
func (r *Resumable) Resume(ctx context.Context) error {
	standIn := r.current.Load()
	if standIn.frozen == nil {
		return nil
	}
	p := allocate(standIn.opts, standIn.metrics)
	p.inheritStanding(standIn.inheritance())
	// The files may have changed, and be the reason why the other process failed.
	p.files.certificates, p.lastKeys = standIn.files.certificates, standIn.gossip.Keys()
	if err := p.Open(ctx); err != nil {
		return err
	}
	r.setCurrent(p)
	standIn.cancel()
	return nil
}

// Close is [Peer.Close].
func (r *Resumable) Close() error {
	p := r.current.Load()
	defer p.cancel()
	return p.Close()
}

// RunWhileLeader is [Peer.RunWhileLeader], but returns only when ctx ends.
func (r *Resumable) RunWhileLeader(ctx context.Context, duty func(context.Context)) {
	for ctx.Err() == nil {
		r.mu.Lock()
		p, changed := r.current.Load(), r.changed
		r.mu.Unlock()
		if !p.onTrial.Load() {
			p.RunWhileLeader(ctx, duty)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// SetAlarm is [Peer.SetAlarm].
func (r *Resumable) SetAlarm(name, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.alarms[name] = text
	if p := r.current.Load(); p.frozen == nil {
		p.SetAlarm(name, text)
	}
}

// SetBackupAlarm is [Peer.SetBackupAlarm].
func (r *Resumable) SetBackupAlarm(text string) { r.SetAlarm(alarmBackup, text) }

// Status is [Peer.Status].
func (r *Resumable) Status() Status {
	p := r.current.Load()
	if p.frozen != nil {
		return *p.frozen
	}
	return p.Status()
}

var errSuspended = errors.New("the gateway is being upgraded")

// CheckActive returns fsm.ErrNoLeader while the data directory is lent to another process.
func (r *Resumable) CheckActive() error {
	if r.current.Load().frozen != nil {
		return fsm.NewError(fsm.CodeNoLeader, "", "%v; try again", errSuspended)
	}
	return nil
}

// OpenStream is [Peer.OpenStream].
func (r *Resumable) OpenStream(ctx context.Context, id fsm.GatewayID, name string) (net.Conn, error) {
	if p := r.current.Load(); p.frozen == nil {
		return p.OpenStream(ctx, id, name)
	}
	return nil, errSuspended
}

// Reload is [Peer.Reload].
func (r *Resumable) Reload() error {
	if p := r.current.Load(); p.frozen == nil {
		return p.Reload()
	}
	return errSuspended
}
