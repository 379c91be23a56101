package fsm

import (
	"runtime"
	"testing"
)

func measureHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// BenchmarkSessionMemory reports how much more heap a million similar devices take when their sessions are carried.
func BenchmarkSessionMemory(b *testing.B) {
	const devices, batch = 1_000_000, 1000
	connectAll := func(w *world, node NodeName) {
		at := w.place(node)
		for from := 0; from < devices; from += batch {
			bind, notes := &Bind{ByRule: true}, note()
			for i := range batch {
				key := string(fleetKey(nil, from+i))
				bind.Bindings = append(bind.Bindings, Binding{Key: DeviceKey(key), Cluster: at.Cluster, Node: at.Node})
				c := SessionChange{Owner: SessionOwner{Key: DeviceKey(key)}, At: at, Connect: true, Reset: node == "w1"}
				if c.Reset {
					c.Subscribe = []Subscription{{Filter: "devices/" + key + "/cmd", Options: 1}, {Filter: "all/#"}}
				}
				notes.Changes = append(notes.Changes, c)
			}
			if w.must(bind); w.Topology().CarriesSessions() {
				w.applyNoteSessions(notes) // without the encoding, which leaves nothing behind
			}
		}
	}
	measure := func(clusters ...ClusterName) (noted, moved float64) {
		empty := measureHeap()
		w := carrying(b, 0, clusters...)
		defer runtime.KeepAlive(w)
		connectAll(w, "w1")
		noted = (measureHeap() - empty) / devices
		connectAll(w, "e1")
		return noted, (measureHeap() - empty) / devices
	}
	for b.Loop() {
		plain, plainMoved := measure()
		noted, moved := measure("west", "east")
		b.ReportMetric(plain, "B/device-off")
		b.ReportMetric(noted-plain, "more-B/device")
		b.ReportMetric(moved-plainMoved, "more-B/moved-device")
	}
}
