package fsm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/hashicorp/raft"
)

// Tables are the replicated tables of one gateway. They implement raft.FSM; Apply, Snapshot and Restore are for Raft alone, every
// other method may be called from any goroutine. No query waits for an Apply.
type Tables struct {
	knows Features                    // the latest level that it goes by
	topo  atomic.Pointer[Topology]    // stored while mu is held
	rows  atomic.Pointer[deviceTable] // devices, for readers
	state atomic.Pointer[state]       // as the last command left it

	local atomic.Pointer[localSwitches] // nil unless this gateway has switched a standby without a leader

	mu      sync.Mutex // held by who writes; guards everything below
	devices *deviceTable
	index   uint64
	// closeOrders is what CloseOrders answers.
	closeOrders uint64
	batches     recentBatches
	changes     changeLog
	moves       moveLog
	counts      moveCounts // what the command that is being applied changes in the progress of moves
	halted      error      // first entry that could not be understood; nothing is applied after it

	watch   sync.Mutex // so that no change falls between a waiter's check and its wait; nothing is called under it
	changed *sync.Cond // on watch; broadcast after every apply and restore
}

// state is what the tables were when a command was finished.
type state struct {
	index       uint64
	closeOrders uint64
	batches     []RecentBatch
	sum         uint64 // of the rows, the history and the moves
	devices     int
	topo        *Topology
	changes     changeLog
	moves       moveLog
	halted      error
}

// New returns empty tables at index 0.
func New() *Tables { return NewKnowing(LatestFeatures) }

// NewKnowing returns empty tables that go by another feature level than the latest, as those of another release do. It is for tests of clusters with gateways
// of several releases.
func NewKnowing(level Features) *Tables {
	t := &Tables{knows: level, counts: moveCounts{}}
	t.changed = sync.NewCond(&t.watch)
	t.topo.Store(newTopology(topologyHead{}))
	t.setDevices(newDeviceTable(hashKeyOf(nil)))
	t.publish()
	return t
}

func (t *Tables) setDevices(d *deviceTable) {
	t.devices = d
	t.rows.Store(d)
}

// publish shows what a command left to those who ask and those who wait. The caller holds t.mu.
func (t *Tables) publish() {
	t.state.Store(&state{
		index: t.index, closeOrders: t.closeOrders, sum: t.devices.sum + t.devices.sessions.sum + t.changes.sum + t.moves.sum, devices: t.devices.len(), topo: t.topo.Load(),
		changes: t.changes, moves: t.moves, halted: t.halted, batches: t.batches.list,
	})
	t.wake()
}

func (t *Tables) wake() {
	t.watch.Lock()
	t.changed.Broadcast()
	t.watch.Unlock()
}

// Knows returns the latest feature level that these tables go by.
func (t *Tables) Knows() Features { return t.knows }

// Topology returns the current topology. It normally costs two atomic loads. Code under Apply must read t.topo
// instead, because the result includes [Tables.SetLocalSwitches].
func (t *Tables) Topology() *Topology {
	if local := t.local.Load(); local != nil {
		return local.showTopology(&t.topo)
	}
	return t.topo.Load()
}

// Lookup finds a device by the bytes of its key. It does not allocate and does not keep key.
func (t *Tables) Lookup(key []byte) (Device, bool) {
	r, ok := t.rows.Load().lookup(key, false)
	if !ok {
		return Device{}, false
	}
	return r.device(""), true
}

// Device finds a device by its key.
func (t *Tables) Device(key DeviceKey) (Device, bool) {
	r, ok := t.rows.Load().lookup(bytesOf(key), false)
	if !ok {
		return Device{}, false
	}
	return r.device(key), true
}

// Checksum is the state of the tables in one number, tied to the index it was taken at. Tables with the same index have the same sum.
type Checksum struct {
	Index uint64
	Sum   uint64
}

// String returns the sum as 16 hexadecimal digits.
func (c Checksum) String() string { return fmt.Sprintf("%016x", c.Sum) }

// Status is what the tables say of themselves.
type Status struct {
	Checksum Checksum
	Devices  int
	// Halted is why these tables stopped following the log, nil while they do.
	Halted error
}

// Status returns index, checksum and size in one consistent view.
func (t *Tables) Status() Status {
	s := t.state.Load()
	return Status{Checksum: Checksum{Index: s.index, Sum: s.sum + topologySum(s.topo)}, Devices: s.devices, Halted: s.halted}
}

// Halted returns why these tables stopped following the log, nil while they do.
func (t *Tables) Halted() error { return t.state.Load().halted }

// Len returns the number of device records.
func (t *Tables) Len() int { return t.state.Load().devices }

// DevicesIn returns the number of devices whose record names the cluster.
func (t *Tables) DevicesIn(id ClusterID) int { return t.rows.Load().counts.of(id) }

// Index returns the Raft index of the last command that these tables finished. Readers see its effects, and may see those of a command that
// is not finished yet.
func (t *Tables) Index() uint64 { return t.state.Load().index }

// WaitIndex returns once the tables have applied the command at index, or with the context's error.
func (t *Tables) WaitIndex(ctx context.Context, index uint64) error {
	return t.wait(ctx, func() bool { return t.Index() >= index })
}

// WaitTopology returns the current topology as soon as it is another one than seen, or the context's error; nil means that none was seen.
// A Restore always counts as a change, whatever index it brings, and many changes may be seen as one.
func (t *Tables) WaitTopology(ctx context.Context, seen *Topology) (*Topology, error) {
	var topo *Topology
	err := t.wait(ctx, func() bool {
		topo = t.Topology()
		return topo != seen
	})
	return topo, err
}

func (t *Tables) wait(ctx context.Context, done func() bool) error {
	stop := context.AfterFunc(ctx, t.wake)
	defer stop()
	t.watch.Lock()
	defer t.watch.Unlock()
	for !done() {
		if err := ctx.Err(); err != nil {
			return err
		}
		t.changed.Wait()
	}
	return nil
}

// topologySum is the share of the topology in the checksum. It is computed when asked for: the topology is small.
func topologySum(topo *Topology) uint64 {
	h := xxhash.New()
	err := topo.parts(func(v any) error {
		b, err := encMode.Marshal(v)
		h.Write(b)
		return err
	})
	if err != nil {
		panic(err) // plain data: cannot happen
	}
	return h.Sum64()
}

// Apply implements raft.FSM. It returns a Result.
func (t *Tables) Apply(log *raft.Log) any {
	if log.Type != raft.LogCommand {
		return nil
	}
	c, err := Decode(log.Data)
	if err == nil {
		err = unknownLevel(c, t.knows)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var res Result
	switch {
	case t.halted != nil:
		// Going on without the entry that was not understood would make these tables differ from the others'.
		res = refusal(NewError(CodeUnsupported, "", "tables stopped at an entry from a later version"))
	case CodeOf(err) == CodeUnsupported:
		t.halted = fmt.Errorf("entry %d: %w", log.Index, err)
		res = refusal(err)
	case err != nil:
		res = refusal(err)
	default:
		res = t.apply(log.Index, c)
		t.moves = t.moves.counted(t.counts)
		clear(t.counts)
	}
	if t.halted == nil {
		t.index = log.Index
	}
	res.Index = log.Index
	if res.Code == CodeOK {
		res.Item = -1
	}
	t.publish()
	return res
}

func refusal(err error) Result {
	var e *Error
	if !errors.As(err, &e) {
		e = NewError(CodeInvalid, "", "%v", err)
	}
	return Result{Code: e.Code, Field: e.Field, Item: e.Item, Message: e.Message}
}
