package proxy

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestBatchesAreBoundedByBytes gives the writer the longest keys that there are: no command is larger than it may be, and nothing is lost.
func TestBatchesAreBoundedByBytes(t *testing.T) {
	p := &scriptedProposer{answer: func(_ int, b *fsm.Bind) (fsm.Result, error) {
		return fsm.Result{Bind: fsm.Outcome{Created: len(b.Bindings)}}, nil
	}}
	w, start, count := waiting(t, p)
	const n = 3000
	for i := range n { // all of it before the writer runs, so that no batch is written half full for want of records
		w.enqueue(fsm.DeviceKey(fmt.Sprintf("%0*d", fsm.MaxKeyBytes, i)), Place{Cluster: 1<<32 - 1, Node: 1<<32 - 1})
	}
	start()
	eventually(t, "all written", func() bool { return count(bindingCreated) == n })
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range p.batches {
		entry, err := fsm.Encode(b)
		if err != nil || len(entry) > batchBytes {
			t.Errorf("a command of %d bytes: %v", len(entry), err)
		}
	}
	if most := n/(batchBytes/(fsm.MaxKeyBytes+recordBytes)) + 1; len(p.batches) > most {
		t.Errorf("%d batches, want at most %d", len(p.batches), most)
	}
}

// TestQueueIsBoundedByBytes fills the queue with the longest keys.
func TestQueueIsBoundedByBytes(t *testing.T) {
	w, _, count := stuckWriter(t)
	key := func(i int) fsm.DeviceKey { return fsm.DeviceKey(fmt.Sprintf("%0*d", fsm.MaxKeyBytes, i)) }
	const room = queueBytes / (fsm.MaxKeyBytes + recordBytes)
	for i := range room + 5 {
		w.enqueue(key(i), Place{Cluster: 1, Node: 1})
	}
	if w.depth() != room || count(recordFull) != 5 {
		t.Errorf("%d queued, want %d; %d dropped", w.depth(), room, count(recordFull))
	}
}

// stuckWriter is a running writer all of whose flights wait until the test ends.
func stuckWriter(t *testing.T) (*bindingWriter, *scriptedProposer, func(string) int) {
	hold := make(chan struct{})
	p := &scriptedProposer{answer: func(_ int, b *fsm.Bind) (fsm.Result, error) {
		<-hold
		return fsm.Result{Bind: fsm.Outcome{Kept: len(b.Bindings)}}, nil
	}}
	w, _, count := writing(t, p)
	t.Cleanup(func() { close(hold) })
	for i := range bindingWorkers {
		w.enqueue(fsm.DeviceKey(fmt.Sprint("in flight ", i)), Place{Cluster: 1, Node: 1})
		eventually(t, "a flight to be stuck", func() bool { return p.calls() == i+1 })
	}
	return w, p, count
}

// TestSeveralBatchesAreInFlight sees that one slow batch does not hold the others up, and that no more are under way than there should be.
func TestSeveralBatchesAreInFlight(t *testing.T) {
	var flying, most atomic.Int64
	first := make(chan struct{})
	p := &scriptedProposer{answer: func(call int, b *fsm.Bind) (fsm.Result, error) {
		n := flying.Add(1)
		for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
		}
		if call == 1 {
			<-first
		}
		flying.Add(-1)
		return fsm.Result{Bind: fsm.Outcome{Created: len(b.Bindings)}}, nil
	}}
	w, _, count := writing(t, p)
	const n = 20 * batchRecords
	for i := range n {
		w.enqueue(fsm.DeviceKey(fmt.Sprint(i)), Place{Cluster: 1, Node: 1})
	}
	eventually(t, "all others", func() bool { return count(bindingCreated) >= n-batchRecords })
	if w.queue.age(time.Now()) == 0 {
		t.Error("nothing is being written")
	}
	close(first)
	eventually(t, "all", func() bool { return count(bindingCreated) == n })
	if m := most.Load(); m < 2 || m > bindingWorkers {
		t.Errorf("%d batches at a time", m)
	}
	eventually(t, "no age", func() bool { return w.queue.age(time.Now()) == 0 })
}

// TestAgeIsThatOfTheOldest looks at the age with everything stuck.
func TestAgeIsThatOfTheOldest(t *testing.T) {
	w, _, _ := stuckWriter(t)
	now := time.Now()
	if age := w.queue.age(now.Add(time.Hour)); age < time.Hour || age > time.Hour+patience {
		t.Errorf("age %s", age)
	}
}

// TestPutBack returns a batch to the queue: younger records win, and what comes back is the oldest.
func TestPutBack(t *testing.T) {
	w := newBindingWriter(nil, discardLog(), nil)
	for _, key := range []fsm.DeviceKey{"a", "b"} {
		w.enqueue(key, Place{Cluster: 1, Node: 1})
	}
	b, _, _ := w.queue.take(time.Now(), 0)
	w.enqueue("b", Place{Cluster: 1, Node: 2})
	w.enqueue("c", Place{Cluster: 1, Node: 2})
	w.queue.putBack(b)
	var got []string
	for {
		b, _, _ := w.queue.take(time.Now(), 0)
		if b == nil {
			break
		}
		for _, r := range b.records {
			got = append(got, fmt.Sprintf("%s%d", r.Key, r.Node))
		}
		w.queue.release(b)
	}
	if s := strings.Join(got, " "); s != "a1 b2 c2" {
		t.Errorf("queue %q", s)
	}
	if w.queue.bytes != 0 || w.depth() != 0 || w.queue.age(time.Now()) != 0 {
		t.Errorf("%d bytes and %d records are left", w.queue.bytes, w.depth())
	}
}

// TestOrderOfBindingsDoesNotMatter applies two bindings of one device, to two nodes that had both accepted it, in either order: the first one that
// is committed wins, unless its node is gone or draining by then, and the late one changes nothing else.
func TestOrderOfBindingsDoesNotMatter(t *testing.T) {
	for _, tc := range []struct {
		name    string
		between func(*tables.Tables)
		want    string // for older first, then for younger first
	}{
		{"both there", func(*tables.Tables) {}, "n1 n2"},
		{"older drains", func(tb *tables.Tables) { tb.Write(&fsm.SetNode{Cluster: "west", Node: "n1", Draining: true}) }, "n2 n2"},
		{"older gone", func(tb *tables.Tables) { tb.Write(&fsm.UpdateNodes{Cluster: "west", Remove: []fsm.NodeName{"n1"}}) }, "n2 n2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var got []string
			for _, youngerFirst := range []bool{false, true} {
				tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
				tb.AddCluster("west", 1, tables.Up("n1", "h:1"), tables.Up("n2", "h:2"))
				c := tb.Topology().Cluster("west")
				names := map[fsm.NodeID]string{tb.FindNode("west", "n1").ID: "n1", tb.FindNode("west", "n2").ID: "n2"}
				order := []fsm.Binding{{Key: "d", Cluster: c.ID, Node: tb.FindNode("west", "n1").ID}, {Key: "d", Cluster: c.ID, Node: tb.FindNode("west", "n2").ID}}
				if youngerFirst {
					order[0], order[1] = order[1], order[0]
				}
				tb.Write(&fsm.Bind{Bindings: order[:1]})
				tc.between(tb)
				tb.Write(&fsm.Bind{Bindings: order[1:]})
				d, _ := tb.Device("d")
				got = append(got, names[d.Binding])
			}
			if s := strings.Join(got, " "); s != tc.want {
				t.Errorf("bound to %q, want %q", s, tc.want)
			}
		})
	}
}

// BenchmarkEnqueue is what the loops pay for a binding, from as many goroutines as there are processors, with the writer taking away what comes.
func BenchmarkEnqueue(b *testing.B) {
	w := newBindingWriter(nil, discardLog(), nil)
	keys := make([]fsm.DeviceKey, 1<<16)
	for i := range keys {
		keys[i] = fsm.DeviceKey(fmt.Sprintf("plant-%08d-device-m041", i))
	}
	var next atomic.Int64
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			i := next.Add(1)
			w.enqueue(keys[i%int64(len(keys))], Place{Cluster: 1, Node: 1})
			if i%batchRecords == 0 {
				if taken, _, _ := w.queue.take(time.Now(), 0); taken != nil {
					w.queue.release(taken)
				}
			}
		}
	})
}
