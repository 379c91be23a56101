package fsm

import (
	"cmp"
	"context"
	"slices"
	"strings"
)

// KeyRange chooses one page of device keys in the order of their bytes. Gateways send it to each other.
type KeyRange struct {
	After      DeviceKey `cbor:"1,keyasint,omitempty"` // empty for the first page
	Descending bool      `cbor:"2,keyasint,omitempty"`
	Limit      int       `cbor:"3,keyasint"` // at least 1
}

// KeySorter finds the keys of a range among any number of unsorted ones. It holds at most two pages.
type KeySorter struct {
	KeyRange
	keys []DeviceKey
	last DeviceKey // of the page so far; empty until a key did not fit
}

func (s *KeySorter) compareKeys(a, b DeviceKey) int {
	if s.Descending {
		a, b = b, a
	}
	return cmp.Compare(a, b)
}

// Add offers a key, which it copies. A repeated key counts once.
func (s *KeySorter) Add(key DeviceKey) {
	if s.last != "" && s.compareKeys(key, s.last) >= 0 || s.After != "" && s.compareKeys(key, s.After) <= 0 {
		return
	}
	if s.keys = append(s.keys, DeviceKey(strings.Clone(string(key)))); len(s.keys) >= 2*s.Limit {
		s.Page()
	}
}

// Page returns the keys in order, and whether others follow them.
func (s *KeySorter) Page() (keys []DeviceKey, more bool) {
	slices.SortFunc(s.keys, s.compareKeys)
	if s.keys = slices.Compact(s.keys); len(s.keys) > s.Limit {
		s.keys, s.last = s.keys[:s.Limit], s.keys[s.Limit-1]
	}
	return s.keys, s.last != ""
}

// EachMatch calls visit with each device that matches, until ctx ends. It holds no lock
// meanwhile. The key is valid until visit returns.
func (t *Tables) EachMatch(ctx context.Context, f DeviceFilter, visit func(Device)) error {
	for s := (scan{table: t.rows.Load()}); ctx.Err() == nil && s.load(); {
		for i := range s.page.n() {
			b := s.page.record(i)
			if r, _ := decodeRecord(b, false); f.match(recordKey(b), r) {
				visit(r.device(keyIn(b)))
			}
		}
	}
	return ctx.Err()
}

// Match returns the record of a device, and whether it has one that matches.
func (t *Tables) Match(key DeviceKey, f DeviceFilter) (Device, bool) {
	r, ok := t.rows.Load().lookup(bytesOf(key), false)
	return r.device(key), ok && f.match(bytesOf(key), r)
}
