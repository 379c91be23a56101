package fsm

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestSharedWritesBehaveLikeAMap(t *testing.T) {
	w, model, random := newSharingWorld(t), map[string]uint32{}, rand.New(rand.NewPCG(1, 2))
	w.must(shareTopic("#"))
	read := func(topo *Topology) map[string]uint32 {
		found, writes := map[string]uint32{}, topo.SharedTopics[0].Writes
		for _, write := range writes {
			found[write.Topic] = writes.Find(write.Topic).Sum
		}
		return found
	}
	for sum := range uint32(200) {
		note, earlier, before := &NoteSharedTopic{ID: 1}, w.Topology(), maps.Clone(model)
		for _, topic := range strings.Fields("a b c d e") {
			switch random.IntN(3) {
			case 0:
				note.Writes, model[topic] = append(note.Writes, &SharedWrite{Topic: topic, Sum: sum}), sum
			case 1:
				note.Settled = append(note.Settled, topic)
				delete(model, topic)
			}
		}
		if w.must(note); !maps.Equal(read(w.Topology()), model) || !maps.Equal(read(earlier), before) {
			t.Fatalf("%v became %v, want %v and %v", read(earlier), read(w.Topology()), before, model)
		}
	}
}

func TestFullListOfSharedWritesRestores(t *testing.T) {
	w, far := newSharingWorld(t), Leg{math.MaxUint32, math.MaxUint32}
	w.must(shareTopic("#"))
	makeWrite := func(i int) *SharedWrite {
		return &SharedWrite{fmt.Sprintf("%0160d", i), far, math.MaxInt64, math.MaxUint32, true, []SharedMiss{{far, math.MaxUint32, true, true}}}
	}
	var all SharedWrites
	for i := range MaxSharedWritesBytes / makeWrite(0).Size() {
		all = append(all, makeWrite(i))
	}
	for part := range slices.Chunk(all, 2000) {
		w.must(&NoteSharedTopic{ID: 1, Writes: part})
	}
	w.refuse(&NoteSharedTopic{ID: 1, Writes: SharedWrites{makeWrite(len(all))}}, CodeInvalid, "writes", -1)
	w.must(shareTopic("#", "west", "east"))
	same(t, w.Tables, w.reborn().Tables)
	restored := rebased(t, snapshot(t, w.Tables), Rebase{Onto: w.Topology(), Index: w.index + 1})
	if got := len(restored.Topology().SharedTopics[0].Writes); got != len(all) {
		t.Errorf("a restore has left %d of %d writes", got, len(all))
	}
	for _, bad := range []SharedWrites{{nil}, {{}}, {{Topic: "\xff"}}, {all[1], all[0]}, {all[0], all[0]}} {
		if err := (&NoteSharedTopic{Writes: bad}).Validate(); CodeOf(err) != CodeInvalid {
			t.Errorf("%v: %v", bad, err)
		}
	}
}
