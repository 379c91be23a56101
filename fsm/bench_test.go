package fsm

import (
	"errors"
	"flag"
	"fmt"
	"iter"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// devices is how many devices the benchmarks work with: -fsm.devices=10000000 for the figures in docs/development/benchmarks.md.
var devices = flag.Int("fsm.devices", 1_000_000, "number of devices in the benchmarks of the tables")

// fleetKey is 24 bytes that come in no order, like the serial numbers of a real fleet.
func fleetKey(dst []byte, i int) []byte {
	return fmt.Appendf(dst, "dev-%020d", uint64(i)*0x9e3779b97f4a7c15)
}

// fleetEntries are the log entries that bind devices from to from+n, 1 024 at a time.
func fleetEntries(tb testing.TB, from, n int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for i := from; i < from+n; {
			c := &Bind{}
			for ; i < from+n && len(c.Bindings) < 1024; i++ {
				c.Bindings = append(c.Bindings, Binding{Key: DeviceKey(fleetKey(nil, i)), Cluster: 1, Node: NodeID(1 + i%3)})
				facts := TenantFacts{Username: fmt.Sprint("user-", i), Source: netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})}
				tenant := facts.Tenant(nil)
				c.Tenants = append(c.Tenants, tenant[:]...)
			}
			data, err := Encode(c)
			if err != nil {
				tb.Fatal(err)
			}
			if !yield(data) {
				return
			}
		}
	}
}

// filled has a fleet of bound devices.
func filled(tb testing.TB) *world {
	w := populated(tb)
	for e := range fleetEntries(tb, 0, *devices) {
		w.entry(e)
	}
	if got := w.Status().Devices; got != *devices+3 {
		tb.Fatalf("%d devices", got)
	}
	return w
}

// BenchmarkLookup finds devices, alone and beside a writer at full speed. ns/op is the mean, the metrics are of single lookups, one in sixteen, with the
// cost of reading the clock in them.
func BenchmarkLookup(b *testing.B) {
	w := filled(b)
	keys := make([][]byte, 1<<20)
	for i := range keys {
		keys[i] = fleetKey(nil, i*7919%*devices)
	}
	rewrite := slices.Collect(fleetEntries(b, 0, 64<<10))
	for _, bench := range []struct {
		name  string
		write func(i int)
	}{
		{"alone", nil},
		{"beside-bindings-kept", func(i int) { w.entry(rewrite[i%len(rewrite)]) }},
		{"beside-records-written", func(i int) {
			w.mu.Lock()
			defer w.mu.Unlock()
			for j := range 1024 { // as Apply does, without what decoding costs
				key := DeviceKey(keys[(i*1024+j)%len(keys)])
				r, _ := w.devices.get(key)
				r.version++
				w.devices.put(key, r)
			}
			w.publish()
		}},
	} {
		b.Run(bench.name, func(b *testing.B) {
			done := make(chan struct{})
			var writer sync.WaitGroup
			written := 0
			if bench.write != nil {
				writer.Go(func() {
					for ; ; written++ {
						select {
						case <-done:
							return
						default:
							bench.write(written)
						}
					}
				})
			}
			took := make([]time.Duration, 0, 1<<20)
			b.ReportAllocs()
			i, missing := 0, 0
			for b.Loop() {
				sample := i&15 == 0 && len(took) < cap(took)
				var start time.Time
				if sample {
					start = time.Now()
				}
				if _, ok := w.Lookup(keys[i*31&(len(keys)-1)]); !ok {
					missing++
				}
				if sample {
					took = append(took, time.Since(start))
				}
				i++
			}
			close(done)
			writer.Wait()
			if missing > 0 {
				b.Fatalf("%d lookups missed", missing)
			}
			slices.Sort(took)
			for _, q := range []struct {
				name string
				of   int
			}{{"p50-ns", 500}, {"p99-ns", 990}, {"p99.9-ns", 999}} {
				b.ReportMetric(float64(took[len(took)*q.of/1000]), q.name)
			}
			b.ReportMetric(float64(written)*1024/b.Elapsed().Seconds(), "written/s")
		})
	}
}

// BenchmarkBind applies batches of 1 024: new devices in a growing table, and bindings that are there already in a full one. longest-ms is how
// long the longest batch held the tables' lock, decoding included.
func BenchmarkBind(b *testing.B) {
	run := func(b *testing.B, w func() *world) {
		b.ReportAllocs()
		var longest, spent time.Duration
		batches := 0
		for b.Loop() {
			b.StopTimer()
			w := w()
			for e := range fleetEntries(b, 0, *devices) {
				start := time.Now()
				b.StartTimer()
				w.entry(e)
				b.StopTimer()
				took := time.Since(start)
				longest, spent, batches = max(longest, took), spent+took, batches+1
			}
			b.StartTimer()
		}
		b.ReportMetric(float64(batches)*1024/spent.Seconds(), "bindings/s")
		b.ReportMetric(float64(longest.Microseconds())/1000, "longest-ms")
	}
	b.Run("new", func(b *testing.B) { run(b, func() *world { return populated(b) }) })
	b.Run("kept", func(b *testing.B) {
		w := filled(b)
		run(b, func() *world { return w })
	})
}

// BenchmarkBatch is the longest that one command can hold the tables' lock: MaxBatch assignments, decoding included.
func BenchmarkBatch(b *testing.B) {
	w := filled(b)
	i := 0
	for b.Loop() {
		b.StopTimer()
		c := &PutDevices{}
		for range MaxBatch {
			c.Changes = append(c.Changes, DeviceChange{Key: DeviceKey(fleetKey(nil, i%*devices)), Cluster: ptr(ClusterName("east"))})
			i++
		}
		data, err := Encode(c)
		if err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		if res := w.entry(data); res.Err() != nil {
			b.Fatal(res.Err())
		}
	}
}

// BenchmarkSnapshot reports how long Apply stands still for a snapshot, how long the first batch behind it takes, which copies the pages that the
// snapshot holds, and what writing and restoring takes.
func BenchmarkSnapshot(b *testing.B) {
	b.Run("pause", func(b *testing.B) {
		w := filled(b)
		b.ReportAllocs()
		for b.Loop() {
			snap, err := w.Snapshot()
			if err != nil {
				b.Fatal(err)
			}
			snap.Release()
		}
	})
	b.Run("batch-behind", func(b *testing.B) {
		w := filled(b)
		entries := slices.Collect(fleetEntries(b, *devices, 256*1024))
		var took []time.Duration
		i := 0
		for b.Loop() {
			b.StopTimer()
			snap, err := w.Snapshot()
			if err != nil {
				b.Fatal(err)
			}
			start := time.Now()
			b.StartTimer()
			w.entry(entries[i%len(entries)])
			b.StopTimer()
			took = append(took, time.Since(start))
			snap.Release()
			i++
			b.StartTimer()
		}
		b.ReportMetric(float64(slices.Max(took).Microseconds())/1000, "longest-ms")
	})
	b.Run("write", func(b *testing.B) {
		w := filled(b)
		size := 0
		for b.Loop() {
			snap, err := w.Snapshot()
			if err != nil {
				b.Fatal(err)
			}
			s := &countingSink{}
			if err := snap.Persist(s); err != nil {
				b.Fatal(err)
			}
			snap.Release()
			size = s.n
		}
		b.ReportMetric(float64(size)/float64(*devices), "file-B/device")
		b.ReportMetric(float64(b.N)*float64(*devices)/b.Elapsed().Seconds(), "devices/s")
	})
	b.Run("restore", func(b *testing.B) {
		data := snapshot(b, filled(b).Tables)
		t := New()
		for b.Loop() {
			if err := t.Restore(nopCloser(data)); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(b.N)*float64(*devices)/b.Elapsed().Seconds(), "devices/s")
	})
}

type countingSink struct{ n int }

func (s *countingSink) Write(b []byte) (int, error) { s.n += len(b); return len(b), nil }
func (s *countingSink) ID() string                  { return "nowhere" }
func (s *countingSink) Close() error                { return nil }
func (s *countingSink) Cancel() error               { return nil }

var _ raft.SnapshotSink = (*countingSink)(nil)

// BenchmarkMemory reports what a device costs in a process of its own that has nothing else: live heap, and the whole process as the kernel counts it (resident
// anonymous memory, no collection forced), settled and at its peak, after binding the fleet, after restoring it from a file into empty tables, and after
// restoring it a second time, while the tables of the first are there.
func BenchmarkMemory(b *testing.B) {
	path := filepath.Join(b.TempDir(), "snapshot")
	for _, what := range []string{"bound", "restored", "restored-twice"} {
		b.Run(what, func(b *testing.B) {
			for b.Loop() {
				c := exec.Command(os.Args[0], "-test.run=^$", fmt.Sprintf("-fsm.devices=%d", *devices))
				c.Env = append(os.Environ(), memoryVariable+"="+what, memoryVariable+"_FILE="+path)
				out, err := c.CombinedOutput()
				if err != nil {
					b.Fatalf("%v\n%s", err, out)
				}
				var heap, rss, peak, objects float64
				if _, err := fmt.Sscan(string(out), &heap, &rss, &peak, &objects); err != nil {
					b.Fatalf("%v: %s", err, out)
				}
				n := float64(*devices)
				b.ReportMetric(heap/n, "heap-B/device")
				b.ReportMetric(rss/n, "process-B/device")
				b.ReportMetric(peak/n, "peak-B/device")
				b.ReportMetric(objects/n, "objects/device")
			}
		})
	}
}

// memoryVariable makes of the test binary the process that BenchmarkMemory measures.
const memoryVariable = "FSM_MEMORY"

// measureMemory makes tables as BenchmarkMemory asks for them and prints live heap, resident memory and its peak in bytes, and the objects in the heap.
func measureMemory(tb testing.TB, what, path string) {
	restore := func(t *Tables) {
		f, err := os.Open(path)
		if err == nil {
			err = t.Restore(f)
		}
		if err != nil {
			tb.Fatal(err)
		}
	}
	t := New()
	switch what {
	case "bound":
		t = filled(tb).Tables
		f, err := os.Create(path)
		if err != nil {
			tb.Fatal(err)
		}
		defer saveTo(tb, t, f)
	case "restored":
		restore(t)
	case "restored-twice":
		restore(t)
		restore(t)
	}
	rss, peak := resident(tb)
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	fmt.Println(m.HeapAlloc, rss, peak, m.HeapObjects)
	runtime.KeepAlive(t)
}

func saveTo(tb testing.TB, t *Tables, f *os.File) {
	snap, err := t.Snapshot()
	if err != nil {
		tb.Fatal(err)
	}
	if err := errors.Join(snap.(*pinned).write(f), f.Close()); err != nil {
		tb.Fatal(err)
	}
}

// resident returns the process's anonymous resident memory and the peak of all its resident memory, in bytes.
func resident(tb testing.TB) (now, peak int64) {
	text, err := os.ReadFile("/proc/self/status")
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		kib, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64)
		switch name {
		case "RssAnon":
			now = kib << 10
		case "VmHWM":
			peak = kib << 10
		}
	}
	return now, peak
}

// BenchmarkDevices lists a page that no row belongs to: the most work of one listing.
func BenchmarkDevices(b *testing.B) {
	w := filled(b)
	for b.Loop() {
		w.Devices("", 1, DeviceFilter{Blocked: ptr(true), Prefix: "dev-"})
	}
}
