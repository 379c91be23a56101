package connlog

import (
	"hash/maphash"
	"slices"
)

// ListSessionEntries returns all entries except refusals, for [Log.AddEarlier]. The log may be nil.
func (l *Log) ListSessionEntries() (entries []Entry) {
	if l == nil {
		return nil
	}
	l.sessions.mu.Lock()
	defer l.sessions.mu.Unlock()
	for _, c := range l.sessions.all {
		for i := range c.device.entries {
			entries = append(entries, c.device.entries[i].entry())
		}
	}
	return entries
}

// AddEarlier merges in the entries of an earlier process. The log may be nil.
func (l *Log) AddEarlier(entries []Entry) {
	for i := 0; l != nil && i < len(entries); i++ {
		l.sessions.insertByTime(&entries[i])
	}
}

// insertByTime takes out the later entries of the device, and adds them again behind e.
func (s *store) insertByTime(e *Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var later []Entry
	if d := s.devices[maphash.Comparable(s.seed, identityOf(e))]; d != nil {
		d.entries = slices.DeleteFunc(d.entries, func(r record) bool {
			if r.last <= e.Last.UnixNano() {
				return false
			}
			later, d.bytes, s.used = append(later, r.entry()), d.bytes-r.size(), s.used-r.size()
			return true
		})
	}
	s.add(e)
	for i := range later {
		s.add(&later[i])
	}
}
