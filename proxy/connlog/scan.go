package connlog

import (
	"cmp"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// DeviceHash identifies the device of an entry on all gateways: by its key, else its client identifier, else its
// address.
func (e *Entry) DeviceHash() uint64 {
	if name := cmp.Or(e.Key, e.ClientID); name != "" {
		return xxhash.Sum64String(name)
	}
	address := e.Source.Addr().As16()
	return xxhash.Sum64(address[:])
}

// Position orders entries for paging. Unlike the time, it stays when a device tries again. On one gateway, only the few
// entries of one client share a position.
func (e *Entry) Position() uint64 { return 2*xxhash.Sum64String(e.ClientID) + e.DeviceHash() }

// Scan passes the matching entries to take, by position and beginning at from. Once take reports that the page is
// full, Scan completes the position and returns the next one. It returns 0 at the end. take must not keep the pointer.
func (l *Log) Scan(f Filter, from uint64, take func(*Entry) (full bool)) (next uint64) {
	type placed struct {
		position uint64
		entry    *Entry
	}
	var found []placed
	l.each(f, func(e *Entry) {
		if at := e.Position(); at >= from {
			found = append(found, placed{at, new(*e)})
		}
	})
	slices.SortFunc(found, func(a, b placed) int { return cmp.Compare(a.position, b.position) })
	full := false
	for i, p := range found {
		if full && p.position != found[i-1].position {
			return p.position
		}
		full = take(p.entry) || full
	}
	return 0
}

// Each calls visit for each entry that matches, in no order. visit must neither keep the entry nor use the log.
func (l *Log) Each(f Filter, visit func(*Entry)) { l.each(f, visit) }
