package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

func (w *world) wantSets(want int) {
	w.tb.Helper()
	if sets, _ := w.CountSubscriptionSets(); sets != want {
		w.tb.Fatalf("%d sets, want %d", sets, want)
	}
}

// connectSerials gives devices d0, d1, ... topics with a serial number that is not their key.
func (w *world) connectSerials(serials ...string) {
	for i, serial := range serials {
		w.must(w.connect(DeviceKey(fmt.Sprint("d", i)), "w1", "fw/model-7/#", "sn/"+serial+"/cmd", "sn/"+serial+"/set"))
	}
}

func TestSerialsShareOneSet(t *testing.T) {
	serials := []string{"100", "SN-4711", "0a:1b:2c:3d:4e:5f", "123e4567-e89b-12d3-a456-426614174000", "QwErty"}
	for _, upgraded := range []bool{false, true} {
		w := carrying(t, len(serials), "west")
		if upgraded {
			w.connectSerials(serials...)
			w.wantSets(len(serials))
		}
		other := w.reborn() // keeps its rows in another order
		w.must(&RaiseFeatures{Level: Level7})
		if other.must(&RaiseFeatures{Level: Level7}); other.Status().Checksum != w.Status().Checksum {
			t.Fatal("two gateways differ after the upgrade")
		}
		if !upgraded {
			w.connectSerials(serials...)
		}
		w.wantSets(1)
		for i, serial := range serials {
			key := DeviceKey(fmt.Sprint("d", i))
			w.unchanged(w.subscribe(key, "w1", "sn/"+serial+"/cmd"))
			w.wantSubscriptions(key, fmt.Sprintf("fw/model-7/#:1 sn/%s/cmd:1 sn/%[1]s/set:1", serial))
		}
		w.must(w.unsubscribe("d0", "w1", "sn/100/cmd", "sn/101/set"), w.subscribe("d0", "w1", "sn/099/set"))
		w.wantSubscriptions("d0", "fw/model-7/#:1 sn/099/set:1 sn/100/set:1")
	}
}

func FuzzSerials(f *testing.F) {
	f.Add("a/123/123 123 /+/AB1/ $SYS/v1", "\x03ab")
	f.Add(strings.Repeat("123/", 300)+" "+strings.Repeat("7", maxSerialBytes+1), "\xff\x80")
	f.Fuzz(func(t *testing.T, filters, damaged string) {
		var c SessionChange
		for filter := range strings.FieldsSeq(strings.ToValidUTF8(filters, "")) {
			c.Subscribe = append(c.Subscribe, Subscription{Filter: filter, Options: 1, ID: 300})
		}
		set, bounded := subscriptionSet("").change(&c)
		shared, own := set.takeSerials()
		if shared.withSerials(own) != set || len(own) > maxSerialsSize || bounded && set != "" && !shared.isWellFormed() {
			t.Errorf("%q became %q and %q", set, shared, own)
		}
		shared.withSerials(serials(damaged))
	})
}

func TestFullTableKeepsOrdinaryDevices(t *testing.T) {
	w := learning(t, 3, "west")
	filtersOf := func(key, serial string) (filters []string) {
		for i := range 40 {
			filters = append(filters, fmt.Sprintf("devices/%s/%s/%02d", key, serial, i))
		}
		return filters
	}
	w.must(w.connect("d0", "w1", filtersOf("d0", "SN-0")...))
	for i := 0; !w.SubscriptionSetsFull(); i++ {
		key := DeviceKey(fmt.Sprint("k", i))
		w.must(assign(key, "west"), w.connect(key, "w1", fmt.Sprint(strings.Repeat("x", 32000), i)))
	}
	if res := w.must(w.connect("d2", "w1", "new")); res.Full != 1 {
		t.Errorf("a full table took a new filter: %+v", res)
	}
	filters := filtersOf("d1", "SN-1")
	w.must(w.connect("d1", "w1", filters[39]))
	for _, filter := range filters[:39] {
		w.must(w.subscribe("d1", "w1", filter))
	}
	w.wantSubscriptions("d1", strings.Join(filters, ":1 ")+":1")
}

// BenchmarkSerials reports the cost of devices with a serial number of 12 bytes in three filters. Run it with
// -benchtime 1000000x.
func BenchmarkSerials(b *testing.B) {
	const batch = 1000
	w := learning(b, 0, "west")
	at := w.place("w1")
	var bind Bind
	for i := range b.N {
		bind.Bindings = append(bind.Bindings, Binding{Key: DeviceKey(fleetKey(nil, i)), Cluster: at.Cluster, Node: at.Node})
		if len(bind.Bindings) == batch || i == b.N-1 {
			w.must(&bind)
			bind.Bindings = nil
		}
	}
	before, notes := measureHeap(), note()
	b.ResetTimer()
	for i := range b.N {
		sn := fmt.Sprintf("devices/SN%010d/", i)
		c := w.connect(DeviceKey(fleetKey(nil, i)), "w1", sn+"cmd", sn+"config", sn+"ota/#", "all/#")
		if notes.Changes = append(notes.Changes, c.Changes...); len(notes.Changes) == batch || i == b.N-1 {
			if res := w.applyNoteSessions(notes); res.Full > 0 {
				b.Fatalf("no room for device %d", i)
			}
			notes.Changes = nil
		}
	}
	b.StopTimer()
	b.ReportMetric((measureHeap()-before)/float64(b.N), "more-B/device")
	var file bytes.Buffer
	if err := (&pinned{index: w.index, topo: w.Topology(), devices: w.devices}).write(&file); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(file.Len())/float64(b.N), "snapshot-B/device")
}
