package fsm

import (
	"maps"
	"slices"
	"strings"
)

// serials are the topic levels of a subscription set that probably differ from device to device. They are stored with
// the device, so that the rest of the set can be shared. From Level7 on, serialByte stands for each of them in the set.
//
// There is one item for each serialByte, in the same order: a length and as many bytes, or serialRepeat plus the number
// of an earlier serial.
type serials string

const (
	serialByte     = "\xfd" // never occurs in UTF-8
	serialRepeat   = 0x80
	maxSerialBytes = 96  // of one level
	maxSerialsSize = 256 // of one device; further levels stay in the set
)

// looksLikeSerial accepts levels with a digit or two capitals, but not "v1" or "$SYS". A wrong guess costs only memory.
func looksLikeSerial(level string) bool {
	if len(level) < 3 || len(level) > maxSerialBytes || level[0] == '$' {
		return false
	}
	capitals := 0
	for _, b := range []byte(level) {
		if 'A' <= b && b <= 'Z' {
			capitals++
		}
	}
	return capitals > 1 || strings.ContainsAny(level, "0123456789")
}

// rewriteFilters returns the set with each filter changed, in the same order.
func (s subscriptionSet) rewriteFilters(change func(string) string) subscriptionSet {
	b := make([]byte, 0, len(s))
	for _, sub := range s.decode() {
		b = appendEntry(b, change(sub.Filter), sub)
	}
	return subscriptionSet(b)
}

// takeSerials divides a set into the part that devices can share, and the serials.
func (s subscriptionSet) takeSerials() (subscriptionSet, serials) {
	var items []byte
	var seen []string
	shared := s.rewriteFilters(func(filter string) string {
		levels := strings.Split(filter, "/")
		for i, level := range levels {
			earlier := slices.Index(seen, level)
			switch {
			case earlier >= 0 && len(items) < maxSerialsSize:
				items = append(items, serialRepeat+byte(earlier))
			case looksLikeSerial(level) && len(items)+len(level) < maxSerialsSize:
				items, seen = append(append(items, byte(len(level))), level...), append(seen, level)
			default:
				continue
			}
			levels[i] = serialByte
		}
		return strings.Join(levels, "/")
	})
	return shared, serials(items)
}

// withSerials is the inverse of takeSerials. It tolerates serials that do not fit the set, as in a damaged backup.
func (s subscriptionSet) withSerials(items serials) subscriptionSet {
	if items == "" {
		return s
	}
	var seen []string
	return s.rewriteFilters(func(filter string) string {
		levels := strings.Split(filter, "/")
		for i, level := range levels {
			if level != serialByte || items == "" {
				continue
			}
			n := int(items[0])
			if items = items[1:]; n < serialRepeat {
				n = min(n, len(items))
				levels[i], items = string(items[:n]), items[n:]
				seen = append(seen, levels[i])
			} else if n-serialRepeat < len(seen) {
				levels[i] = seen[n-serialRepeat]
			}
		}
		return strings.Join(levels, "/")
	})
}

// takeSerials divides the sets of an earlier level, so that a table which serials have filled has room again. It runs
// when Level7 comes into force. New ids follow the order of the old ones, because gateways keep rows in different orders.
func (t *deviceTable) takeSerials() {
	x, divided := t.sessions, map[setID]StoredSession{}
	for _, old := range slices.Sorted(maps.Keys(x.sets)) {
		shared, own := x.sets[old].set.takeSerials()
		if own == "" {
			continue
		}
		if x.ids[shared] == 0 {
			x.addSet(x.last+1, shared) // no larger than the set that it replaces
		}
		divided[old] = StoredSession{set: x.ids[shared], serials: own}
	}
	if len(divided) == 0 {
		return
	}
	t.rewrite(func(r row) row {
		r.sessions = r.sessions.rewrite(func(s *StoredSession) {
			if d, ok := divided[s.set]; ok {
				s.set, s.serials = d.set, d.serials
			}
		})
		return r
	})
}
