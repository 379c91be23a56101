package peer

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// terms gives each term in which this gateway leads a context.
type terms struct {
	mu      sync.Mutex
	leading bool            // as Raft says
	cut     bool            // disconnected from the others because of its disk
	current context.Context // nil while not leading
	end     context.CancelFunc
	began   time.Time
	changed chan struct{} // closed at the next change
}

func newTerms() *terms { return &terms{changed: make(chan struct{})} }

// set records whether Raft leads. Two true in a row are two terms, because Raft may skip the news of a loss between them.
func (t *terms) set(leading bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leading = leading
	t.renew()
}

// cutOff records whether this gateway is disconnected from the others.
func (t *terms) cutOff(cut bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.cut != cut {
		t.cut = cut
		t.renew()
	}
}

// renew ends the term, and begins another one if there is one. The caller holds t.mu.
func (t *terms) renew() {
	if t.end != nil {
		t.end()
		t.current, t.end = nil, nil
	}
	if t.leading && !t.cut {
		t.current, t.end = context.WithCancel(context.Background())
		t.began = time.Now()
	}
	close(t.changed)
	t.changed = make(chan struct{})
}

// age returns for how long this gateway has led, 0 when it does not.
func (t *terms) age() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current == nil {
		return 0
	}
	return time.Since(t.began)
}

// next waits for a term that is not over, and returns its context; nil when ctx ends first.
func (t *terms) next(ctx context.Context) context.Context {
	for {
		t.mu.Lock()
		current, changed := t.current, t.changed
		t.mu.Unlock()
		if current != nil && current.Err() == nil {
			return current
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// leadership runs duties while this gateway leads. Before that, it makes sure that the tables are complete.
type leadership struct {
	*core
	terms *terms
	// apply puts an entry into the log of this gateway, which leads.
	apply func(context.Context, *consensus, []byte) (fsm.Result, error)
}

// runWhileLeader is [Peer.RunWhileLeader].
func (l *leadership) runWhileLeader(ctx context.Context, duty func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	for {
		term := l.terms.next(ctx)
		if term == nil {
			return
		}
		run, end := context.WithCancel(ctx)
		stop := context.AfterFunc(term, end)
		if l.establish(run) {
			duty(run)
		}
		ended := run.Err() != nil
		stop()
		end()
		if ctx.Err() != nil {
			return
		}
		if !ended {
			// The duty returned early, or Raft lost leadership and has not said so yet. Do not try again in a tight loop.
			sleep.For(ctx, l.timing.Tick)
		}
	}
}

// establish makes the tables of a new leader complete: everything of earlier terms applied, and the settings in place. It returns
// false when leadership ended before.
func (l *leadership) establish(ctx context.Context) bool {
	for ctx.Err() == nil {
		c := l.raft.Load()
		if c == nil {
			return false
		}
		term := c.CurrentTerm()
		err := l.await(ctx, func() raft.Future { return c.Barrier(enqueueWait) })
		if err == nil {
			err = l.initTables(ctx)
		}
		if err == nil {
			if c.CurrentTerm() == term {
				l.established.Store(term)
			}
			return true
		}
		if c.State() != raft.Leader {
			return false
		}
		l.logger.Warn("leader not ready", "error", err)
		sleep.For(ctx, l.timing.Tick)
	}
	return false
}

// initTables gives the tables of a new cluster their identity, their settings and the feature level that every release knows.
func (l *leadership) initTables(ctx context.Context) error {
	topo := l.tables.Topology()
	mine := l.clusterID()
	switch topo.Settings.ClusterID {
	case mine:
	case "":
		settings := l.opts.Seed
		settings.ClusterID = mine
		settings.Secret = randomSecret()
		if err := l.applyOwn(ctx, &fsm.Init{Settings: settings}); err != nil {
			return err
		}
	default:
		l.logger.Error("tables belong to another cluster of gateways", "cluster", mine, "tables", topo.Settings.ClusterID)
	}
	if topo.Features < fsm.FeaturesFirst {
		return l.applyOwn(ctx, &fsm.RaiseFeatures{Level: fsm.FeaturesFirst})
	}
	return nil
}

// applyOwn applies a command that only a leader may propose.
func (l *leadership) applyOwn(ctx context.Context, cmd fsm.Command) error {
	entry, err := fsm.Encode(cmd)
	if err != nil {
		return err
	}
	res, err := l.apply(ctx, l.raft.Load(), entry)
	if err != nil {
		return err
	}
	return res.Err()
}
