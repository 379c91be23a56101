package fsm

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// settled checks tables after something hostile: sound, and a snapshot of them is readable and comes to the same.
func settled(t *testing.T, tables *Tables) {
	t.Helper()
	sound(t, tables)
	if tables.Status().Halted == nil {
		same(t, tables, restored(t, snapshot(t, tables)))
	}
}

// every is one command of each kind, and more.
func every() []Command { return slices.Concat(golden(), goldenLater(), goldenExpiry(), goldenSecond()) }

// dated is rich on the last day of a binding that was never confirmed.
func dated(tb testing.TB) *world {
	w := rich(tb)
	w.must(&RaiseFeatures{Level: FeaturesFirst})
	w.days(DefaultExpireDays + 1)
	w.must(&Seen{Keys: []DeviceKey{"b"}})
	return w
}

// base returns a maker of equal tables, cheap enough for every input.
func base(f *testing.F) func() *Tables {
	snap, err := dated(f).Snapshot()
	if err != nil {
		f.Fatal(err)
	}
	p := snap.(*pinned)
	return func() *Tables {
		t := New()
		devices, gen := p.devices.pin()
		p.devices.unpin(gen) // which nobody writes
		t.setDevices(devices)
		t.index = p.index
		t.topo.Store(p.topo)
		t.publish()
		return t
	}
}

func FuzzDecode(f *testing.F) {
	for _, c := range every() {
		data, err := Encode(c)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	for _, c := range []Command{
		assign("a", "east"), &RemoveDevices{Keys: []DeviceKey{"a", "b"}}, &RemoveCluster{Name: "gone"},
		&UpdateNodes{Cluster: "west", Remove: []NodeName{"w1"}, Upsert: up("w1", "w9")},
		&Bind{Bindings: []Binding{{Key: "a", Cluster: 1, Node: 1}, {Key: "b", Cluster: 2, Node: 4}}},
		&Expire{Keys: []DeviceKey{"new", "b"}}, &Seen{Keys: []DeviceKey{"new"}}, &AdvanceDay{From: DefaultExpireDays + 1},
	} {
		data, err := Encode(c)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	tablesOf := base(f)
	f.Fuzz(func(t *testing.T, entry []byte) {
		tables := tablesOf()
		before := tables.Status()
		c, err := Decode(entry)
		if (c == nil) == (err == nil) {
			t.Fatalf("decoded to %T, %v", c, err)
		}
		if err == nil {
			_ = c.Validate()
		}
		for i := range uint64(2) {
			res := tables.Apply(&raft.Log{Index: before.Checksum.Index + 1 + i, Type: raft.LogCommand, Data: entry}).(Result)
			if res.Code != CodeOK && i == 0 && tables.Status().Checksum.Sum != before.Checksum.Sum {
				t.Fatalf("refused with %s, and left a trace", res.Code)
			}
			if res.Code != CodeOf(err) && err != nil {
				t.Fatalf("decode says %v, apply %s", err, res.Code)
			}
			settled(t, tables)
		}
	})
}

func FuzzReadSnapshot(f *testing.F) {
	for _, w := range []*world{newWorld(f), populated(f), rich(f), dated(f)} {
		f.Add(snapshot(f, w.Tables))
		var b bytes.Buffer
		out := bufio.NewWriter(&b)
		if err := w.Topology().parts(func(v any) error { return writePart(out, v) }); err != nil {
			f.Fatal(err)
		}
		for _, d := range all(w.Tables, DeviceFilter{}, 10) {
			r, _ := w.devices.get(d.Key)
			out.WriteByte(byte(len(d.Key)))
			out.Write(r.append(nil))
			out.WriteString(string(d.Key))
		}
		out.WriteByte(0)
		if err := out.Flush(); err != nil {
			f.Fatal(err)
		}
		f.Add(b.Bytes())
	}
	tablesOf := base(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		// As a file: its checksums stop almost everything.
		tables := tablesOf()
		before := tables.Status()
		if err := tables.Restore(nopCloser(data)); err != nil && tables.Status() != before {
			t.Fatalf("refused, and changed the tables: %v", err)
		}
		settled(t, tables)

		// As what stands behind the header of a file whose checksums are right.
		b := bufio.NewReader(bytes.NewReader(data))
		topo, err := readTopology(func(v any) error { return readPart(b, v) })
		if err != nil {
			return
		}
		p := &pinned{index: 1 << 20, topo: topo, devices: newDeviceTable(hashKeyOf(topo.Settings.Secret))}
		if topo.Index > p.index || p.readRows(b, math.MaxInt, nil) != nil {
			return
		}
		s := &sink{room: -1}
		if err := p.write(s); err != nil {
			t.Fatalf("write what was read: %v", err)
		}
		tables = restored(t, s.Bytes())
		settled(t, tables)
		// As a backup of another cluster of gateways.
		var moved bytes.Buffer
		_, err = Rebase{Onto: tablesOf().Topology(), Index: p.index + 1, OtherCluster: true}.Copy(bytes.NewReader(s.Bytes()), &moved)
		if err == nil {
			settled(t, restored(t, moved.Bytes()))
		} else if !errors.As(err, new(*Error)) {
			t.Fatal(err)
		}
		w := &world{Tables: tables, tb: t, index: p.index}
		for _, c := range every() {
			if res := w.do(c); res.Err() != nil && !errors.As(res.Err(), new(*Error)) {
				t.Fatal(res.Err())
			}
		}
		settled(t, w.Tables)
	})
}

// FuzzTable reads changes from bytes: two for a key and what becomes of it. A pin is taken somewhere in the middle.
func FuzzTable(f *testing.F) {
	f.Add([]byte("a0a1a2b0b9c0c1c2"), uint8(3))
	f.Add(bytes.Repeat([]byte{1, 2, 3, 4, 5, 6, 7}, 600), uint8(100))
	all := make([]byte, 0, 1<<10)
	for i := range 1 << 9 {
		all = append(all, byte(i), byte(i>>1))
	}
	f.Add(all, uint8(200))
	f.Fuzz(func(t *testing.T, ops []byte, pinAt uint8) {
		d, want := newDeviceTable(hashKey{}), map[DeviceKey]row{}
		var fork *deviceTable
		var then map[DeviceKey]row
		for i := 0; i+1 < len(ops) && i < 2048; i += 2 {
			if i/2 == int(pinAt) {
				fork, _ = d.pin()
				then = maps.Clone(want)
			}
			// All in one shard: one byte of the op says which of the keys of that shard.
			key := shardKeys()[int(ops[i])|int(ops[i+1]&1)<<8]
			if op := ops[i+1]; op&0x0e == 0 {
				d.remove(key)
				delete(want, key)
			} else {
				r := row{cluster: ClusterID(op >> 6), version: 1 << (op >> 2 & 31), binding: NodeID(op)}
				if op&2 != 0 {
					r.pin = NodeID(op)
				}
				d.put(key, r)
				want[key] = r
			}
		}
		agrees(t, d, want)
		if fork != nil {
			agrees(t, fork, then)
		}
	})
}

// shardKeys are 512 keys of one shard under the fixed key, of many lengths.
var shardKeys = sync.OnceValue(func() (keys []DeviceKey) {
	for i := 0; len(keys) < 512; i++ {
		key := fmt.Sprintf("%d-%s", i, strings.Repeat("k", i%50))
		if (hashKey{}).of([]byte(key))>>shardShift == 7 {
			keys = append(keys, DeviceKey(key))
		}
	}
	return keys
})
