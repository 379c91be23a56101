package raftstore

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// logSizes knows the size in bytes of the entries at the end of the log that this process has written or verified.
type logSizes struct {
	mu     sync.Mutex
	first  uint64   // index of totals[0]
	totals []uint64 // running sum of the bytes, up to and including each entry
}

// entryOverhead is roughly what an entry takes beside its data.
const entryOverhead = 64

func (s *logSizes) add(entries []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range entries {
		if e.Index <= s.first || e.Index > s.first+uint64(len(s.totals)) { // the entry before it is unknown
			s.first, s.totals = e.Index, []uint64{0}
			continue
		}
		at := e.Index - s.first // before the end if another leader replaces entries
		s.totals = append(s.totals[:at], s.totals[at-1]+uint64(len(e.Data)+entryOverhead))
	}
}

// forget drops the entries before index, unless that is at the end of the log.
func (s *logSizes) forget(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index > s.first && index+1 < s.first+uint64(len(s.totals)) {
		s.first, s.totals = index, s.totals[index-s.first:]
	}
}

// after returns how many bytes the entries after index have, as far back as they are known.
func (s *logSizes) after(index uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := max(index, s.first) - s.first
	if at >= uint64(len(s.totals)) {
		return 0
	}
	return s.totals[len(s.totals)-1] - s.totals[at]
}

// within returns how many of the last entries fit into so many bytes. known is false if it ran out of known entries first.
func (s *logSizes) within(bytes uint64) (n uint64, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.totals) - 1
	if last < 0 {
		return 0, false
	}
	at, _ := slices.BinarySearch(s.totals, s.totals[last]-min(bytes, s.totals[last]))
	return uint64(last - at), at > 0
}
