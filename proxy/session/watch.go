package session

import "github.com/turnout-mqtt/turnout/proxy/relay"

// Watcher is told when a device connects, with an empty reason, and once when it is no longer connected. The table
// lists a session before the first call, and stops listing it before the second. A Watcher runs on the session's event
// loop and must not wait.
type Watcher func(s *Session, endReason string)

// Watch sets the table's only Watcher.
func (t *Table) Watch(w Watcher) { t.watcher.Store(&w) }

// Watched reports whether the table has a Watcher.
func (t *Table) Watched() bool { return t.watcher.Load() != nil }

func (t *Table) tellWatcher(s *Session, endReason string) {
	if w := t.watcher.Load(); w != nil {
		(*w)(s, endReason)
	}
}

// Connected reports whether neither the device nor its broker has ended the session.
func (s *Session) Connected() bool {
	sh := s.lockShard()
	defer sh.mu.Unlock()
	return !s.left
}

// NodeClosed implements relay.NodeWatcher. The broker has ended the session, however long the device's socket lingers.
func (s *Session) NodeClosed(cause relay.Cause) { s.markLeft(relay.Stats{Cause: cause}) }

// KeepNode passes the relay's question on to Table.KeepNode.
func (s *Session) KeepNode(c relay.SlowNode) bool {
	return s.table.KeepNode != nil && s.table.KeepNode(c)
}

// markLeft stops counting and listing the session, and reports that once. It runs on the session's loop.
func (s *Session) markLeft(st relay.Stats) {
	t, sh := s.table, s.lockShard()
	first, ending := !s.left, sh.endings[s]
	if first {
		sh.uncountPlace(s)
		s.left = true
	}
	sh.mu.Unlock()
	if !first {
		return
	}
	reason := st.Cause.String()
	if t.NoteLeft != nil {
		reason = t.NoteLeft(s, st, ending)
	}
	t.tellWatcher(s, reason)
	t.connected.Add(-1)
}
