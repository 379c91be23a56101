package raftstore

import (
	"testing"

	"github.com/hashicorp/raft"
)

func TestLogSizes(t *testing.T) {
	var s logSizes
	entry := func(i uint64, n int) *raft.Log { return &raft.Log{Index: i, Data: make([]byte, n-entryOverhead)} }
	check := func(what string, got, want uint64) {
		t.Helper()
		if got != want {
			t.Errorf("%s: %d, want %d", what, got, want)
		}
	}
	check("nothing", s.after(0), 0)
	within := func(what string, bytes, want uint64, known bool) {
		t.Helper()
		n, k := s.within(bytes)
		check(what, n, want)
		if k != known {
			t.Errorf("%s: known %t", what, k)
		}
	}
	within("nothing", 1000, 0, false)
	for i := uint64(11); i <= 20; i++ { // what came before is not known
		s.add([]*raft.Log{entry(i, 100)})
	}
	check("the last five", s.after(15), 500)
	check("beyond the end", s.after(20), 0)
	check("as far back as is known", s.after(3), 900)
	within("three fit", 399, 3, true)
	within("all that is known", 900, 9, false)
	s.add([]*raft.Log{entry(16, 1000), entry(17, 100)}) // the tail was truncated
	check("after a truncation", s.after(15), 1100)
	s.add([]*raft.Log{entry(100, 200), entry(101, 200)}) // a snapshot was installed
	check("behind a gap", s.after(100), 200)
	within("not over a gap", 100000, 1, false)
	for i := uint64(102); i < 100_002; i++ {
		s.add([]*raft.Log{entry(i, 100)})
	}
	check("a long log", s.after(101), 9_990_000)
	s.forget(100_001) // a truncation of the tail
	s.forget(99_001)
	check("after a compaction", s.after(50), 100_000)
}
