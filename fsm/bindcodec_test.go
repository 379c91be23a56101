package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// numbers are those at which the heads of CBOR change their length.
var numbers = []uint32{0, 1, 23, 24, 255, 256, math.MaxUint16, math.MaxUint16 + 1, math.MaxUint32}

// someBind is a valid Bind with keys and ids of all lengths.
func someBind(rng *rand.Rand, most int) *Bind {
	c := &Bind{}
	for range 1 + rng.IntN(most) {
		key := strings.Repeat("k", 1+rng.IntN(MaxKeyBytes))
		if rng.IntN(3) == 0 {
			key = strings.Repeat("é", 1+rng.IntN(MaxKeyBytes/2))
		}
		c.Bindings = append(c.Bindings, Binding{
			Key: DeviceKey(key), Cluster: ClusterID(numbers[rng.IntN(len(numbers))]), Node: NodeID(numbers[rng.IntN(len(numbers))]),
		})
	}
	if rng.IntN(2) == 0 {
		for range tenantBytes * len(c.Bindings) {
			c.Tenants = append(c.Tenants, byte(rng.Uint32()))
		}
	}
	return c
}

// TestBindCodec holds the codec of Bind against the general one: the same bytes out, the same command in.
func TestBindCodec(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		c := someBind(rng, 300)
		entry, err := Encode(c)
		if err != nil {
			t.Fatal(err)
		}
		body, err := encMode.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(entry[envelopeBytes:], body) || entry[0] != envelopeVersion || Kind(binary.BigEndian.Uint16(entry[1:])) != KindBind {
			t.Fatalf("%d bindings are encoded in other bytes", len(c.Bindings))
		}
		got, ok := decodeBind(body)
		if !ok || !slices.Equal(got.Bindings, c.Bindings) || !slices.Equal(got.Tenants, c.Tenants) {
			t.Fatalf("%d bindings come back as others, %v", len(c.Bindings), ok)
		}
	}
}

// sameBind checks that what decodeBind takes is what the general decoder makes of it.
func sameBind(t *testing.T, body []byte) (taken bool) {
	t.Helper()
	got, ok := decodeBind(body)
	if !ok {
		return false
	}
	var want Bind
	if err := decMode.Unmarshal(body, &want); err != nil {
		t.Fatalf("%x is taken for a Bind: %v", body, err)
	}
	if !slices.Equal(got.Bindings, want.Bindings) || !slices.Equal(got.Tenants, want.Tenants) {
		t.Fatalf("%x is read as %+v, not %+v", body, got.Bindings, want.Bindings)
	}
	return true
}

// TestDamagedBind changes and cuts every byte: what the codec of Bind takes is what the general one makes of it.
func TestDamagedBind(t *testing.T) {
	body, err := encMode.Marshal(&Bind{Bindings: []Binding{{Key: "a", Cluster: 1, Node: 24}, {Key: "éé", Cluster: math.MaxUint32, Node: 300}}})
	if err != nil {
		t.Fatal(err)
	}
	if !sameBind(t, body) || sameBind(t, append(slices.Clone(body), 0)) {
		t.Fatal("the body is not taken, or with one byte more")
	}
	taken := 0
	for at := range body {
		if sameBind(t, body[:at]) {
			t.Errorf("the first %d bytes are taken", at)
		}
		for v := range 256 {
			b := slices.Clone(body)
			if b[at] = byte(v); sameBind(t, b) {
				taken++
			}
		}
	}
	if taken < 2*len(body) { // other letters in keys, other ids
		t.Errorf("only %d of the changed ones are taken", taken)
	}
	for name, b := range map[string][]byte{
		"length that is not there":    {0xa1, 1, 0x9a, 0xff, 0xff, 0xff, 0xff, 0x83},
		"key longer than the body":    {0xa1, 1, 0x81, 0x83, 0x7a, 0xff, 0xff, 0xff, 0xff, 'a', 1, 1},
		"length of eight bytes":       {0xa1, 1, 0x9b, 0, 0, 0, 0, 0, 0, 0, 1, 0x83, 0x61, 'a', 1, 1},
		"indefinite length":           {0xa1, 1, 0x9f, 0x83, 0x61, 'a', 1, 1, 0xff},
		"id of eight bytes":           {0xa1, 1, 0x81, 0x83, 0x61, 'a', 0x1b, 0, 0, 0, 1, 0, 0, 0, 0, 1},
		"key that is not UTF-8":       {0xa1, 1, 0x81, 0x83, 0x61, 0xff, 1, 1},
		"field of a later version":    {0xa2, 1, 0x81, 0x83, 0x61, 'a', 1, 1, 2, 1},
		"two elements":                {0xa1, 1, 0x81, 0x82, 0x61, 'a', 1},
		"key as bytes":                {0xa1, 1, 0x81, 0x83, 0x41, 'a', 1, 1},
		"more than a list may have":   append([]byte{0xa1, 1, 0x9a, 0, 1, 0, 1}, bytes.Repeat([]byte{0x83, 0x60, 1, 1}, maxArrayElements+1)...),
		"nothing":                     {},
		"list that is null":           {0xa1, 1, 0xf6},
		"negative id":                 {0xa1, 1, 0x81, 0x83, 0x61, 'a', 0x20, 1},
		"number of bindings as bytes": {0xa1, 1, 0x41, 1},
	} {
		if sameBind(t, b) {
			t.Errorf("%s: taken", name)
		}
	}
	if !sameBind(t, []byte{0xa1, 1, 0x98, 1, 0x83, 0x78, 1, 'a', 0x18, 1, 0x19, 0, 1}) {
		t.Error("numbers in longer forms are not taken, though the general decoder takes them")
	}
}

// FuzzDecodeBind looks for a body that the two decoders read differently.
func FuzzDecodeBind(f *testing.F) {
	rng := rand.New(rand.NewPCG(3, 4))
	for range 5 {
		body, err := encMode.Marshal(someBind(rng, 3))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) { sameBind(t, body) })
}

// TestTablesKeepNoEntry applies a Bind, whose keys are in the entry's memory, and writes over the entry.
func TestTablesKeepNoEntry(t *testing.T) {
	w := populated(t)
	c := &Bind{}
	for i := range 300 {
		c.Bindings = append(c.Bindings, Binding{Key: DeviceKey(fmt.Sprint("device-", i)), Cluster: w.cluster("west"), Node: w.node("west", "w1").ID})
	}
	entry, err := Encode(c)
	if err != nil {
		t.Fatal(err)
	}
	if res := w.entry(entry); res.Bind.Created != 300 {
		t.Fatalf("%+v", res)
	}
	for i := range entry {
		entry[i] = '!'
	}
	sound(t, w.Tables)
	for _, b := range c.Bindings {
		if d := w.device(b.Key); d.Binding != b.Node {
			t.Fatalf("%q is bound to %d", b.Key, d.Binding)
		}
	}
}

// TestBindTogetherAsAlone: a batch does what its bindings do one by one, those that meet a device of the same batch included, whether in one group of
// what is fetched together or in two.
func TestBindTogetherAsAlone(t *testing.T) {
	together, alone := populated(t), populated(t)
	at := func(i int) Binding {
		return Binding{
			Key: DeviceKey(fmt.Sprint("device-", i%(2*warmGroup+7))), Cluster: together.cluster("west"), Node: together.node("west", "w1").ID + NodeID(i%2),
		}
	}
	batch := &Bind{}
	var want Outcome
	for i := range 5 * warmGroup {
		batch.Bindings = append(batch.Bindings, at(i))
		o := alone.bind(at(i).Key, at(i).Cluster, at(i).Node)
		want.Created, want.Bound, want.Replaced, want.Kept, want.Stale =
			want.Created+o.Created, want.Bound+o.Bound, want.Replaced+o.Replaced, want.Kept+o.Kept, want.Stale+o.Stale
	}
	if got := together.must(batch).Bind; got != want || want.Created == 0 || want.Kept == 0 {
		t.Fatalf("%+v together, %+v alone", got, want)
	}
	sound(t, together.Tables)
	for i := range 5 * warmGroup {
		a, b := together.device(at(i).Key), alone.device(at(i).Key)
		if a.Binding != b.Binding || a.Cluster != b.Cluster {
			t.Fatalf("%+v together, %+v alone", a, b)
		}
	}
}
