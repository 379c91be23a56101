package proxy

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// Proposer writes a command into the replicated tables and waits until the local ones have it.
type Proposer interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
}

// bindingWorkers is how many batches of bindings are written at the same time. Most of the time of a batch is waiting for the network, the disks and
// its turn, and the disks write the entries that wait together at once.
const bindingWorkers = 12

// What became of a binding, as metrics show it, besides recordFull, recordFailed and recordUnknown.
const (
	bindingCreated     = "created"
	bindingBound       = "bound"
	bindingReplaced    = "replaced"
	bindingKept        = "kept"                       // the device already had one
	bindingStale       = "stale"                      // the device was moved meanwhile
	bindingClusterFull = string(budget.ClusterFull)   // not written: the cluster has its MaxDevices
	bindingOverBudget  = string(budget.NewDeviceRate) // not proposed: too many new devices in this second
)

func bindingResults() []string {
	return []string{
		bindingCreated, bindingBound, bindingReplaced, bindingKept, bindingStale, bindingClusterFull, bindingOverBudget,
		recordFull, recordFailed, recordUnknown,
	}
}

// bindingWriter writes the bindings of accepted devices. Losing one is harmless: the ring leads the device to the same node the next time, and the
// binding is written then. Their order does not matter either. A binding is only written where there is none, or where the old one names a node that
// is gone or draining. So the first of two committed bindings wins on every gateway.
//
// A device whose client identifier was chosen by the broker is different: the ring does not lead it back, so its CONNACK waits for the binding.
type bindingWriter struct {
	batchWriter
	everywhere func(context.Context) // waits until the other gateways have what the local tables have; nil: there are none
	spreading  sync.WaitGroup        // calls of everywhere

	mu      sync.Mutex // guards awaited
	awaited map[fsm.DeviceKey]func()
}

// spreadWait bounds the wait for gateways that are slow to apply a binding.
const spreadWait = 500 * time.Millisecond

func newBindingWriter(p Proposer, log *slog.Logger, results *prometheus.CounterVec) *bindingWriter {
	w := &bindingWriter{batchWriter: newBatchWriter("bindings", p, log, results, bindingWorkers), awaited: map[fsm.DeviceKey]func(){}}
	w.settled = w.tell
	w.command = func(b []record) fsm.Command { return newBind(b, false) }
	w.count = func(_ int, res fsm.Result) {
		o := res.Bind
		for label, n := range map[string]int{
			bindingCreated: o.Created, bindingBound: o.Bound, bindingReplaced: o.Replaced, bindingKept: o.Kept, bindingStale: o.Stale,
			bindingClusterFull: res.Full,
		} {
			results.WithLabelValues(label).Add(float64(n))
		}
	}
	return w
}

// newRuleBindingWriter writes the bindings of devices that a routing rule led to their node. They replace what the policy chose earlier, so they have
// commands of their own.
func newRuleBindingWriter(p Proposer, log *slog.Logger, results *prometheus.CounterVec) *bindingWriter {
	w := newBindingWriter(p, log, results)
	w.command = func(b []record) fsm.Command { return newBind(b, true) }
	return w
}

// shareLog makes batches wait longer in a large fleet. Every gateway stores each command, so with a fixed wait the work
// of a storm would grow with the square of the gateways. A binding that delays a CONNACK keeps the short wait.
func (w *bindingWriter) shareLog(tables *fsm.Tables) {
	w.collectFor = func() time.Duration {
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.awaited) > 0 {
			return batchWait
		}
		return batchWait * time.Duration(min(max(len(tables.Topology().Gateways)/3, 1), 10))
	}
}

// newRecord returns the binding of a device that a node accepted. It has the tenant once all gateways can store that.
func (g *Gateway) newRecord(key fsm.DeviceKey, tenant fsm.Tenant, at Place) record {
	if g.tables.Topology().Features < fsm.FeaturesFourth {
		tenant = fsm.Tenant{}
	}
	return record{fsm.Binding{Key: key, Cluster: at.Cluster, Node: at.Node}, tenant}
}

func newBind(records []record, byRule bool) *fsm.Bind {
	c := &fsm.Bind{Bindings: make([]fsm.Binding, len(records)), ByRule: byRule}
	const size = len(fsm.Tenant{})
	tenants := make([]byte, size*len(records))
	for i, r := range records {
		c.Bindings[i] = r.Binding
		if copy(tenants[i*size:], r.tenant[:]); r.tenant.Known() {
			c.Tenants = tenants
		}
	}
	return c
}

// writerOf returns who writes the binding that follows from a decision.
func (g *Gateway) writerOf(d *route.Decision) *bindingWriter {
	if d.ClusterBy == route.ByRule {
		return g.ruleBinds
	}
	return g.bindings
}

// run writes until ctx ends, then tries once to write the rest.
func (w *bindingWriter) run(ctx context.Context) {
	w.batchWriter.run(ctx)
	w.spreading.Wait()
}

// enqueueAwaited queues a binding, and calls done once the gateways that can be reached know the binding, or when it was given up. It never blocks.
func (w *bindingWriter) enqueueAwaited(r record, done func()) {
	w.mu.Lock()
	w.awaited[r.Key] = done
	w.mu.Unlock()
	if !w.add(r) {
		w.tell([]record{r}, false)
	}
	notify(w.more) // a worker may have begun a longer wait
}

// tell calls the functions that wait for these bindings.
func (w *bindingWriter) tell(bindings []record, written bool) {
	var waiting []func()
	w.mu.Lock()
	for i := 0; i < len(bindings) && len(w.awaited) > 0; i++ {
		if done, ok := w.awaited[bindings[i].Key]; ok {
			delete(w.awaited, bindings[i].Key)
			waiting = append(waiting, done)
		}
	}
	w.mu.Unlock()
	if len(waiting) == 0 {
		return
	}
	if !written || w.everywhere == nil {
		for _, done := range waiting {
			done()
		}
		return
	}
	w.spreading.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), spreadWait)
		defer cancel()
		w.everywhere(ctx)
		for _, done := range waiting {
			done()
		}
	})
}

// IsRecording reports whether the record of a device that connected by then may still be on its way into the tables.
func (g *Gateway) IsRecording(then time.Time) bool {
	now := time.Now()
	return max(g.bindings.queue.age(now), g.ruleBinds.queue.age(now)) >= now.Sub(then)
}
