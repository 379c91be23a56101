package devicelist

import (
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Repeats finds keys that come more than once. It keeps 8 bytes for each key: their hashes, in parts, so that growing copies little.
type Repeats struct {
	parts [256][]uint64
}

func hashOf(key string) uint64 { return xxhash.Sum64String(key) }

// Add notes a key.
func (r *Repeats) Add(key string) {
	h := hashOf(key)
	part := &r.parts[h>>56]
	*part = append(*part, h)
}

// Count is how many keys had come before when they were added.
func (r *Repeats) Count() (n int) {
	r.each(func(uint64) { n++ })
	return n
}

// Filter returns a test that is true for each key that came more than once, and rarely for another one.
func (r *Repeats) Filter() func(key string) bool {
	var repeated []uint64 // ascending, as the parts are
	r.each(func(h uint64) { repeated = append(repeated, h) })
	return func(key string) bool {
		_, found := slices.BinarySearch(repeated, hashOf(key))
		return found
	}
}

// hashes are those of keys that came more than once, nil for none.
func (r *Repeats) hashes() (out map[uint64]bool) {
	r.each(func(h uint64) {
		if out == nil {
			out = map[uint64]bool{}
		}
		out[h] = true
	})
	return out
}

func (r *Repeats) each(f func(uint64)) {
	for _, part := range r.parts {
		slices.Sort(part)
		for i := 1; i < len(part); i++ {
			if part[i] == part[i-1] {
				f(part[i])
			}
		}
	}
}
