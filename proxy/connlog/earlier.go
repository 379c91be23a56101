package connlog

import (
	"hash/maphash"
	"slices"
)

// ListEntries returns all entries, for [Log.AddEarlier]. The log may be nil.
func (l *Log) ListEntries() []Entry {
	if l == nil {
		return nil
	}
	return l.refusals.appendEntries(l.ListSessionEntries())
}

// ListSessionEntries returns all entries except refusals. The log may be nil.
func (l *Log) ListSessionEntries() []Entry {
	if l == nil {
		return nil
	}
	return l.sessions.appendEntries(nil)
}

func (s *store) appendEntries(entries []Entry) []Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.all {
		for i := range c.device.entries {
			entries = append(entries, c.device.entries[i].entry())
		}
	}
	return entries
}

// AddInherited adds the connects of sessions that an earlier process has handed over. They are placeholders until
// [Log.AddEarlier] brings that process's own entries, and they stay if it crashes first.
func (l *Log) AddInherited(entries []Entry) {
	s := &l.sessions
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range entries {
		s.add(&entries[i])
		if d := s.findDevice(&entries[i]); d != nil {
			d.entries[len(d.entries)-1].inherited++
		}
	}
}

// AddEarlier merges in the entries of an earlier process. The log may be nil.
func (l *Log) AddEarlier(entries []Entry) {
	if l == nil {
		return
	}
	for i := range entries {
		if entries[i].Event == Connected {
			l.sessions.dropInherited(&entries[i])
		}
	}
	for i := range entries {
		s := &l.sessions
		if entries[i].Event == Refused {
			s = &l.refusals
		}
		s.insertByTime(&entries[i])
	}
}

// findDevice needs the lock. It returns nil if the store does not know the device of e.
func (s *store) findDevice(e *Entry) *device {
	return s.devices[maphash.Comparable(s.seed, identityOf(e))]
}

// dropInherited removes the placeholders of e's device. Real connects that were counted with one stay.
func (s *store) dropInherited(e *Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := s.findDevice(e)
	for i := 0; d != nil && i < len(d.entries); i++ {
		r := &d.entries[i]
		if r.count, r.inherited = r.count-uint32(r.inherited), 0; r.count == 0 {
			d.bytes, s.used = d.bytes-r.size(), s.used-r.size()
			d.entries = slices.Delete(d.entries, i, i+1)
			i--
		}
	}
}

// insertByTime takes out the later entries of the device, and adds them again behind e.
func (s *store) insertByTime(e *Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var later []Entry
	if d := s.findDevice(e); d != nil {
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
