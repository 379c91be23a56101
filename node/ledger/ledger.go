package ledger

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// Peer writes the tables and reaches all gateways, including this one. *peer.Peer is one.
type Peer interface {
	Propose(context.Context, fsm.Command) (fsm.Result, error)
	AskAll(ctx context.Context, call string, request []byte) []peer.Reply
}

// Options are what a Ledger is made of. All are needed, unless they say otherwise.
type Options struct {
	Tables   *fsm.Tables
	Peer     Peer
	Retained retained.Brokers
	// Lister returns the API of a cluster if it lists subscriptions, and otherwise nil.
	Lister func(*fsm.Cluster) driver.SubscriptionLister
	// Connected reports whether a device is connected to a place through this gateway.
	Connected func(fsm.DeviceKey, fsm.Place) bool
	// Arriving reports whether the carry of a device to a place has yet to note its switch.
	Arriving func(fsm.SessionOwner, fsm.Place) bool
	// Recording reports whether the record of a device that connected by then may still be unwritten. It may be nil.
	Recording  func(then time.Time) bool
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Ledger serves the carries of one gateway. Any goroutine may call its methods.
type Ledger struct {
	tables *fsm.Tables
	tasks  *tasks
	writer *writer
	caller *caller
	copier *copier
	finder *finder

	keyless   sync.Map  // fsm.NodeID → true while its note is being written
	inherited *baseline // of the old process; nil unless this one is a successor
}

var (
	errStopped     = errors.New("the gateway is stopping")
	errUnconfirmed = errors.New("a gateway did not confirm")
	errNotAsked    = fmt.Errorf("%w: too many orders are queued", errUnconfirmed)
	errElsewhere   = errors.New("the tables have the session at another broker")
)

// New returns a Ledger, which must be closed. It runs goroutines only while it has work.
func New(o Options) *Ledger {
	l := &Ledger{tables: o.Tables, tasks: newTasks()}
	m := newMetrics(o.Registerer, o.Tables)
	l.writer = &writer{o: o, tasks: l.tasks, metrics: m, pending: map[fsm.DeviceKey]int{}}
	l.caller = newCaller(o.Peer, o.Tables, l.tasks)
	l.copier = &copier{o: o, tasks: l.tasks, writer: l.writer, caller: l.caller, jobs: map[fsm.SessionOwner]*copyJob{}}
	l.finder = newFinder(o)
	return l
}

// Close gives queued notes a moment to be written, and waits for all goroutines.
func (l *Ledger) Close() {
	l.writer.flush()
	l.tasks.stop()
}

// Note queues a change, and never blocks. Changes of one device are written in order, and only if they alter the
// tables. done may be nil; it is called once, on any goroutine, and must not block.
func (l *Ledger) Note(c fsm.SessionChange, done func(error)) {
	l.writer.enqueue(c, done)
	l.copier.noteChange(&c)
}

// Prepare returns the subscriptions of a device that a new place has accepted, and whether they are all. It copies the
// device's retained messages there. If the old broker is slow, it returns after a second and the copy goes on.
// It waits longer for subscriptions that only the API of that broker knows.
func (l *Ledger) Prepare(ctx context.Context, o fsm.SessionOwner, to fsm.Place) ([]fsm.Subscription, bool) {
	bounded, cancel := context.WithTimeout(ctx, prepareWait)
	defer cancel()
	l.writer.awaitDevice(bounded, o)
	list, complete := l.finder.findSubscriptions(ctx, o, to)
	l.copier.copyBeforeSwitch(ctx, bounded, o, to, list)
	return list, complete
}

// Switch writes a change with Connect. It returns nil once no gateway can publish to the former place any more. It may
// be repeated. Its error includes fsm.ErrMessagesKept if that is one of the reasons.
func (l *Ledger) Switch(ctx context.Context, c fsm.SessionChange) error {
	written := make(chan error, 1)
	l.Note(c, func(err error) { written <- err })
	if err := awaitResult(ctx, written); err != nil {
		return err
	}
	return l.ConfirmSwitch(ctx, c)
}

// ConfirmSwitch is Switch for a change that is already written.
func (l *Ledger) ConfirmSwitch(ctx context.Context, c fsm.SessionChange) error {
	if !l.writer.isSessionAt(ctx, c.Owner, c.At) {
		return errElsewhere
	}
	if link := l.writer.readLink(); link.InOld() {
		_, err := transit.Call[transit.None](ctx, link, callConfirm, c)
		return err
	}
	result := l.caller.tellAll(order{Key: c.Owner.Key})
	if len(l.tables.Topology().SharedTopics) > 0 {
		result = l.noteCrossing(c, result)
	}
	return awaitResult(ctx, result)
}

// noteCrossing passes on the result of a switch, and records if the messages of all shared topics have crossed. That
// needs neither the device nor the gateways that carry no topic.
func (l *Ledger) noteCrossing(c fsm.SessionChange, result <-chan error) <-chan error {
	noted := make(chan error, 1)
	l.tasks.start(func(ctx context.Context) {
		err := awaitResult(ctx, result)
		if ctx.Err() == nil && !errors.Is(err, errNotAsked) && !errors.Is(err, fsm.ErrMessagesKept) {
			l.writer.enqueue(fsm.SessionChange{Owner: c.Owner, At: c.At, Crossed: true}, nil)
		}
		noted <- err
	})
	return noted
}

func awaitResult(ctx context.Context, result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// tasks owns the goroutines of a Ledger.
type tasks struct {
	ctx     context.Context
	cancel  context.CancelFunc
	mu      sync.Mutex // orders start and stop
	running sync.WaitGroup
}

func newTasks() *tasks {
	ctx, cancel := context.WithCancel(context.Background())
	return &tasks{ctx: ctx, cancel: cancel}
}

// start runs f in a goroutine. After stop it calls f directly, which only has to fail its waiters then.
func (t *tasks) start(f func(context.Context)) {
	t.mu.Lock()
	stopped := t.ctx.Err() != nil
	if !stopped {
		t.running.Go(func() { f(t.ctx) })
	}
	t.mu.Unlock()
	if stopped {
		f(t.ctx)
	}
}

func (t *tasks) stop() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.running.Wait()
}
