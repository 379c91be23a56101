package session

import (
	"fmt"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// idGap is how many ids of each shard a process may still use after it has told its successor where to begin. That is a
// billion sessions in all, and leaves room for 260,000 upgrades without a restart.
const idGap = 1 << 24

// IDLimit returns the argument of SkipIDs for the table of a successor.
func (t *Table) IDLimit() (limit uint64) {
	for i := range t.shards {
		sh := &t.shards[i]
		sh.mu.Lock()
		limit = max(limit, sh.lastID%(1<<idBits)+idGap)
		sh.mu.Unlock()
	}
	return limit
}

// SkipIDs leaves the first ids of each shard to inherited sessions. Call it before the table has any session.
func (t *Table) SkipIDs(limit uint64) error {
	if limit > 1<<idBits-idGap {
		return fmt.Errorf("connection IDs are used up at %d; restart the gateway", limit)
	}
	t.skipped = limit
	for i := range t.shards {
		t.shards[i].lastID = uint64(i)<<idBits + limit
	}
	return nil
}

// Info returns what the session was adopted with.
func (s *Session) Info() Info {
	return Info{
		Key: s.Key, ClientID: s.ClientID(), Tenant: s.Tenant, Place: s.Place, Away: s.Away(), StandbyOf: s.StandbyOf(),
		Remote: s.Remote(), Since: s.Since(), Begun: s.Begun, Index: s.Index, Listener: s.Listener, Version: s.Version,
		MaxPacket: s.details.maxPacket, Clean: s.flags&flagClean != 0, DelayedWill: s.flags&flagDelayedWill != 0, Will: s.Will,
		Username: s.Username(), KeepAlive: s.keepAlive, Detailed: s.Detailed(), Home: s.home, IDTail: s.IDTail(),
	}
}

// CheckInherited says why Inherit must not be called with these values, if there is a reason.
func (t *Table) CheckInherited(id uint64, info *Info) error {
	switch number, serial := id>>idBits, id%(1<<idBits); {
	case number >= 1<<shardBits, serial == 0, serial > t.skipped, t.Get(id) != nil,
		info.Key != "" && t.shardOf(KeyHash(info.Key)) != &t.shards[number]:
		return fmt.Errorf("ID %d is not available", id)
	case info.Away > AtStandby:
		return fmt.Errorf("unknown reason %d for being away from home", info.Away)
	case info.Version < mqtt.V31, info.Version > mqtt.V5:
		return fmt.Errorf("unknown protocol level %d", info.Version)
	}
	return nil
}

// Inherit lists and continues a session of the previous process, on the loop of its frozen connections. The device did
// not connect, so the Watcher is not told.
func (t *Table) Inherit(id uint64, info Info, pair relay.Pair, st *relay.State) *Session {
	s := newSession(t, &info)
	s.ID, pair.Owner = id, s
	s.Restore(pair, st)
	t.Clock.Observe(s.Begun)
	t.addSession(&t.shards[id>>idBits], KeyHash(s.Key), s)
	s.Session.Thaw()
	if t.NoteAdopted != nil {
		t.NoteAdopted(s)
	}
	if t.NoteInherited != nil {
		t.NoteInherited(s)
	}
	return s
}

// Thaw continues a frozen session, on its loop, and follows a Close that came meanwhile.
func (s *Session) Thaw() {
	s.Session.Thaw()
	sh := s.lockShard()
	e := sh.endings[s]
	sh.mu.Unlock()
	if e != nil {
		s.table.EndRelay(s, e.Packets(s))
	}
}

// Release leaves a frozen session to the next process, on its loop. The device stays connected, so the table reports no
// end. Release returns the argument of a Close that came meanwhile, or nil; the next process has to follow it.
func (s *Session) Release() *Ending {
	s.Session.Release()
	if s.table.NoteReleased != nil {
		s.table.NoteReleased(s)
	}
	ending, waiters := s.table.removeSession(s)
	for _, f := range waiters {
		f()
	}
	return ending
}
