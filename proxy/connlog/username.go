package connlog

import "hash/maphash"

// FindUsername returns the user name of the session that began at begun. It is empty if the log does not have it. The
// log may be nil.
func (l *Log) FindUsername(key, clientID string, begun int64) string {
	if l == nil {
		return ""
	}
	s := &l.sessions
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.devices[maphash.Comparable(s.seed, identity{key: key, client: clientID})]; d != nil {
		for i := range d.entries {
			if d.entries[i].begun == begun {
				return d.entries[i].username
			}
		}
	}
	return ""
}
